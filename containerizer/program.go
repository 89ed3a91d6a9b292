package containerizer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// containerd does not always know whether a container's command has begun. The runtime creates a process
// that waits for the start, and then becomes the command by execve(2). If containerd, its call to the shim
// or the agent dies during the start, containerd reports CREATED for ever, whether the process still waits
// or has become the command.
//
// The process itself shows it: after execve it runs another program. So the agent records the waiting
// program before the start (see marks), and compares later.

// program identifies the last execve of a process: by the file that it runs, and by the address
// that the kernel chose for its stack. For two processes, or for two programs that one process
// ran, at least one of these differs. Empty if unknown.
type program string

// is reports whether p and q are known and equal.
func (p program) is(q program) bool { return p != "" && p == q }

// programOf returns the program that a process runs; empty if the process has ended.
func programOf(pid uint32) (program, error) {
	dir := fmt.Sprintf("/proc/%d", pid)
	exe, err := os.Stat(dir + "/exe")
	if ended(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("program of process %d: %w", pid, err)
	}
	st, ok := exe.Sys().(*syscall.Stat_t)
	if !ok {
		return "", fmt.Errorf("program of process %d: no inode: %w", pid, errors.ErrUnsupported)
	}
	fields, err := statOf(dir)
	if err != nil || fields == nil {
		return "", err
	}
	return program(fmt.Sprintf("%d:%d:%s", st.Dev, st.Ino, fields[startStack])), nil
}

// Indexes in the result of statOf, which lacks the first two fields of proc_pid_stat(5). The manual counts
// from 1, so its field 3 is at 0, and field 28 at 25.
const (
	runState   = 0
	startStack = 25
)

// statOf returns the fields after the name in the stat file of a process or thread; nil if it has
// ended.
func statOf(dir string) ([]string, error) {
	b, err := os.ReadFile(dir + "/stat")
	if ended(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
	if len(fields) <= startStack {
		return nil, fmt.Errorf("%s/stat has %d fields", dir, len(fields))
	}
	return fields, nil
}

// ended reports whether err, of a file in /proc, means that its process has ended.
func ended(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
}

// halt stops a process for good if it still waits for the start of its command. halted reports whether it
// did; the caller then kills the process. A process whose command has begun, or that has ended, is left
// alone.
//
// A start may be on its way at the same time. So halt first stops the process and then looks at its program
// again: a stopped process can't begin in between. If an earlier agent died after it had stopped a process
// whose command had begun, halt lets that process continue.
func halt(ctx context.Context, pid uint32, waiting program) (halted bool, err error) {
	fd, err := unix.PidfdOpen(int(pid), 0)
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("open process %d: %w", pid, err)
	}
	defer unix.Close(fd)
	signal := func(sig unix.Signal) error {
		if err := unix.PidfdSendSignal(fd, sig, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("send %v to process %d: %w", sig, pid, err)
		}
		return nil
	}
	// fd stands for the process that had this pid when it was opened. If that one has ended and another one
	// got the pid, signals through fd have no effect.
	runs, err := programOf(pid)
	if err == nil && runs.is(waiting) {
		if err = signal(unix.SIGSTOP); err == nil {
			err = awaitStopped(ctx, pid)
		}
		if err == nil {
			runs, err = programOf(pid)
		}
		if err == nil && runs.is(waiting) {
			return true, nil
		}
	}
	return false, errors.Join(err, signal(unix.SIGCONT))
}

// stopPoll is the time between two checks of a process that is about to stop.
const stopPoll = time.Millisecond

// awaitStopped waits until no thread of a process runs any more, or the process has ended.
func awaitStopped(ctx context.Context, pid uint32) error {
	tick := time.NewTicker(stopPoll)
	defer tick.Stop()
	for {
		if still, err := isStopped(pid); still || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// isStopped reports whether every thread of a process is stopped or has ended.
func isStopped(pid uint32) (bool, error) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // fails only for an invalid pattern
	for _, dir := range threads {
		fields, err := statOf(dir)
		if err != nil {
			return false, err
		}
		if fields != nil && !strings.Contains("TtZX", fields[runState]) {
			return false, nil
		}
	}
	return true, nil
}
