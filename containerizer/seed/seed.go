// Package seed fills an empty volume with a directory of an image, as Docker does for named volumes.
//
// The volume's own directory can't be replaced, because it may be a whole disk or have a quota. So Fill
// works inside it, in steps that the next Fill completes after a crash:
//
//  1. Copy the files into the subdirectory .mezzo-copying. After a crash, start over.
//  2. Sync, and rename that to .mezzo-copied. After a crash, continue with step 3.
//  3. Move the files up, set the volume's owner and mode, and remove the subdirectory.
//
// Another task may change the volume meanwhile, so all access goes through os.Root, and no file is replaced.
package seed

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"mezzo/internal/pristine"
)

const (
	copying = ".mezzo-copying"
	copied  = ".mezzo-copied"
)

// Wanted reports whether a volume should be filled: if Fill was interrupted, or if the volume is empty
// and has the owner and mode that the agent gave it. uid and gid are the container's user.
func Wanted(volume *os.Root, uid, gid uint32) (bool, error) {
	if exists(volume, copying) || exists(volume, copied) {
		return true, nil
	}
	info, err := volume.Stat(".")
	if err != nil {
		return false, err
	}
	st := info.Sys().(*syscall.Stat_t)
	if mode := st.Mode & 0o1777; st.Uid != uid || st.Gid != gid || mode != pristine.Mode && mode != pristine.ClosedMode {
		return false, nil
	}
	dir, err := volume.Open(".")
	if err != nil {
		return false, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(2)
	if errors.Is(err, io.EOF) {
		return true, nil
	}
	return slices.Equal(names, []string{"lost+found"}), err
}

func exists(root *os.Root, name string) bool {
	_, err := root.Lstat(name)
	return err == nil
}

// Fill gives a volume the content, owner and mode of the directory from, which must not change meanwhile.
// If root owns that directory, the volume keeps its owner, so that the task can still write to it. Calls
// for the same volume must not overlap.
func Fill(ctx context.Context, volume *os.Root, from string) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	if !exists(volume, copied) {
		if err := stage(ctx, volume, from); err != nil {
			return err
		}
	}
	if err := moveUp(volume); err != nil {
		return err
	}
	st := info.Sys().(*syscall.Stat_t)
	uid := int(st.Uid)
	if uid == 0 {
		uid = -1 // unchanged
	}
	if err := errors.Join(volume.Chown(".", uid, int(st.Gid)), volume.Chmod(".", info.Mode())); err != nil {
		return err
	}
	return volume.RemoveAll(copied)
}

// stage performs steps 1 and 2, unless there is nothing to copy.
func stage(ctx context.Context, volume *os.Root, from string) error {
	if err := volume.RemoveAll(copying); err != nil {
		return err
	}
	if entries, err := os.ReadDir(from); err != nil || len(entries) == 0 {
		return err
	}
	if err := copyTree(ctx, volume, from); err != nil {
		return errors.Join(err, volume.RemoveAll(copying))
	}
	dir, err := volume.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		return os.NewSyscallError("syncfs", err)
	}
	return volume.Rename(copying, copied)
}

// moveUp moves the staged files, if any, to the top of the volume.
func moveUp(volume *os.Root) error {
	staged, err := volume.OpenFile(copied, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer staged.Close()
	names, err := staged.Readdirnames(-1)
	for _, name := range names {
		if err == nil && !exists(volume, name) {
			err = volume.Rename(filepath.Join(copied, name), name)
		}
	}
	return err
}

// copyTree copies the directory from to the volume's subdirectory. It leaves out devices, pipes, sockets
// and the setuid and setgid bits of files.
func copyTree(ctx context.Context, volume *os.Root, from string) error {
	type inode struct{ device, number uint64 }
	copies := make(map[inode]string) // keeps hard links, so that the copy is no larger than the image
	return filepath.Walk(from, func(source string, info fs.FileInfo, err error) error {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		dest := filepath.Join(copying, source[len(from):])
		st := info.Sys().(*syscall.Stat_t)
		id := inode{st.Dev, st.Ino}
		switch {
		case info.IsDir():
			err = errors.Join(volume.Mkdir(dest, 0o700), volume.Chmod(dest, info.Mode()))
		case info.Mode().Type() == fs.ModeSymlink:
			var target string
			if target, err = os.Readlink(source); err == nil {
				err = volume.Symlink(target, dest)
			}
		case !info.Mode().IsRegular():
			return nil
		case copies[id] != "":
			return volume.Link(copies[id], dest)
		default:
			copies[id] = dest
			err = copyFile(volume, source, dest, info)
		}
		if err != nil {
			return err
		}
		return volume.Lchown(dest, int(st.Uid), int(st.Gid))
	})
}

// copyFile copies a regular file with its permissions and modification time.
func copyFile(volume *os.Root, source, dest string, info fs.FileInfo) error {
	in, err := os.Open(source)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := volume.OpenFile(dest, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Chmod(info.Mode().Perm()), out.Close(), volume.Chtimes(dest, info.ModTime(), info.ModTime()))
}
