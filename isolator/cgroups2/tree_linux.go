package cgroups2

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// tree creates and removes cgroups. Tests replace mkdir and rmdir to simulate the cgroup file system
// in an ordinary directory.
type tree struct {
	top          string // where the unified hierarchy is mounted
	mkdir, rmdir func(path string) error
}

// kernelTree returns the tree for the real cgroup file system.
func kernelTree() tree {
	return tree{
		top:   cgroupRoot,
		mkdir: func(path string) error { return os.Mkdir(path, 0o755) },
		rmdir: func(path string) error { return os.NewSyscallError("rmdir "+path, unix.Rmdir(path)) },
	}
}

// mkdirAll creates a cgroup and any missing ancestors.
func (t tree) mkdirAll(dir string) error {
	if dir == t.top {
		return nil
	}
	if !strings.HasPrefix(dir, t.top+"/") {
		return fmt.Errorf("cgroup %s: not below %s: %w", dir, t.top, errs.Invalid)
	}
	if err := t.mkdirAll(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := t.mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create cgroup: %w", err)
	}
	return nil
}

// enable enables a controller for the children of dir. If dir does not have the controller
// itself, enable first enables it in the ancestors, top down, as the kernel requires.
func (t tree) enable(dir, controller string) error {
	enabled, err := readFields(dir, "cgroup.subtree_control")
	if err != nil || slices.Contains(enabled, controller) {
		return err
	}
	available, err := readFields(dir, "cgroup.controllers")
	if err != nil {
		return err
	}
	if !slices.Contains(available, controller) {
		if dir == t.top {
			return fmt.Errorf("cgroup controller %s is missing, the kernel has only %q: %w", controller, available, errs.Unsupported)
		}
		if err := t.enable(filepath.Dir(dir), controller); err != nil {
			return err
		}
	}
	err = write(dir, "cgroup.subtree_control", "+"+controller)
	if errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("%w: move the processes in %s to a child of it: "+
			"only a cgroup without processes can have children with limits", err, dir)
	}
	return err
}

// readFields returns the whitespace-separated fields of a file in dir.
func readFields(dir, file string) ([]string, error) {
	data, err := os.ReadFile(filepath.Join(dir, file))
	return strings.Fields(string(data)), err
}

// waitEmpty blocks until the cgroup dir and its descendants contain no processes, or ctx is done.
//
// The kernel raises a poll event on cgroup.events when the file changes. waitEmpty waits for it
// through Go's netpoller, which costs neither a thread nor an inotify instance (limited to 128 per
// user).
func waitEmpty(ctx context.Context, dir string) error {
	path := filepath.Join(dir, "cgroup.events")
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return ignoreGone(err)
	}
	defer f.Close()
	// A deadline in the past unblocks conn.Read. SetReadDeadline fails only if the file can't be
	// polled (it is not a real cgroup file), and then conn.Read fails too instead of blocking.
	stop := context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()

	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var buf [256]byte
	var readErr error
	// conn.Read calls the function at once, and again after each poll event, until it returns true.
	err = conn.Read(func(fd uintptr) (done bool) {
		n, err := unix.Pread(int(fd), buf[:], 0)
		if err != nil {
			readErr = ignoreGone(err)
			return true
		}
		alive, err := populated(buf[:n])
		readErr = err
		return err != nil || !alive
	})
	if err == nil {
		err = readErr
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("wait for %s to be empty: %w", dir, err)
	}
	return nil
}

// ignoreGone returns err, or nil if err means that the cgroup was removed.
func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) {
		return nil
	}
	return err
}

// kill kills every process in the cgroup dir and its descendants, and waits until all have exited. A
// process can't escape by forking.
func kill(ctx context.Context, dir string) error {
	if err := write(dir, "cgroup.kill", "1"); ignoreGone(err) != nil {
		return err
	}
	return waitEmpty(ctx, dir)
}

// remove removes the cgroup dir and its descendants, bottom up. It does not kill their processes,
// but blocks until they have exited or ctx is done.
func (t tree) remove(ctx context.Context, dir string) error {
	if !strings.HasPrefix(dir, t.top+"/") {
		return fmt.Errorf("remove %s: not below %s: %w", dir, t.top, errs.Invalid)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return ignoreGone(err)
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := t.remove(ctx, filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	for {
		if err := waitEmpty(ctx, dir); err != nil {
			return err
		}
		err := t.rmdir(dir)
		if !errors.Is(err, unix.EBUSY) {
			return ignoreGone(err)
		}
		// A process entered since the check, or the kernel has not yet released one that just exited.
		select {
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		case <-time.After(retryInterval):
		}
	}
}

// retryInterval is the delay before retrying an rmdir that failed with EBUSY. It is also the delay
// between the signals that interrupt a blocked write to a cgroup file.
const retryInterval = 10 * time.Millisecond
