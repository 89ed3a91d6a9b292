package tenantfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// Entry is a file, directory or link that a walk has found. It is valid only during the call that gets it.
type Entry struct {
	Name string // in its directory
	Stat unix.Stat_t

	parent int     // the descriptor of its directory
	above  []level // the directories from the top of the tree to its own; empty for the top
}

// IsTop reports whether e is the top of the tree.
func (e *Entry) IsTop() bool { return len(e.above) == 0 }

// IsDir reports whether e is a directory.
func (e *Entry) IsDir() bool { return e.Stat.Mode&unix.S_IFMT == unix.S_IFDIR }

// IsRegular reports whether e is a regular file.
func (e *Entry) IsRegular() bool { return e.Stat.Mode&unix.S_IFMT == unix.S_IFREG }

// IsSymlink reports whether e is a symlink.
func (e *Entry) IsSymlink() bool { return e.Stat.Mode&unix.S_IFMT == unix.S_IFLNK }

// Path returns e's path below the top of the tree, which is ".".
//
// Errors: errs.Invalid if it is longer than PATH_MAX.
func (e *Entry) Path() (string, error) {
	if e.IsTop() {
		return ".", nil
	}
	var path strings.Builder
	for _, l := range e.above[1:] {
		if path.Len() >= unix.PathMax {
			break
		}
		path.WriteString(l.name + "/")
	}
	path.WriteString(e.Name)
	if path.Len() >= unix.PathMax {
		return "", fmt.Errorf("the path %.80q… has %d bytes or more: %w", path.String(), unix.PathMax, errs.Invalid)
	}
	return path.String(), nil
}

// Open opens a regular file or a directory for reading. It never opens a device or a pipe that has taken its place.
//
// Errors: fs.ErrNotExist if e was removed or replaced, or is of another type.
func (e *Entry) Open() (*os.File, error) {
	fd, st, err := openAt(e.parent, e.Name, unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	if idOf(&st) != idOf(&e.Stat) || st.Mode&unix.S_IFMT != e.Stat.Mode&unix.S_IFMT || !e.IsRegular() && !e.IsDir() {
		return nil, fs.ErrNotExist
	}
	return os.OpenFile(procPath(fd), os.O_RDONLY|unix.O_NONBLOCK, 0) // the flag keeps a task's lease from blocking the call
}

// Readlink returns the target of a symlink.
func (e *Entry) Readlink() (string, error) {
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(e.parent, e.Name, target)
	return string(target[:max(n, 0)]), os.NewSyscallError("readlink", err)
}

// Chown changes the owner of e itself, also if it is a symlink.
func (e *Entry) Chown(uid, gid int) error {
	return os.NewSyscallError("chown", unix.Fchownat(e.parent, e.Name, uid, gid, unix.AT_SYMLINK_NOFOLLOW))
}

// Attribute reads an extended attribute of e itself into value, and returns its length.
func (e *Entry) Attribute(name string, value []byte) (int, error) {
	if e.parent == unix.AT_FDCWD {
		return unix.Lgetxattr(e.Name, name, value)
	}
	return unix.Lgetxattr(procPath(e.parent)+"/"+e.Name, name, value)
}

func procPath(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// Walk calls visit for the file at path, and for all that is below it. A directory comes before its content; otherwise
// the order is not defined. Walk stops at the first error of visit or ctx.
//
// It skips other mounts, unreadable directories, and whatever disappears or moves meanwhile. A missing path is an empty tree.
func Walk(ctx context.Context, path string, visit func(*Entry) error) error {
	return (&walker{ctx: ctx, visit: visit}).walk(unix.AT_FDCWD, path)
}

// WalkIn is like Walk for a name in root.
func WalkIn(ctx context.Context, root *os.Root, name string, visit func(*Entry) error) error {
	return inParent(root, name, (&walker{ctx: ctx, visit: visit}).walk)
}

// inParent calls do with the directory that contains a name in root, unless that directory is missing.
func inParent(root *os.Root, name string, do func(parent int, base string) error) error {
	if !filepath.IsLocal(name) {
		return fmt.Errorf("the path %.200q leads out of its directory: %w", name, errs.Invalid)
	}
	name = filepath.Clean(name)
	dir, err := root.OpenFile(filepath.Dir(name), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return do(int(dir.Fd()), filepath.Base(name))
}

// maxOpenLevels is the number of directory levels, counted from the top, that a walker keeps open.
const maxOpenLevels = 16

// walker visits a tree depth first. A task controls the tree's depth, so the walker uses neither full paths, which are
// limited to PATH_MAX, nor a descriptor for every level. Of the directories deeper than maxOpenLevels, only the current
// one is open. Its parent is later reopened through "..", and accepted only if it is still the same directory.
type walker struct {
	ctx   context.Context
	visit func(*Entry) error
	after func(*Entry) error // gets each directory after its content, without Stat; may be nil

	stack []level // the directories from the top to the current one
}

// level is a directory that a walker has entered.
type level struct {
	name    string   // in its parent
	dir     *os.File // nil while it is closed
	id      fileID
	subdirs []string // found, but not yet entered
}

type fileID struct{ dev, ino uint64 }

func idOf(st *unix.Stat_t) fileID { return fileID{st.Dev, st.Ino} }

// walk visits the tree at name, which is relative to the descriptor outside, as in openat(2).
func (w *walker) walk(outside int, name string) error {
	defer func() {
		for i := range w.stack {
			w.stack[i].close()
		}
		w.stack = nil
	}()
	isDir, err := w.visitUnlessDir(outside, name)
	if isDir {
		err = w.enter(outside, name, 0 /* the top may be a mount point */)
	}
	for err == nil && len(w.stack) > 0 {
		current := &w.stack[len(w.stack)-1]
		if len(current.subdirs) == 0 {
			err = w.leave(outside)
			continue
		}
		next := current.subdirs[0]
		current.subdirs = current.subdirs[1:]
		err = w.enter(int(current.dir.Fd()), next, unix.RESOLVE_NO_XDEV)
	}
	return err
}

// visitUnlessDir visits a file or link. A directory must wait for enter.
func (w *walker) visitUnlessDir(parent int, name string) (isDir bool, err error) {
	if err := w.ctx.Err(); err != nil {
		return false, err
	}
	e := Entry{Name: name, parent: parent, above: w.stack}
	if err := unix.Fstatat(parent, name, &e.Stat, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT); err != nil {
		return false, ignoreInaccessible(err) // an overlay can also list a whiteout, which then does not exist
	}
	if e.IsDir() {
		return true, nil
	}
	if !e.IsTop() && e.Stat.Dev != w.stack[len(w.stack)-1].id.dev { // a mounted file, or a file in an overlay
		fd, _, err := openAt(parent, name, unix.O_PATH, unix.RESOLVE_NO_XDEV)
		if err != nil {
			return false, ignoreInaccessible(err)
		}
		_ = unix.Close(fd)
	}
	return false, w.visit(&e)
}

// enter visits a directory and its files, and pushes it onto the stack.
func (w *walker) enter(parent int, name string, resolve uint64) error {
	fd, st, err := openAt(parent, name, unix.O_DIRECTORY, resolve)
	if err != nil {
		return ignoreInaccessible(err)
	}
	l := level{name: name, dir: os.NewFile(uintptr(fd), "a directory"), id: idOf(&st)}
	if err := errors.Join(w.ctx.Err(), w.visit(&Entry{Name: name, Stat: st, parent: parent, above: w.stack})); err != nil {
		l.close()
		return err
	}
	if n := len(w.stack); n > maxOpenLevels {
		w.stack[n-1].close() // leave reopens it
	}
	w.stack = append(w.stack, l)
	current := &w.stack[len(w.stack)-1]
	for {
		names, err := l.dir.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return ignoreInaccessible(err)
		}
		for _, name := range names {
			isDir, err := w.visitUnlessDir(fd, name)
			if err != nil {
				return err
			}
			if isDir {
				current.subdirs = append(current.subdirs, name)
			}
		}
	}
}

// leave returns to the parent of the current directory. If ".." no longer leads there, it continues in the innermost
// directory that is still open. outside is the parent of the top.
func (w *walker) leave(outside int) error {
	n := len(w.stack) - 1
	child := w.stack[n]
	defer child.close()
	w.stack = w.stack[:n]
	if n > maxOpenLevels {
		fd, st, err := openAt(int(child.dir.Fd()), "..", unix.O_DIRECTORY, unix.RESOLVE_NO_XDEV)
		if err == nil && idOf(&st) != w.stack[n-1].id { // a task has moved the directory
			_ = unix.Close(fd)
			err = fs.ErrNotExist
		}
		if err != nil {
			w.stack = w.stack[:maxOpenLevels]
			return ignoreInaccessible(err)
		}
		w.stack[n-1].dir = os.NewFile(uintptr(fd), "a directory")
	}
	if w.after == nil {
		return nil
	}
	e := Entry{Name: child.name, parent: outside, above: w.stack}
	if n > 0 {
		e.parent = int(w.stack[n-1].dir.Fd())
	}
	return w.after(&e)
}

// openAt opens a name for reading, relative to the descriptor parent. It does not follow a symlink at the name's end.
func openAt(parent int, name string, flags, resolve uint64) (fd int, st unix.Stat_t, err error) {
	how := unix.OpenHow{Flags: flags | unix.O_NOFOLLOW | unix.O_CLOEXEC, Resolve: resolve}
	fd, err = unix.Openat2(parent, name, &how)
	for errors.Is(err, unix.EINTR) {
		fd, err = unix.Openat2(parent, name, &how)
	}
	if err != nil {
		return -1, st, err
	}
	if err := unix.Fstat(fd, &st); err != nil {
		return -1, st, errors.Join(err, unix.Close(fd))
	}
	return fd, st, nil
}

func (l *level) close() {
	if l.dir != nil {
		_ = l.dir.Close() // it was only read
		l.dir = nil
	}
}

// ignoreInaccessible returns nil for another mount, and for the errors that a running task can cause by removing or
// replacing files, or by changing their permissions. It returns other errors unchanged.
func ignoreInaccessible(err error) error {
	for _, harmless := range []error{fs.ErrNotExist, fs.ErrPermission, unix.ENOTDIR, unix.ELOOP, unix.EXDEV} {
		if errors.Is(err, harmless) {
			return nil
		}
	}
	return err
}
