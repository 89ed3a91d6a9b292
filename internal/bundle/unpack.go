package bundle

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/uploads"
)

// Modes selects the permissions of unpacked files.
type Modes int

// The choices of permissions. Group and others can never write.
const (
	Original Modes = iota // as in the archive
	Readable              // every user can read each file, and run it if its owner can
)

// maxDepth limits how deeply directories nest.
const maxDepth = 64

// Unpack extracts a tar archive into the empty directory dir. The archive may be hostile. Unpack creates only
// files, directories and symlinks, without special bits, and within the limits in package uploads. It never
// replaces a file and never writes through a symlink. After an error, dir may contain a part of the archive.
//
// Errors: errs.Invalid, errs.Exhausted; those of r and of the file system.
func Unpack(r io.Reader, dir string, modes Modes) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	u := &unpacker{root: root, modes: modes, isDir: map[string]bool{".": true}}
	tr := tar.NewReader(io.LimitReader(r, uploads.MaxBundleBytes))
	for headers := 0; ; headers++ {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if errors.Is(err, tar.ErrHeader) || errors.Is(err, tar.ErrFieldTooLong) || errors.Is(err, io.ErrUnexpectedEOF) {
			return fmt.Errorf("it is not an uncompressed tar archive: %w", errs.Invalid)
		}
		if err == nil {
			err = checkLimits(headers, 0)
		}
		if err != nil {
			return err
		}
		if err := u.extract(h, tr); err != nil {
			return fmt.Errorf("entry %.200q: %w", h.Name, err)
		}
	}
}

// unpacker is the state of one Unpack.
type unpacker struct {
	root  *os.Root
	modes Modes
	isDir map[string]bool // has each path that was created
	bytes int64           // of all files
}

// entryPath returns the clean path of an entry.
func entryPath(h *tar.Header) (string, error) {
	name := path.Clean(h.Name)
	switch {
	case !filepath.IsLocal(name):
		return "", fmt.Errorf("the path leads out of the bundle: %w", errs.Invalid)
	case len(name) > uploads.MaxBundlePath || len(h.Linkname) > uploads.MaxBundlePath || strings.Count(name, "/") >= maxDepth:
		return "", fmt.Errorf("a path can have at most %d bytes and %d parts: %w", uploads.MaxBundlePath, maxDepth, errs.Invalid)
	}
	return name, nil
}

func (u *unpacker) extract(h *tar.Header, content io.Reader) error {
	name, err := entryPath(h)
	if err != nil || h.Typeflag == tar.TypeXGlobalHeader { // git archive writes such a comment
		return err
	}
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") { // it would take more space than the quota has counted
			return fmt.Errorf("a bundle can't contain sparse files: %w", errs.Invalid)
		}
	}
	if h.Typeflag == tar.TypeDir {
		if err := u.makeDir(name); err != nil || name == "." {
			return err
		}
		return u.root.Chmod(name, u.perm(h.Mode|0o700))
	}
	if err := u.makeDir(path.Dir(name)); err != nil {
		return err
	}
	if err := u.note(name, false); err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeSymlink:
		return u.root.Symlink(h.Linkname, name)
	case tar.TypeReg:
		return u.writeFile(name, h, content)
	default:
		return fmt.Errorf("a bundle can contain only files, directories and symlinks: %w", errs.Invalid)
	}
}

// note records a path that is about to be created.
func (u *unpacker) note(name string, isDir bool) error {
	if _, exists := u.isDir[name]; exists {
		return fmt.Errorf("the archive has %.200q twice, or uses it as a directory although it is none: %w", name, errs.Invalid)
	}
	u.isDir[name] = isDir
	return checkLimits(len(u.isDir)-1, u.bytes)
}

// makeDir creates a directory and its parents, unless they exist.
func (u *unpacker) makeDir(name string) error {
	if u.isDir[name] {
		return nil
	}
	if err := u.makeDir(path.Dir(name)); err != nil {
		return err
	}
	if err := u.note(name, true); err != nil {
		return err
	}
	if err := u.root.Mkdir(name, 0o755); err != nil {
		return err
	}
	return u.root.Chmod(name, 0o755) // whatever the umask
}

func (u *unpacker) writeFile(name string, h *tar.Header, content io.Reader) error {
	u.bytes += min(h.Size, uploads.MaxBundleBytes+1)
	if err := checkLimits(0, u.bytes); err != nil {
		return err
	}
	f, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the archive is cut off: %w", errs.Invalid)
	}
	return errors.Join(err, f.Chmod(u.perm(h.Mode)), f.Close())
}

// perm returns the permissions for an entry with this mode.
func (u *unpacker) perm(mode int64) fs.FileMode {
	switch {
	case u.modes == Original:
		return fs.FileMode(mode & 0o755)
	case mode&0o100 != 0:
		return 0o755
	default:
		return 0o644
	}
}
