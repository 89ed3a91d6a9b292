package cluster

import (
	"fmt"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// inNetns calls f in the named network namespace, or in the current one if name is empty. Sockets
// that f opens remain in that namespace after f returns.
func inNetns(name string, f func() error) error {
	if name == "" {
		return f()
	}
	done := make(chan error, 1)
	go func() {
		// The thread is deliberately never unlocked. The runtime then discards it when the
		// goroutine exits, instead of running other goroutines in the wrong namespace.
		runtime.LockOSThread()
		done <- enterNetns(name, f)
	}()
	return <-done
}

// enterNetns moves the calling thread, which must be locked, into the namespace and calls f.
func enterNetns(name string, f func() error) error {
	fd, err := unix.Open(filepath.Join("/run/netns", name), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open network namespace %s: %w", name, err)
	}
	defer unix.Close(fd)
	if err := unix.Setns(fd, unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter network namespace %s: %w", name, err)
	}
	return f()
}
