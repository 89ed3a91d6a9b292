package fetch

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"github.com/mikelolasagasti/xz"

	"mezzo/api/errs"
)

// maxName is the maximum length of a path in Linux (PATH_MAX).
const maxName = 4096

// extraction is the state of unpacking one archive into a sandbox. The readers in tar.go and zip.go
// call its create methods for each member (file, directory or link) of the archive. Archives are
// untrusted, so these methods validate names and limit the total size and number of files.
type extraction struct {
	ctx         context.Context
	sandbox     sandbox
	dir         string       // destination directory, relative to the sandbox
	bytesLeft   int64        // bytes that may still be written
	filesLeft   int          // files, directories and links that may still be created
	meter       *meter       // counts the written bytes for progress messages
	pendingDirs []pendingDir // directories whose modes are set at the end
}

// pendingDir is a directory whose mode and modification time are set after all members have been
// unpacked.
type pendingDir struct {
	name     string
	mode     fs.FileMode
	modified time.Time
}

// run unpacks the archive file that was fetched from u.
func (x *extraction) run(u uri, file *os.File) error {
	if _, err := x.sandbox.mkdirAll(x.dir); err != nil {
		return err
	}
	err := x.unpack(u, file)
	if err == nil {
		err = x.finish()
	}
	if x.ctx.Err() != nil {
		return context.Cause(x.ctx)
	}
	return err
}

// unpack detects the format of the file, and creates its members.
func (x *extraction) unpack(u uri, file *os.File) error {
	buffered := bufio.NewReaderSize(file, 64<<10)
	f := formatOf(buffered)
	switch {
	case buffered.Buffered() == 0 && !strings.HasSuffix(u.dest, ".tar"): // only a plain tar archive can be empty
		return fmt.Errorf("the file is empty: %w", errs.Corrupt)
	case f == zipFormat, f == unknownFormat && strings.HasSuffix(u.dest, ".zip"): // a zip archive may follow a program
		return x.unpackZip(file)
	case f == unknownFormat && u.archive == singleFile:
		return fmt.Errorf("the file is not compressed: set extract to false: %w", errs.Corrupt)
	}
	content, err := f.decompress(buffered)
	if err != nil {
		return decodeError(err)
	}
	defer content.Close()
	// Limit the decompressed stream too, allowing 1 KiB of headers per file. Headers and padding are
	// not written to disk, but an archive could use them to waste CPU time.
	in := &boundedReader{x: x, from: content, remaining: x.bytesLeft + int64(x.filesLeft)*1024}
	if u.archive == singleFile {
		return x.createFile(strings.TrimSuffix(path.Base(u.dest), ".gz"), fileMode, time.Time{}, in)
	}
	return x.unpackTar(in)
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

// memberReader reads the content of an archive member, and passes errors through decodeError.
type memberReader struct{ io.Reader }

func (c *memberReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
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

// countFiles charges n files or directories against the limit. It also fails if the extraction has
// been canceled.
func (x *extraction) countFiles(n int) error {
	x.filesLeft -= n
	if x.filesLeft < 0 {
		return fmt.Errorf("the archive contains too many files: %w", errs.Exhausted)
	}
	return x.ctx.Err()
}

// memberPath validates the name of an archive member and returns its destination, relative to the
// sandbox. It returns "" if the name refers to the destination directory itself, as "./" does.
func (x *extraction) memberPath(name string) (string, error) {
	switch {
	case strings.ContainsRune(name, 0):
		return "", invalid("%.100q has a NUL", name)
	case len(name) > maxName:
		return "", invalid("%.100q… is too long", name)
	case path.IsAbs(name):
		return "", invalid("%q is absolute", name)
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == ".." {
			return "", invalid("%q has a \"..\"", name)
		}
	}
	name = path.Clean(name)
	if name == "." {
		return "", nil
	}
	return path.Join(x.dir, name), nil
}

// prepareDest returns the destination of a file or link. It creates the parent directories, charges
// them and the member against the file limit, and removes any existing file at the destination.
func (x *extraction) prepareDest(name string) (string, error) {
	dest, err := x.memberPath(name)
	if err != nil {
		return "", err
	}
	if dest == "" {
		return "", invalid("%q names no file", name)
	}
	newDirCount, err := x.sandbox.mkdirAll(path.Dir(dest))
	if err == nil {
		err = x.countFiles(newDirCount + 1)
	}
	if err == nil {
		err = x.sandbox.removeExisting(dest)
	}
	return dest, err
}

// createFile creates a regular file with the content of r, without setuid and setgid bits. If
// writing fails, it removes the partial file.
func (x *extraction) createFile(name string, mode fs.FileMode, modified time.Time, r io.Reader) (err error) {
	dest, err := x.prepareDest(name)
	if err != nil {
		return err
	}
	f, err := x.sandbox.root.OpenFile(dest, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := f.Close(); err == nil {
			err = cerr
		}
		if err != nil {
			err = errors.Join(err, ignoreNotExist(x.sandbox.root.Remove(dest)))
		} else if !modified.IsZero() {
			err = x.sandbox.root.Chtimes(dest, modified, modified)
		}
	}()
	if err := copyAll(x.ctx, &limitedWriter{f, x}, r, x.meter); err != nil {
		return err
	}
	return f.Chmod(mode.Perm())
}

// limitedWriter charges each write against the extraction's byte limit, and fails once that is
// exceeded.
type limitedWriter struct {
	io.Writer
	x *extraction
}

func (c *limitedWriter) Write(p []byte) (int, error) {
	c.x.bytesLeft -= int64(len(p))
	if c.x.bytesLeft < 0 {
		return 0, c.x.tooLarge()
	}
	return c.Writer.Write(p)
}

// createDir creates a directory; x.finish sets its mode later. The owner always keeps full access,
// because the directory could otherwise not be filled or removed.
func (x *extraction) createDir(name string, mode fs.FileMode, modified time.Time) error {
	dest, err := x.memberPath(name)
	if err != nil || dest == "" {
		return err // a "./" member must not change the mode of the destination directory
	}
	newDirCount, err := x.sandbox.mkdirAll(dest)
	if err != nil {
		return err
	}
	if st, err := x.sandbox.root.Stat(dest); err != nil {
		return err
	} else if !st.IsDir() {
		return invalid("%q is not a directory", name)
	}
	x.pendingDirs = append(x.pendingDirs, pendingDir{name: dest, mode: mode.Perm() | 0o700, modified: modified})
	return x.countFiles(max(1, newDirCount)) // an existing directory counts too, which bounds pendingDirs
}

// createSymlink creates a symlink. Any target is allowed, because os.Root refuses to follow a
// symlink out of the sandbox.
func (x *extraction) createSymlink(name, target string) error {
	if target == "" || strings.ContainsRune(target, 0) || len(target) > maxName {
		return invalid("symlink %q has an empty or invalid target", name)
	}
	dest, err := x.prepareDest(name)
	if err != nil {
		return err
	}
	return x.sandbox.root.Symlink(target, dest)
}

// createHardLink creates a hard link to target, a member name that must already exist as a regular
// file.
func (x *extraction) createHardLink(name, target string) error {
	targetPath, err := x.memberPath(target)
	if err != nil {
		return err
	}
	if linkPath, err := x.memberPath(name); err != nil || linkPath == targetPath {
		return err // a link to itself is ignored
	}
	st, err := x.sandbox.root.Lstat(targetPath)
	if err != nil || targetPath == "" || !st.Mode().IsRegular() {
		return invalid("%q is a link to %q, which is not in the archive", name, target)
	}
	dest, err := x.prepareDest(name)
	if err != nil {
		return err
	}
	return x.sandbox.root.Link(targetPath, dest)
}

// finish sets the modes and modification times of the directories in reverse archive order, which
// normally puts children before their parents.
func (x *extraction) finish() error {
	for i := len(x.pendingDirs) - 1; i >= 0; i-- {
		d := x.pendingDirs[i]
		if err := x.sandbox.root.Chmod(d.name, d.mode); err != nil {
			return err
		}
		if d.modified.IsZero() {
			continue
		}
		if err := x.sandbox.root.Chtimes(d.name, d.modified, d.modified); err != nil {
			return err
		}
	}
	return nil
}
