package tarball

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/containerd/containerd/v2/pkg/archive"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// MaxLayerMemory is the most that UnpackLayer passes to Layer.Admit as its memory, in bytes.
const MaxLayerMemory = 2*imageBuffer + layerWindow + maxKeptBytes

// Layer says where a layer of an image goes, and who decides what it may cost.
type Layer struct {
	// Dir is an empty directory that no task can reach. If Dir is "", the layer is only read.
	Dir string
	// Lower has the directories of the layers below, the top one first. They are not read before AwaitLower has returned.
	Lower []string
	// AwaitLower waits until the directories in Lower are complete. It is called at most once.
	AwaitLower func() error
	// Admit is called before the layer is inflated and before each entry is written, and may refuse that. It gets upper
	// estimates of what the layer then takes in all, on the disk and in bytes of memory.
	Admit func(disk Cost, memory int64) error
	// Uncompressed receives the layer without its compression.
	Uncompressed io.Writer
}

// UnpackLayer reads a layer to its end, and writes it to l.Dir as containerd would for overlayfs. It does not sync. After an
// error, the caller removes l.Dir.
//
// Errors: errs.Invalid if the layer is damaged; those of b, of r, of the functions in l, and of the disk.
func UnpackLayer(r io.Reader, b *Budget, l Layer) error {
	source := &errorWatcher{r: r}
	u := &layerUnpacker{Layer: l, budget: b, memory: 2 * imageBuffer, mustAwait: len(l.Lower) > 0}
	err := u.unpack(bufio.NewReaderSize(source, imageBuffer))
	isCause := func(cause error) bool { return errors.Is(err, cause) }
	switch {
	case source.err != nil:
		return source.err
	case u.refusal != nil:
		return u.refusal
	case err == nil || b.ctx.Err() != nil || slices.ContainsFunc(notDamage, isCause):
		return err
	}
	return fmt.Errorf("the layer is damaged, or is not a tar archive: %.1000s: %w", err, errs.Invalid)
}

// notDamage lists the errors that have a class already, or that this machine has caused.
var notDamage = []error{errs.Exhausted, errs.Invalid, unix.ENOSPC, unix.EDQUOT, unix.EIO, unix.EROFS, unix.EMFILE, unix.ENFILE, unix.ENOMEM}

// layerUnpacker is the state of one UnpackLayer.
type layerUnpacker struct {
	Layer
	budget  *Budget
	headers *headerMeter

	memory    int64    // of the buffers and the decompressor
	existing  []string // the path of a directory that an earlier entry has made
	mustAwait bool     // the layers below may be incomplete
	dir       int      // the descriptor of Dir
	refusal   error    // why an entry was not admitted
}

func (u *layerUnpacker) unpack(r *bufio.Reader) error {
	if head, _ := r.Peek(4); formatByMagic(head) == Zstd {
		u.memory += layerWindow // any later frame may ask for that much
	}
	u.refusal = u.Admit(Cost{}, u.memory)
	if u.refusal != nil {
		return u.refusal
	}
	content, err := decompressImage(r)
	if err != nil {
		return err
	}
	defer content.Close()
	stream := io.TeeReader(u.budget.Reader(content), u.Uncompressed)
	u.headers = newHeaderMeter(stream)
	if u.Dir == "" {
		err = u.read()
	} else {
		err = u.write()
	}
	if err == nil {
		_, err = io.Copy(io.Discard, stream) // what follows the archive is a part of the diff ID
	}
	return err
}

func (u *layerUnpacker) read() error {
	for entries := tar.NewReader(u.headers); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := u.admit(h); err != nil {
			return err
		}
	}
}

func (u *layerUnpacker) write() (err error) {
	u.dir, err = unix.Open(u.Dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(u.dir)
	options := []archive.ApplyOpt{archive.WithFilter(func(h *tar.Header) (bool, error) {
		u.refusal = u.admit(h)
		return true, u.refusal
	})}
	if len(u.Lower) > 0 { // the lowest layer may be mounted without overlayfs, so it must have no whiteouts
		options = append(options, archive.WithConvertWhiteout(archive.OverlayConvertWhiteout), archive.WithParents(u.Lower))
	}
	_, err = archive.Apply(u.budget.ctx, u.Dir, u.headers, options...)
	return err
}

// admit decides whether an entry may be written, and waits for the lower layers if it may need them.
func (u *layerUnpacker) admit(h *tar.Header) (err error) {
	if len(h.Name) > maxPath || h.Typeflag == tar.TypeLink && len(h.Linkname) > maxPath {
		return fmt.Errorf("%.80q: a path can have at most %d bytes: %w", h.Name, maxPath, errs.Invalid)
	}
	name := path.Join(".", path.Clean("/"+h.Name))
	parts := partsOf(name)
	if err := u.headers.keep(h, parts); err != nil {
		return err
	}
	b := u.budget
	u.existing, err = b.addLayerEntry(h, parts, u.existing)
	if err != nil {
		return err
	}
	if u.mustAwait && len(parts) > 1 && !u.hasDir(path.Dir(name)) { // containerd copies its attributes from a lower layer
		u.mustAwait = false
		if err := u.AwaitLower(); err != nil {
			return err
		}
	}
	return u.Admit(Cost{Bytes: b.bytes + b.created*entryBytes, Files: b.created}, u.memory+u.headers.kept)
}

// hasDir reports whether a directory surely exists in the layer, with no symlink in its path.
func (u *layerUnpacker) hasDir(name string) bool {
	fd, err := unix.Openat2(u.dir, name, &unix.OpenHow{
		Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_BENEATH,
	})
	return err == nil && unix.Close(fd) == nil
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
