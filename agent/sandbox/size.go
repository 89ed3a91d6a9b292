package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
)

// Use is an amount of disk space and inodes, either measured or allowed.
type Use struct {
	Bytes int64
	Files int64 // inodes: files, directories and links
}

// Plus returns the sum of u and v.
func (u Use) Plus(v Use) Use { return Use{u.Bytes + v.Bytes, u.Files + v.Files} }

// Limit returns the limits for a task that requested the given disk space. Inodes are limited too,
// because a task could otherwise exhaust them with empty files. A task gets 64 inodes per MiB, which
// is ext4's default ratio, plus 10,000, which is enough to unpack most programs.
func Limit(bytes int64) Use { return Use{Bytes: bytes, Files: 10_000 + 64*(bytes>>20)} }

// Size returns the disk space and inodes used by the tree at root, like du. A file with several hard
// links counts once, and symlinks are not followed. Unreadable directories, and files that disappear
// during the walk, are skipped.
func Size(root string) (sum Use, err error) {
	type inode struct{ dev, ino uint64 }
	seen := make(map[inode]bool)
	err = filepath.WalkDir(root, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return ignoreInaccessible(err)
		}
		info, err := d.Info()
		if err != nil {
			return ignoreInaccessible(err)
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		if !ok {
			return nil
		}
		if st.Nlink > 1 && !d.IsDir() {
			id := inode{st.Dev, st.Ino}
			if seen[id] {
				return nil
			}
			seen[id] = true
		}
		sum.Files++
		sum.Bytes += st.Blocks * 512 // by stat(2), blocks are always 512 bytes
		return nil
	})
	if err != nil {
		return Use{}, fmt.Errorf("measure sandbox: %w", err)
	}
	return sum, nil
}

// ignoreInaccessible returns nil for the errors that a running task can cause by removing files or
// changing their permissions. It returns other errors unchanged.
func ignoreInaccessible(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
