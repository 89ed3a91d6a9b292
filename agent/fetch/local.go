package fetch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"mezzo/internal/errs"
)

// local opens a file on this machine.
func (f *Fetcher) local(j Job, u uri) (stream, error) {
	path := u.path
	if u.kind == relative {
		path = filepath.Join(f.cfg.FrameworksHome, path)
	}
	file, err := openAs(j, path)
	var at *fs.PathError
	if errors.As(err, &at) {
		err = at.Err // the path is in the URI
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return stream{}, fmt.Errorf("%w: %w", err, errs.NotFound)
	case errors.Is(err, fs.ErrPermission):
		return stream{}, fmt.Errorf("user %s may not read it: %w", owner(j), errs.Invalid)
	case err != nil:
		return stream{}, err
	}
	st, err := regular(file)
	if err != nil {
		return stream{}, errors.Join(err, file.Close())
	}
	return stream{file, st.Size()}, nil
}

// regular refuses everything but regular files.
func regular(file *os.File) (fs.FileInfo, error) {
	st, err := file.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = invalid("it is not a regular file")
	}
	return st, err
}

// owner returns the job's user, for messages.
func owner(j Job) string {
	if j.User != "" {
		return j.User
	}
	return strconv.Itoa(int(j.UID))
}

// openFlags open a file without waiting, also if it is a pipe.
const openFlags = os.O_RDONLY | syscall.O_NONBLOCK

// openAs opens path with the rights of the job's user: the agent itself could read more.
func openAs(j Job, path string) (*os.File, error) {
	if os.Geteuid() != 0 || j.UID == 0 {
		return os.OpenFile(path, openFlags, 0)
	}
	type opened struct {
		file *os.File
		err  error
	}
	c := make(chan opened, 1)
	go func() {
		// Never unlocked, so that the thread with the user's rights ends with this goroutine.
		runtime.LockOSThread()
		if err := becomeForFiles(j); err != nil {
			c <- opened{nil, err}
			return
		}
		file, err := os.OpenFile(path, openFlags, 0)
		c <- opened{file, err}
	}()
	o := <-c
	return o.file, o.err
}

// becomeForFiles sets only this thread's fsuid, fsgid and groups to those of the job's user. When its user ID
// for files changes, the kernel also drops the capabilities that would overrule these rights.
func becomeForFiles(j Job) error {
	groups := groupsOf(j)
	_, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(groups)), uintptr(unsafe.Pointer(unsafe.SliceData(groups))), 0)
	if errno != 0 {
		return fmt.Errorf("become user %s: %w", owner(j), errno)
	}
	// These system calls return the previous ID, and report no errors.
	_, _ = unix.SetfsgidRetGid(int(j.GID))
	_, _ = unix.SetfsuidRetUid(int(j.UID))
	gid, _ := unix.SetfsgidRetGid(-1)
	uid, _ := unix.SetfsuidRetUid(-1)
	if uint32(gid) != j.GID || uint32(uid) != j.UID {
		return fmt.Errorf("become user %s: %w", owner(j), unix.EPERM)
	}
	return nil
}

// groupsOf returns the groups of the job's user on this machine.
func groupsOf(j Job) []uint32 {
	groups := []uint32{j.GID}
	if j.User == "" {
		return groups
	}
	u, err := user.Lookup(j.User)
	if err != nil || u.Uid != strconv.Itoa(int(j.UID)) {
		return groups
	}
	ids, _ := u.GroupIds() // after an error some may be missing
	for _, id := range ids {
		if n, err := strconv.ParseUint(id, 10, 32); err == nil {
			groups = append(groups, uint32(n))
		}
	}
	return groups
}
