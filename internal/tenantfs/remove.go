package tenantfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// RemoveAll removes the file or tree at path, if it exists. After an error it continues with the other files, and returns
// the first error. A mount inside the tree is such an error, and keeps its files.
func RemoveAll(path string) error {
	return removalError(path, remove(context.Background(), unix.AT_FDCWD, path, false /* keepTop */))
}

// RemoveAllIn is like RemoveAll for a name in root.
func RemoveAllIn(root *os.Root, name string) error {
	return removalError(name, inParent(root, name, func(parent int, base string) error {
		return remove(context.Background(), parent, base, false /* keepTop */)
	}))
}

// Empty is like RemoveAll, but keeps the directory at path, which may be a mount point. It stops when ctx ends.
func Empty(ctx context.Context, path string) error {
	return removalError(path, remove(ctx, unix.AT_FDCWD, path, true /* keepTop */))
}

func removalError(path string, err error) error {
	if err != nil {
		return &fs.PathError{Op: "remove", Path: path, Err: err}
	}
	return nil
}

// maxPasses limits the walks of one removal. A walk misses files if a task moves them meanwhile, and on file systems that
// reorder a directory after each deletion.
const maxPasses = 8

// remove removes the tree at name, which is relative to the descriptor parent.
func remove(ctx context.Context, parent int, name string, keepTop bool) error {
	if base := filepath.Base(name); name != "" && !keepTop && (base == "." || base == ".." || base == "/") {
		return unix.EINVAL // as os.RemoveAll, because a missing part of a path must not cost its parent
	}
	var failed error
	for range maxPasses {
		failed = nil
		advanced := false
		unlink := func(e *Entry, flags int) {
			if keepTop && e.IsTop() {
				return
			}
			err := unix.Unlinkat(e.parent, e.Name, flags)
			advanced = advanced || err == nil
			if failed == nil && !errors.Is(err, fs.ErrNotExist) {
				failed = err
			}
		}
		w := walker{ctx: ctx}
		w.visit = func(e *Entry) error {
			if !e.IsDir() {
				unlink(e, 0)
			}
			return nil
		}
		w.after = func(e *Entry) error {
			unlink(e, unix.AT_REMOVEDIR)
			return nil
		}
		if err := w.walk(parent, name); err != nil {
			return err
		}
		if done, err := isRemoved(parent, name, keepTop); done || err != nil {
			return err
		}
		if !advanced {
			break
		}
	}
	if failed == nil || errors.Is(failed, unix.ENOTEMPTY) {
		return fmt.Errorf("it contains a mount or an unreadable directory, or a process still writes to it: %w", errs.Conflict)
	}
	return failed
}

// isRemoved reports whether name is gone, or if keepTop is set, an empty directory.
func isRemoved(parent int, name string, keepTop bool) (bool, error) {
	flags := uint64(unix.O_PATH)
	if keepTop {
		flags = unix.O_DIRECTORY
	}
	fd, _, err := openAt(parent, name, flags, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) && !keepTop {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	if !keepTop {
		return false, nil
	}
	if _, err = f.Readdirnames(1); errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}
