// Package setns runs a function in another network or mount namespace.
package setns

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Network calls f in the network namespace at path, such as /proc/PID/ns/net. Sockets that f opens stay in that
// namespace, but goroutines that f starts don't run in it.
func Network(path string, f func() error) error {
	ns, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open the task's network: %w", err)
	}
	defer ns.Close() // read-only
	return OnSpareThread(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("join the task's network: %w", err)
		}
		return f()
	})
}

// Mounts calls f in the mount namespace at path, such as /proc/PID/ns/mnt. Paths lead to that namespace's files there, so
// f should use only descriptors.
func Mounts(path string, f func() error) error {
	ns, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open the task's mounts: %w", err)
	}
	defer ns.Close() // read-only
	return OnSpareThread(func() error {
		err := unix.Unshare(unix.CLONE_FS) // the other threads must keep their root directory
		if err == nil {
			err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNS)
		}
		if err != nil {
			return fmt.Errorf("join the task's mounts: %w", err)
		}
		return f()
	})
}

// OnSpareThread calls f on a thread that ends afterwards. That is never the main thread, which can't end, and
// whose namespace /proc/self shows.
func OnSpareThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			result <- f() // the thread stays locked, so the runtime discards it
			return
		}
		defer runtime.UnlockOSThread()
		result <- OnSpareThread(f) // this goroutine occupies the main thread meanwhile
	}()
	return <-result
}
