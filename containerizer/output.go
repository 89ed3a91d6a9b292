package containerizer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/containerizer/logger"
)

// A container's output goes through pipes to a separate logger process, which writes it to files in the
// sandbox. This file sets that up, and waits for the last output after the container's exit. The logger
// shows its state by locking single bytes of those files: the byte at offset logger.Present for as long
// as it lives, and the one at logger.Busy while it has output that is not in the file yet.

// logURI returns the URI that makes containerd's shim start "<program> logger <argument>" and pipe the
// container's output to it. The shim turns the URI's query into arguments. The query has only one key,
// because the shim would pass several in random order.
func logURI(program, argument string) string {
	u := url.URL{Scheme: "binary", Path: program, RawQuery: url.Values{logger.Command: {argument}}.Encode()}
	return u.String()
}

// createOutput creates the files stdout and stderr in the sandbox, owned by the container's user. The
// logger could create them too, but it has no way to report an error to the caller of Launch.
func createOutput(sandbox string, uid, gid uint32) error {
	for _, name := range []string{logger.Stdout, logger.Stderr} {
		f, err := openOutput(filepath.Join(sandbox, name), os.O_CREATE)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Chown(int(uid), int(gid)), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// openOutput opens an output file. It rejects anything but a regular file.
func openOutput(path string, flags int) (*os.File, error) {
	f, err := os.OpenFile(path, logger.OpenFlags|flags, 0o644)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file: %w", path, errs.Invalid)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// awaitOutput waits until the logger has written all output of an ended container, or until ctx is done. It
// returns at once if the logger has exited. If the container has a terminal, the shim may still have
// buffered output, so awaitOutput also waits until the shim closes the pipe for stdout.
func awaitOutput(ctx context.Context, sandbox string, terminal bool) error {
	for name, fd := range map[string]int{logger.Stdout: logger.StdoutFD, logger.Stderr: logger.StderrFD} {
		f, err := openOutput(filepath.Join(sandbox, name), 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		err = awaitIdle(ctx, f, fd, terminal && name == logger.Stdout)
		if err := errors.Join(err, f.Close()); err != nil {
			return fmt.Errorf("wait for the remaining output in %s: %w", f.Name(), err)
		}
	}
	return nil
}

// idlePoll is how often awaitIdle checks the logger.
const idlePoll = 2 * time.Millisecond

// awaitIdle waits until the logger has copied everything from a pipe to the file f. fd is the pipe's file
// descriptor in the logger's process. If untilClosed is set, awaitIdle also waits until the shim has
// closed the pipe.
func awaitIdle(ctx context.Context, f *os.File, fd int, untilClosed bool) error {
	pid, err := lockedBy(f, logger.Present)
	if err != nil || pid <= 0 { // without a lock holder, the logger has exited
		return err
	}
	// Open the logger's pipe only to inspect it. Reading from it would steal output.
	pipe, err := openPipe(int(pid), fd)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer pipe.Close()
	tick := time.NewTicker(idlePoll)
	defer tick.Stop()
	for {
		complete := true
		if untilClosed {
			complete = isClosed(pipe) // check this first, so that isIdle sees all data written before the close
		}
		if idle, err := isIdle(f, pipe); complete && idle || err != nil {
			return err // nil if all output is in the file
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// openPipe opens the file descriptor fd of process pid for reading. It rejects anything but a pipe: a
// task's process can pose as the logger by locking an output file, and merely opening a device of its
// choice as root, such as a watchdog, can harm the host.
func openPipe(pid, fd int) (*os.File, error) {
	// O_PATH pins the file without opening it, so the process can't swap it after the check.
	pinned, err := os.OpenFile(fmt.Sprintf("/proc/%d/fd/%d", pid, fd), unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	defer pinned.Close()
	st, err := pinned.Stat()
	if err != nil {
		return nil, err
	}
	if st.Mode().Type() != fs.ModeNamedPipe {
		return nil, fmt.Errorf("%s is not a pipe: %w", pinned.Name(), errs.Invalid)
	}
	return os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", pinned.Fd()), os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// isClosed reports whether all writers of a pipe have closed it.
func isClosed(pipe *os.File) bool {
	poll := []unix.PollFd{{Fd: int32(pipe.Fd())}}
	n, err := unix.Poll(poll, 0)
	return err == nil && n == 1 && poll[0].Revents&unix.POLLHUP != 0
}

// isIdle reports whether the pipe is empty and the logger has written all that it read. The order of the
// two checks matters: the logger takes its Busy lock before it reads, so data that has left the pipe is
// either in the file or covered by the lock.
func isIdle(f, pipe *os.File) (bool, error) {
	unread, err := unix.IoctlGetInt(int(pipe.Fd()), unix.TIOCINQ) // number of bytes in the pipe
	if err != nil || unread > 0 {
		return false, err
	}
	pid, err := lockedBy(f, logger.Busy)
	return pid == 0, err
}

// lockedBy returns the ID of the process that has locked the byte at the given offset of f; 0 if it is not
// locked.
func lockedBy(f *os.File, offset int64) (pid int32, err error) {
	l := syscall.Flock_t{Type: syscall.F_WRLCK, Start: offset, Len: 1}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &l); err != nil {
		return 0, err
	}
	if l.Type == syscall.F_UNLCK {
		return 0, nil
	}
	return l.Pid, nil
}
