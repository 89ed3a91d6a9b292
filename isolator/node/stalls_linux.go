package node

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// WatchMemoryStalls calls stalled whenever processes of the machine have waited for memory for 5 % of half a second. It returns nil
// when ctx ends, and an error at once if the kernel has no pressure stall information (PSI).
//
// Source: linux, Documentation/accounting/psi.rst.
func WatchMemoryStalls(ctx context.Context, stalled func()) error {
	const path = "/proc/pressure/memory"
	trigger, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(trigger)
	// The numbers are the stall and the window, in µs. Without CAP_SYS_RESOURCE, the window must be a multiple of 2 s.
	if _, err = unix.Write(trigger, []byte("some 25000 500000\x00")); errors.Is(err, unix.EINVAL) {
		_, err = unix.Write(trigger, []byte("some 100000 2000000\x00"))
	}
	if err != nil {
		return fmt.Errorf("set a trigger in %s: %w", path, err)
	}
	// Go's own poller does not wait for POLLPRI. Closing the pipe's other end ends the wait.
	ended, end, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ended.Close()
	defer end.Close()
	defer context.AfterFunc(ctx, func() { _ = end.Close() })()
	fds := []unix.PollFd{{Fd: int32(trigger), Events: unix.POLLPRI}, {Fd: int32(ended.Fd()), Events: unix.POLLIN}}
	for {
		_, err := unix.Poll(fds, -1)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return os.NewSyscallError("poll", err)
		case fds[0].Revents&unix.POLLERR != 0:
			return fmt.Errorf("the kernel has removed the trigger in %s", path)
		default:
			stalled()
		}
	}
}
