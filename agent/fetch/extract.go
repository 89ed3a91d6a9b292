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
	"time"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/tarball"
)

// extraction is the state of unpacking one archive into a sandbox. Archives are untrusted: package tarball
// checks the names and links, and enforces the limits.
type extraction struct {
	ctx     context.Context
	sandbox sandbox
	dir     string // destination directory, relative to the sandbox
	limits  tarball.Limits
	meter   *meter // counts the written bytes for progress messages
}

// maxExtractTime limits the unpacking of one archive.
const maxExtractTime = 6 * time.Hour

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
		Admit: admit, ExactModes: true, OpenEnded: true, MaxHoles: x.limits.Bytes, Budget: tarball.NewBudget(x.ctx, x.limits),
		Progress: func(bytes int64) { x.meter.copied.Store(before + bytes) },
	}
	buffered := bufio.NewReaderSize(file, 64<<10)
	f := tarball.FormatOf(buffered)
	switch {
	case buffered.Buffered() == 0 && !strings.HasSuffix(u.dest, ".tar"): // only a plain tar archive can be empty
		return fmt.Errorf("the file is empty: %w", errs.Corrupt)
	case f == tarball.Zip, f == tarball.Unknown && strings.HasSuffix(u.dest, ".zip"): // a zip archive may follow a program
		return tarball.ExtractZip(file, root, o)
	case f == tarball.Unknown && u.archive == singleFile:
		return fmt.Errorf("the file is not compressed: set extract to false: %w", errs.Corrupt)
	}
	content, err := f.Decompress(buffered)
	if err != nil {
		return err
	}
	defer content.Close()
	if u.archive == singleFile {
		h := &tar.Header{Typeflag: tar.TypeReg, Name: strings.TrimSuffix(path.Base(u.dest), ".gz"), Mode: fileMode, Size: -1}
		return tarball.ExtractEntries(root, o, func(add tarball.AddFunc) error { return add(h, content) })
	}
	if err := tarball.Extract(content, root, o); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, o.Budget.Reader(content)) // the decompressor verifies its checksum at the end
	return err
}

// admit refuses devices and pipes.
func admit(h *tar.Header) error {
	switch h.Typeflag {
	case tar.TypeDir:
		h.Mode |= 0o700 // otherwise the directory could not be filled or removed
	case tar.TypeReg, tar.TypeCont, tar.TypeGNUSparse, tar.TypeSymlink, tar.TypeLink, tar.TypeXGlobalHeader:
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		return invalid("it is a device or a pipe")
	default:
		return unsupported("it has the unknown tar type %q", h.Typeflag)
	}
	return nil
}
