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

// entry describes a file, a directory or a symlink.
type entry struct {
	Mode uint32 `json:"mode"`           // as in stat(2)
	Size int64  `json:"size,omitempty"` // 0 for a directory
	Sum  string `json:"sum,omitempty"`  // of a file's content, or of a symlink's target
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

// manifestOf describes the unpacked bundle in dir.
func manifestOf(ctx context.Context, dir string) (manifest, error) {
	m := manifest{}
	return m, tenantfs.Walk(ctx, dir, func(e *tenantfs.Entry) error {
		path, err := e.Path()
		if err != nil || e.IsTop() {
			return err
		}
		described := entryOf(e)
		described.Sum, err = sumOf(e)
		m[keyOf(path)] = described
		return err
	})
}

// extra is an entry of a volume that its bundle lacks, and that has no data: a directory, or the mount point of a file. The agent and
// the runtime create those for subpaths and nested mounts.
type extra struct {
	path string
	mode uint32
}

// maxExtras limits the extras of an unchanged volume.
const maxExtras = 1000

var errDiffers = errors.New("the volume differs from its manifest")

// matches reports whether the tree at dir has exactly the files of m, apart from extras. mountPoints has the keys of the empty files
// that are extras. matches stops at the first difference, and so never reads more than the bundle has. What it can't read differs.
func (m manifest) matches(ctx context.Context, dir string, mountPoints []string) (extras []extra, same bool) {
	found := 0
	err := tenantfs.Walk(ctx, dir, func(e *tenantfs.Entry) error {
		path, err := e.Path()
		if err != nil || hasAttributes(e) {
			return errDiffers
		}
		if e.IsTop() {
			return nil
		}
		key, got := keyOf(path), entryOf(e)
		want, known := m[key]
		if !known {
			isMountPoint := e.IsRegular() && got.Size == 0 && slices.Contains(mountPoints, key)
			if !e.IsDir() && !isMountPoint || len(extras) == maxExtras {
				return errDiffers
			}
			extras = append(extras, extra{path, got.Mode}) // the walk finds any file below it
			return nil
		}
		if got.Mode != want.Mode || got.Size != want.Size {
			return errDiffers
		}
		if sum, err := sumOf(e); err != nil || sum != want.Sum {
			return errDiffers
		}
		found++
		return nil
	})
	return extras, err == nil && found == len(m)
}

// hasAttributes reports whether an entry may have extended attributes that a task has set. A bundle has none.
func hasAttributes(e *tenantfs.Entry) bool {
	if !e.IsDir() && !e.IsRegular() {
		return false
	}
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
