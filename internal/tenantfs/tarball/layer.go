package tarball

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/klauspost/compress/gzip"

	"mezzo/api/errs"
)

// layerWindow limits the window of zstd in an image, in bytes. It is enough for `zstd --ultra -22` and `zstd --long`.
const layerWindow = 128 << 20

// InspectLayer reads a layer of an image to its end, and returns an upper estimate of what containerd will create from it.
// containerd has no limits of its own, so it must get only layers that have passed. uncompressed receives the layer without its
// compression.
//
// Errors: errs.Invalid if the layer is damaged; those of b, of r and of uncompressed.
func InspectLayer(r io.Reader, b *Budget, uncompressed io.Writer) (Cost, error) {
	source := &errorWatcher{r: r}
	cost, err := inspectLayer(source, b, uncompressed)
	switch {
	case source.err != nil:
		return Cost{}, source.err
	case err == nil || errors.Is(err, errs.Exhausted) || errors.Is(err, errs.Invalid) || b.ctx.Err() != nil:
		return cost, err
	}
	return Cost{}, fmt.Errorf("the layer is damaged, or is not a tar archive: %w: %w", err, errs.Invalid)
}

func inspectLayer(r io.Reader, b *Budget, uncompressed io.Writer) (Cost, error) {
	content, err := DecompressImage(r)
	if err != nil {
		return Cost{}, err
	}
	defer content.Close()
	stream := io.TeeReader(b.Reader(content), uncompressed)
	var existing []string // the path of a directory that an earlier entry has made
	for archive := newLayerReader(stream, b); ; {
		h, err := archive.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return Cost{}, err
		}
		if len(h.Name) > maxPath {
			return Cost{}, fmt.Errorf("%.80q: a path can have at most %d bytes: %w", h.Name, maxPath, errs.Invalid)
		}
		parts := partsOf(path.Join(".", path.Clean("/"+h.Name)))
		if err := archive.keep(h, parts); err != nil {
			return Cost{}, err
		}
		if existing, err = b.addLayerEntry(h, parts, existing); err != nil {
			return Cost{}, err
		}
	}
	_, err = io.Copy(io.Discard, stream) // containerd also reads what follows the archive
	return Cost{Bytes: b.bytes + b.created*entryBytes, Files: b.created}, err
}

// addLayerEntry charges an entry, with the parent directories that containerd may have to create for it. parts are those of
// its path. It gets and returns the parts of a path that is known to exist.
func (b *Budget) addLayerEntry(h *tar.Header, parts, existing []string) ([]string, error) {
	known := 0
	for known < min(len(existing), len(parts)-1) && existing[known] == parts[known] {
		known++
	}
	attributes := 0
	for key, value := range h.PAXRecords {
		attributes += len(key) + len(value)
	}
	if err := errors.Join(b.addEntry(h), b.addCreated(len(parts)-known), b.addBytes(int64(attributes))); err != nil {
		return nil, err
	}
	switch {
	case h.Typeflag == tar.TypeDir:
		return parts, nil
	case isFile(h) && len(parts) > 0:
		return parts[:len(parts)-1], nil
	}
	return nil, nil // containerd follows symlinks, so after a new link any path may lead elsewhere
}

// DecompressImage returns the content of an image's layer or archive, which may be compressed with gzip or zstd.
//
// Releases of containerd choose the decompressor in different ways. So DecompressImage refuses data that can be read both
// as a tar archive and as a compressed stream, and data after the end of a gzip stream.
func DecompressImage(r io.Reader) (io.ReadCloser, error) {
	buffered := bufio.NewReaderSize(r, 1<<20) // each read from containerd is a call
	head, _ := buffered.Peek(512)             // a header of tar; the caller meets any error when it reads
	f := formatByMagic(head)
	if f != Gzip && f != Zstd {
		return io.NopCloser(buffered), nil
	}
	if _, err := tar.NewReader(bytes.NewReader(head)).Next(); len(head) == 512 && !errors.Is(err, tar.ErrHeader) {
		return nil, fmt.Errorf("the data is both a tar archive and a compressed stream: %w", errs.Invalid)
	}
	if f == Gzip {
		return gzip.NewReader(buffered)
	}
	return newZstdReader(buffered, layerWindow)
}

// errorWatcher remembers an error of its reader, so that it is not mistaken for damage.
type errorWatcher struct {
	r   io.Reader
	err error
}

func (w *errorWatcher) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		w.err = err
	}
	return n, err
}
