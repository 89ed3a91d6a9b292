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
// that waits for the start, and then becomes the command by execve(2). If containerd or the agent dies during
// the start, the request may be lost, or may still be on its way. containerd reports CREATED in both cases.
//
// The process itself reveals the answer, because it runs a different program after execve. So the
// agent records the waiting program before the start (see marks) and later compares it with the
// current one.

// program is a fingerprint of a process's most recent execve, in the form "device:inode:stack". It
// combines the executable file with the stack address that the kernel chose, which distinguishes two
// executions of the same file. It is empty if unknown.
type program string

// is reports whether p and q are known and equal.
func (p program) is(q program) bool { return p != "" && p == q }

// programOf returns the program that a process runs; empty if the process has exited.
func programOf(pid uint32) (program, error) {
	dir := fmt.Sprintf("/proc/%d", pid)
	exe, err := os.Stat(dir + "/exe")
	if isProcessGone(err) {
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
	parentPID  = 1
	startStack = 25
)

// statOf reads the stat file in dir, the /proc directory of a process or thread, and returns the
// fields that follow the command name. It returns nil if the process has exited.
func statOf(dir string) ([]string, error) {
	b, err := os.ReadFile(dir + "/stat")
	if isProcessGone(err) {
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

// isProcessGone reports whether err, from accessing a file in /proc, means that the process has
// exited.
func isProcessGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
}

// halt suspends a container's process with SIGSTOP if the process still waits for its start, so that
// its command can never begin. waitingProgram is the fingerprint taken before the start was
// requested. If halted is true, the caller must kill the process.
//
// A start request may still be in flight. So halt checks the program again once the process has
// stopped and can no longer exec.
//
// Whenever it leaves the process running, halt sends SIGCONT. This undoes its own SIGSTOP, or that
// of an earlier agent that died in the middle of halt.
func halt(ctx context.Context, pid uint32, waitingProgram program) (halted bool, err error) {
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
	// fd refers to the process that had this PID when fd was opened. If the PID is reused, signals
	// sent through fd don't reach the new process.
	current, err := programOf(pid)
	if err == nil && current.is(waitingProgram) {
		if err = signal(unix.SIGSTOP); err == nil {
			err = awaitStopped(ctx, pid)
		}
		if err == nil {
			current, err = programOf(pid)
		}
		if err == nil && current.is(waitingProgram) {
			return true, nil
		}
	}
	return false, errors.Join(err, signal(unix.SIGCONT))
}

// stopPoll is the time between two checks of a process that is about to stop.
const stopPoll = time.Millisecond

// awaitStopped waits until no thread of a process runs any more, or the process has exited.
func awaitStopped(ctx context.Context, pid uint32) error {
	tick := time.NewTicker(stopPoll)
	defer tick.Stop()
	for {
		if allStopped, err := isStopped(pid); allStopped || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// isStopped reports whether every thread of a process is stopped or has exited.
func isStopped(pid uint32) (bool, error) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // fails only for an invalid pattern
	for _, dir := range threads {
		fields, err := statOf(dir)
		if err != nil {
			return false, err
		}
		// The states are T (stopped), t (stopped by a tracer), Z (zombie) and X (dead).
		if fields != nil && !strings.Contains("TtZX", fields[runState]) {
			return false, nil
		}
	}
	return true, nil
}
