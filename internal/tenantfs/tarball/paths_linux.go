package tarball

// containerd's package archive follows the symlinks in an entry's path, creates the directories that are missing, and looks up
// each prefix of the path anew. It neither counts that work nor looks at its context meanwhile. So it gets only real paths, which
// have no symlink among their parents, and whose cost is known.

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

const (
	// maxLinks bounds the symlinks in one path, as Linux does.
	maxLinks = 40
	// A layer may make the kernel look up this many names. On average, that allows paths with 45 levels.
	maxLookups, lookupsPerEntry = 4 << 20, 1 << 10
	// lookupsPerCall is what a system call costs, in lookups.
	lookupsPerCall = 16
)

// realPaths resolves names in the directory of a layer.
type realPaths struct {
	root    int   // the descriptor of the directory
	lookups int64 // charged so far
	entries int64
}

// cleanName returns a name relative to the root, which ".." does not leave.
func cleanName(name string) string { return path.Join(".", path.Clean("/"+name)) }

// resolve returns the real path of a clean name, and how many of its parents do not exist. Absolute links begin at the root.
//
// Errors: errs.Invalid; errs.Exhausted; those of the disk.
func (r *realPaths) resolve(name string) (resolved string, missing int, err error) {
	r.entries++
	for range maxLinks + 1 {
		if len(name) > maxPath {
			break
		}
		parts := strings.Split(name, "/")
		parents := len(parts) - 1
		found, target := parents, ""
		if parents > 0 && !r.hasDir(path.Dir(name)) {
			found, target, err = r.walk(parts[:parents])
			if err != nil {
				return "", 0, err
			}
		}
		if target == "" {
			missing = parents - found
			return name, missing, r.charge(parents * (parents/2 + missing)) // what containerd will do
		}
		if !path.IsAbs(target) {
			target = path.Join(parts[:found]...) + "/" + target
		}
		name = cleanName(target + "/" + path.Join(parts[found+1:]...))
	}
	return "", 0, fmt.Errorf("%.80q: a path can have at most %d symlinks and %d bytes: %w", name, maxLinks, maxPath, errs.Invalid)
}

// hasDir reports whether a directory surely exists, with no symlink in its path.
func (r *realPaths) hasDir(name string) bool {
	fd, err := unix.Openat2(r.root, name, &unix.OpenHow{
		Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_BENEATH,
	})
	return err == nil && unix.Close(fd) == nil
}

// walk returns how many of the first parts of a path are directories, and the target of the next one if that is a symlink.
func (r *realPaths) walk(parts []string) (found int, target string, err error) {
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	dir, err := unix.Openat(r.root, ".", flags, 0)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = unix.Close(dir) }()
	for ; found < len(parts); found++ {
		next, err := unix.Openat(dir, parts[found], flags, 0)
		if errors.Is(err, unix.ENOTDIR) {
			var text [maxPath]byte
			var n int
			if n, err = unix.Readlinkat(dir, parts[found], text[:]); err == nil {
				target = string(text[:n])
				break
			}
		}
		if errors.Is(err, unix.ENOENT) {
			break
		}
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENAMETOOLONG) {
			return 0, "", fmt.Errorf("%.80q is used as a directory, and can't be one: %w", path.Join(parts[:found+1]...), errs.Invalid)
		}
		if err != nil {
			return 0, "", err
		}
		_ = unix.Close(dir)
		dir = next
	}
	return found, target, r.charge(lookupsPerCall*(found+1) + len(parts) + strings.Count(target, "/"))
}

func (r *realPaths) charge(lookups int) error {
	r.lookups += int64(lookups)
	if r.lookups > maxLookups+r.entries*lookupsPerEntry {
		return fmt.Errorf("its paths are too deep, or pass through too many symlinks: %w", errs.Exhausted)
	}
	return nil
}

// revocable calls use, and takes a directory away from it when ctx ends. Each further use of its path then fails, which stops
// code that ignores ctx.
func revocable(ctx context.Context, dir string, use func() error) error {
	away, moved := dir+".revoked", make(chan error, 1)
	stop := context.AfterFunc(ctx, func() { moved <- unix.Rename(dir, away) })
	err := use()
	if stop() {
		return err
	}
	err = <-moved
	if err == nil {
		err = unix.Rename(away, dir)
	}
	return errors.Join(context.Cause(ctx), err)
}
