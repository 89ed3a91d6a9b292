package volume

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/internal/tenantfs"
)

// manifest is the fingerprint of a bundle's files. It has no owners, times or inode numbers, so it also holds for a volume that a
// container's user has got, and for a copy on another disk. The limits of a bundle bound its size. Its keys are paths in the form of
// keyOf, without the top.
type manifest map[string]entry

// entry describes a file, a directory or a symlink. The zero entry stands for a path that does not exist.
type entry struct {
	Mode uint32 `json:"mode"`           // as in stat(2)
	Size int64  `json:"size,omitempty"` // 0 for a directory
	Sum  string `json:"sum,omitempty"`  // of a file's content, or of a symlink's target
}

func (e entry) exists() bool { return e.Mode != 0 }
func (e entry) kind() uint32 { return e.Mode & unix.S_IFMT }
func (e entry) isDir() bool  { return e.kind() == unix.S_IFDIR }

// equals reports whether two entries have the same type and content. Their permissions may differ.
func (e entry) equals(other entry) bool {
	return e.kind() == other.kind() && e.Size == other.Size && e.Sum == other.Sum
}

// keyOf returns a short key for a path. The path itself may be invalid UTF-8, which JSON would change.
func keyOf(path string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(path))) }

// entryOf returns an entry without its Sum.
func entryOf(e *tenantfs.Entry) entry {
	if e.IsDir() {
		return entry{Mode: e.Stat.Mode}
	}
	return entry{Mode: e.Stat.Mode, Size: e.Stat.Size}
}

// sumOf returns entry.Sum. It reads at most one byte more than e had when the walk found it.
func sumOf(e *tenantfs.Entry) (string, error) {
	switch {
	case e.IsSymlink():
		target, err := e.Readlink()
		return keyOf(target), err
	case !e.IsRegular():
		return "", nil
	}
	f, err := e.Open()
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, io.LimitReader(f, e.Stat.Size+1))
	return fmt.Sprintf("%x", h.Sum(nil)), err
}

// manifestOf describes the unpacked bundle in dir. paths has the path of each key.
func manifestOf(ctx context.Context, dir string) (m manifest, paths map[string]string, err error) {
	m, paths = manifest{}, map[string]string{}
	return m, paths, tenantfs.Walk(ctx, dir, func(e *tenantfs.Entry) error {
		path, err := e.Path()
		if err != nil || e.IsTop() {
			return err
		}
		key, described := keyOf(path), entryOf(e)
		described.Sum, err = sumOf(e)
		m[key], paths[key] = described, path
		return err
	})
}

// hasAttributes reports whether a regular file may have extended attributes that a task has set. A bundle has none.
func hasAttributes(e *tenantfs.Entry) bool {
	f, err := e.Open()
	if err != nil {
		return true
	}
	defer f.Close()
	names := make([]byte, 1024)
	n, err := unix.Flistxattr(int(f.Fd()), names)
	if err != nil {
		return !errors.Is(err, unix.ENOTSUP)
	}
	return slices.ContainsFunc(strings.Split(string(names[:n]), "\x00"), tenantfs.IsTenantAttribute)
}
