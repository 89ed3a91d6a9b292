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

	"mezzo/api/errs"
)

// openLocal opens the file on the agent's machine that u refers to, with the permissions of the
// job's user.
func (f *Fetcher) openLocal(j Job, u uri) (stream, error) {
	path := u.path
	if u.kind == kindRelative {
		path = filepath.Join(f.cfg.FrameworksHome, path)
	}
	file, err := openAs(j, path)
	var pathErr *fs.PathError
	if errors.As(err, &pathErr) {
		err = pathErr.Err // drop the path, because Fetch adds the URI to the message
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return stream{}, fmt.Errorf("%w: %w", err, errs.NotFound)
	case errors.Is(err, fs.ErrPermission):
		return stream{}, fmt.Errorf("user %s may not read it: %w", userName(j), errs.Invalid)
	case err != nil:
		return stream{}, err
	}
	st, err := statRegular(file)
	if err != nil {
		return stream{}, errors.Join(err, file.Close())
	}
	return stream{file, st.Size()}, nil
}

// statRegular is like file.Stat, but fails unless file is a regular file.
func statRegular(file *os.File) (fs.FileInfo, error) {
	st, err := file.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = invalid("it is not a regular file")
	}
	return st, err
}

// userName returns the name of the job's user, or else the UID, for error messages.
func userName(j Job) string {
	if j.User != "" {
		return j.User
	}
	return strconv.Itoa(int(j.UID))
}

// openFlags includes O_NONBLOCK so that opening a FIFO does not block until it has a writer.
const openFlags = os.O_RDONLY | syscall.O_NONBLOCK

// openAs opens path with the permissions of the job's user, so that a task can't use the agent to
// read files that only root may read. It switches credentials on a dedicated OS thread. An agent
// that is not root can't switch, and opens the file as itself.
func openAs(j Job, path string) (*os.File, error) {
	if os.Geteuid() != 0 || j.UID == 0 {
		return os.OpenFile(path, openFlags, 0)
	}
	type result struct {
		file *os.File
		err  error
	}
	c := make(chan result, 1)
	go func() {
		// Never unlock, so that the runtime discards the thread instead of reusing it with the
		// user's credentials.
		runtime.LockOSThread()
		if err := setThreadFSCredentials(j); err != nil {
			c <- result{nil, err}
			return
		}
		file, err := os.OpenFile(path, openFlags, 0)
		c <- result{file, err}
	}()
	o := <-c
	return o.file, o.err
}

// setThreadFSCredentials sets the calling thread's fsuid, fsgid and supplementary groups to those of
// the job's user. When the fsuid changes from root, the kernel also drops the capabilities that
// bypass file permissions.
func setThreadFSCredentials(j Job) error {
	groups := groupsOf(j)
	// Use the raw system call, because syscall.Setgroups would change every thread of the process.
	_, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(groups)), uintptr(unsafe.Pointer(unsafe.SliceData(groups))), 0)
	if errno != 0 {
		return fmt.Errorf("become user %s: %w", userName(j), errno)
	}
	// These system calls return the previous ID and report no errors. To verify the change, call
	// them again with the invalid ID -1, which only returns the current value.
	_, _ = unix.SetfsgidRetGid(int(j.GID))
	_, _ = unix.SetfsuidRetUid(int(j.UID))
	gid, _ := unix.SetfsgidRetGid(-1)
	uid, _ := unix.SetfsuidRetUid(-1)
	if uint32(gid) != j.GID || uint32(uid) != j.UID {
		return fmt.Errorf("become user %s: %w", userName(j), unix.EPERM)
	}
	return nil
}

// groupsOf returns the job's GID, plus the user's supplementary groups if this machine has an
// account with the job's user name and UID.
func groupsOf(j Job) []uint32 {
	groups := []uint32{j.GID}
	if j.User == "" {
		return groups
	}
	u, err := user.Lookup(j.User)
	if err != nil || u.Uid != strconv.Itoa(int(j.UID)) {
		return groups
	}
	ids, _ := u.GroupIds() // on error, continue with fewer groups
	for _, id := range ids {
		if n, err := strconv.ParseUint(id, 10, 32); err == nil {
			groups = append(groups, uint32(n))
		}
	}
	return groups
}
