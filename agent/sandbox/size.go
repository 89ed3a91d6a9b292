package sandbox

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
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
// or move during the walk, are skipped. The tree may have any depth.
func Size(root string) (Use, error) {
	use, _, err := SizeAndSpare(root)
	return use, err
}

// SizeAndSpare is like Size. It also returns how many of the bytes are preallocated beyond the ends of files.
func SizeAndSpare(root string) (use Use, spareBytes int64, err error) {
	w := walker{seen: make(map[fileID]bool)}
	defer w.close()
	isDir, err := w.count(unix.AT_FDCWD, root)
	if isDir {
		err = w.enter(unix.AT_FDCWD, root)
	}
	// Walk depth first.
	for err == nil && len(w.stack) > 0 {
		top := &w.stack[len(w.stack)-1]
		if len(top.subdirs) == 0 {
			w.leave()
			continue
		}
		name := top.subdirs[0]
		top.subdirs = top.subdirs[1:]
		err = w.enter(int(top.dir.Fd()), name)
	}
	if err != nil {
		return Use{}, 0, fmt.Errorf("measure sandbox %q: %w", root, err)
	}
	return w.sum, w.spare, nil
}

// maxOpenLevels is the number of directory levels, counted from the root, that a walker keeps open.
const maxOpenLevels = 64

// walker adds up the files in a tree. A task controls the tree's depth, so the walker uses neither full
// paths, which are limited to PATH_MAX, nor a file descriptor for every level. Of the directories
// deeper than maxOpenLevels, only the current one is open. Its parent is later reopened through "..".
type walker struct {
	sum   Use
	spare int64           // the part of sum.Bytes that lies beyond the ends of files
	seen  map[fileID]bool // files with several hard links that have been counted
	stack []level         // the directories from the root to the current one
}

type fileID struct{ dev, ino uint64 }

// level is a directory that a walker has entered.
type level struct {
	dir     *os.File // nil while it is closed
	id      fileID
	subdirs []string // counted, but not yet entered
}

// count adds one file or directory, without the entries in it, to w.sum. As in openat(2), the name
// is relative to the file descriptor parent.
func (w *walker) count(parent int, name string) (isDir bool, err error) {
	var st unix.Stat_t
	if err := unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return false, ignoreInaccessible(err)
	}
	isDir = st.Mode&unix.S_IFMT == unix.S_IFDIR
	if st.Nlink > 1 && !isDir {
		id := fileID{st.Dev, st.Ino}
		if w.seen[id] {
			return false, nil
		}
		w.seen[id] = true
	}
	w.sum.Files++
	w.sum.Bytes += st.Blocks * 512                        // by stat(2), blocks are always 512 bytes
	if beyond := st.Blocks*512 - st.Size; beyond > 4096 { // more than the rest of its last block
		w.spare += beyond
	}
	return isDir, nil
}

// enter opens the named subdirectory, pushes it onto the stack, and counts its entries.
func (w *walker) enter(parent int, name string) error {
	l, err := openLevel(parent, name)
	if err != nil {
		return ignoreInaccessible(err)
	}
	if n := len(w.stack); n > maxOpenLevels {
		w.stack[n-1].close() // the parent is too deep to stay open; leave reopens it
	}
	w.stack = append(w.stack, l)
	top, fd := &w.stack[len(w.stack)-1], int(l.dir.Fd())
	for {
		entries, err := l.dir.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return ignoreInaccessible(err)
		}
		for _, entry := range entries {
			isDir, err := w.count(fd, entry)
			if err != nil {
				return err
			}
			if isDir {
				top.subdirs = append(top.subdirs, entry)
			}
		}
	}
}

// leave returns to the parent of the current directory. If ".." no longer leads there, it continues in
// the innermost directory that is still open.
func (w *walker) leave() {
	n := len(w.stack) - 1
	child := w.stack[n]
	defer child.close()
	w.stack = w.stack[:n]
	if n <= maxOpenLevels {
		return // the parent is still open
	}
	parent, err := openLevel(int(child.dir.Fd()), "..")
	if err != nil || parent.id != w.stack[n-1].id {
		// The task moved the directory or made its parent inaccessible. Skip the rest of the closed
		// levels.
		parent.close()
		w.stack = w.stack[:maxOpenLevels]
		return
	}
	w.stack[n-1].dir = parent.dir
}

func (w *walker) close() {
	for i := range w.stack {
		w.stack[i].close()
	}
}

// openLevel opens the named directory, relative to the file descriptor parent. It fails on a
// symlink.
func openLevel(parent int, name string) (level, error) {
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return level{}, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return level{}, errors.Join(err, unix.Close(fd))
	}
	return level{dir: os.NewFile(uintptr(fd), name), id: fileID{st.Dev, st.Ino}}, nil
}

func (l *level) close() {
	if l.dir != nil {
		_ = l.dir.Close() // it was only read
		l.dir = nil
	}
}

// ignoreInaccessible returns nil for the errors that a running task can cause by removing or replacing files, or by
// changing their permissions. It returns other errors unchanged.
func ignoreInaccessible(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil
	}
	return err
}
