package fetch

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/mikelolasagasti/xz"

	"mezzo/api/errs"
	"mezzo/internal/tarball"
)

// extraction is the state of unpacking one archive into a sandbox. Archives are untrusted: package tarball
// checks the names and links, and extraction limits the total size and number of files.
type extraction struct {
	ctx       context.Context
	sandbox   sandbox
	dir       string // destination directory, relative to the sandbox
	bytesLeft int64  // bytes that may still be written
	filesLeft int    // files, directories and links that may still be created
	meter     *meter // counts the written bytes for progress messages
}

// run unpacks the archive file that was fetched from u.
func (x *extraction) run(u uri, file *os.File) error {
	if err := x.sandbox.mkdirAll(x.dir); err != nil {
		return err
	}
	root, err := x.sandbox.root.OpenRoot(x.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	switch err := x.unpack(u, file, root); {
	case x.ctx.Err() != nil:
		return context.Cause(x.ctx)
	case errors.Is(err, tarball.ErrCutOff), errors.Is(err, tarball.ErrNotTar):
		return fmt.Errorf("%s: %w", errs.Text(err), errs.Corrupt)
	case errors.Is(err, errs.Conflict): // such as a file in place of a directory
		return fmt.Errorf("%s: %w", errs.Text(err), errs.Invalid)
	default:
		return err
	}
}

// unpack detects the format of the file, and creates its members in root.
func (x *extraction) unpack(u uri, file *os.File, root *os.Root) error {
	before := x.meter.copied.Load()
	o := tarball.Options{
		Admit: x.admit, Count: x.count, ExactModes: true, OpenEnded: true, MaxHoles: x.bytesLeft,
		Progress: func(bytes int64) { x.meter.copied.Store(before + bytes) },
	}
	buffered := bufio.NewReaderSize(file, 64<<10)
	f := formatOf(buffered)
	switch {
	case buffered.Buffered() == 0 && !strings.HasSuffix(u.dest, ".tar"): // only a plain tar archive can be empty
		return fmt.Errorf("the file is empty: %w", errs.Corrupt)
	case f == zipFormat, f == unknownFormat && strings.HasSuffix(u.dest, ".zip"): // a zip archive may follow a program
		return tarball.ExtractEntries(root, o, func(add tarball.AddFunc) error { return addZip(file, add) })
	case f == unknownFormat && u.archive == singleFile:
		return fmt.Errorf("the file is not compressed: set extract to false: %w", errs.Corrupt)
	}
	content, err := f.decompress(buffered)
	if err != nil {
		return decodeError(err)
	}
	defer content.Close()
	in := &boundedReader{x: x, from: content, remaining: x.bytesLeft}
	if u.archive == singleFile {
		h := &tar.Header{Typeflag: tar.TypeReg, Name: strings.TrimSuffix(path.Base(u.dest), ".gz"), Mode: fileMode, Size: -1}
		return tarball.ExtractEntries(root, o, func(add tarball.AddFunc) error { return add(h, in) })
	}
	// Headers and padding are not written to disk, but an archive could use them to waste CPU time.
	in.remaining += int64(x.filesLeft) * 1024
	if err := tarball.Extract(in, root, o); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, in) // the decompressor verifies its checksum at the end
	return err
}

// boundedReader fails when its byte limit is exceeded or the extraction is canceled. The checks are
// needed at this level because an archive reader may skip a lot of data within a single call.
type boundedReader struct {
	x         *extraction
	from      io.Reader
	remaining int64
}

func (b *boundedReader) Read(p []byte) (int, error) {
	if err := b.x.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := b.from.Read(p)
	b.remaining -= int64(n)
	if b.remaining < 0 {
		return 0, b.x.tooLarge()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = decodeError(err)
	}
	return n, err
}

// decodeError classifies an error from a decompressor or archive reader. An error that already has a
// class from package errs is unchanged. Exceeding xz's memory limit is errs.Unsupported, and
// anything else is errs.Corrupt.
func decodeError(err error) error {
	for _, class := range []error{errs.Exhausted, errs.Invalid, errs.Unsupported, errs.Corrupt} {
		if errors.Is(err, class) {
			return err
		}
	}
	if errors.Is(err, xz.ErrMemlimit) {
		return fmt.Errorf("%w: %w", err, errs.Unsupported)
	}
	return fmt.Errorf("%w: %w", err, errs.Corrupt)
}

func (x *extraction) tooLarge() error {
	return fmt.Errorf("the unpacked archive exceeds the agent's size limit: %w", errs.Exhausted)
}

// count charges a file, directory or link against the limit.
func (x *extraction) count() error {
	x.filesLeft--
	if x.filesLeft < 0 {
		return fmt.Errorf("the archive contains too many files: %w", errs.Exhausted)
	}
	return nil
}

// admit refuses devices and pipes, and charges the size of a file against the limit. It also fails if the
// extraction has been canceled.
func (x *extraction) admit(h *tar.Header) error {
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeCont, tar.TypeGNUSparse:
		if h.Size > x.bytesLeft {
			return x.tooLarge()
		}
		x.bytesLeft -= max(h.Size, 0)
	case tar.TypeDir:
		h.Mode |= 0o700 // otherwise the directory could not be filled or removed
	case tar.TypeSymlink, tar.TypeLink, tar.TypeXGlobalHeader:
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		return invalid("it is a device or a pipe")
	default:
		return unsupported("it has the unknown tar type %q", h.Typeflag)
	}
	return x.ctx.Err()
}
