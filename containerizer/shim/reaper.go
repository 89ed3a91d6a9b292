package shim

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// reaper collects the exits of all children of this process. Those include the processes that a runtime leaves behind when it exits.
//
// Concurrency: safe. Nobody has to receive an exit, so none can hold up another.
type reaper struct {
	// mu guards the fields below. It is held while a child is reaped, so that a PID in known can't be reused while mu is held.
	mu       sync.Mutex
	known    map[int]*child
	expected int            // calls of expect that have not ended
	early    map[int]uint32 // exit codes of unknown children, while expected > 0
}

// child is a process whose parent is the shim.
type child struct {
	pid    int
	exited chan struct{} // closed when the fields below are set
	code   uint32        // the exit code, or 128 + the signal's number
	at     time.Time
}

func (c *child) hasExited() bool { return isClosed(c.exited) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (c *child) exit(code uint32) {
	c.code, c.at = code, time.Now()
	close(c.exited)
}

// newReaper makes this process the parent of all its orphaned descendants, and reaps them from now on.
func newReaper() (*reaper, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, os.NewSyscallError("prctl", err)
	}
	r := &reaper{known: map[int]*child{}, early: map[int]uint32{}}
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	go func() {
		for range exits {
			for r.reapOne() {
			}
		}
	}()
	return r, nil
}

// reapOne reaps a child, and reports whether another may be waiting.
func (r *reaper) reapOne() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	var status unix.WaitStatus
	pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
	if pid <= 0 {
		return errors.Is(err, unix.EINTR)
	}
	code := uint32(status.ExitStatus())
	if status.Signaled() {
		code = 128 + uint32(status.Signal())
	}
	if c := r.known[pid]; c != nil {
		delete(r.known, pid)
		c.exit(code)
	} else if r.expected > 0 {
		r.early[pid] = code
	}
	return true
}

// expect keeps the exits of unknown children until done is called. A child can exit before the caller has learned its PID.
func (r *reaper) expect() (done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expected++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.expected--; r.expected == 0 {
			clear(r.early)
		}
	}
}

// adopt returns a child that was created since the caller has called expect.
func (r *reaper) adopt(pid int) (*child, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &child{pid: pid, exited: make(chan struct{})}
	// Ask the kernel first, because r.early may have an earlier process with the same PID.
	if unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == nil {
		r.known[pid] = c
		return c, nil
	}
	code, ok := r.early[pid]
	if !ok {
		return nil, fmt.Errorf("process %d is no child of the shim", pid)
	}
	delete(r.early, pid)
	c.exit(code)
	return c, nil
}

// start starts a child. fds become its descriptors from 0 on.
func (r *reaper) start(program string, args, env []string, fds []uintptr) (*child, error) {
	return r.startWith(false /* smallPages */, program, args, env, fds)
}

// startWith is like start. With smallPages, the child gets no transparent huge pages.
func (r *reaper) startWith(smallPages bool, program string, args, env []string, fds []uintptr) (*child, error) {
	defer r.expect()()
	execute := func() (int, error) { return syscall.ForkExec(program, args, &syscall.ProcAttr{Env: env, Files: fds}) }
	pid, err := fork(smallPages, func() (int, error) { return withNewKeyring(execute) })
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", program, err)
	}
	return r.adopt(pid)
}

// whileAlive calls f unless c was reaped, and reports whether it did. During the call, c's PID belongs to no other process.
func (r *reaper) whileAlive(c *child, f func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.hasExited() {
		return false
	}
	f()
	return true
}

// signal sends a signal to a child, and returns false if that has exited.
func (r *reaper) signal(c *child, sig syscall.Signal) (alive bool, err error) {
	alive = r.whileAlive(c, func() { err = syscall.Kill(c.pid, sig) })
	return alive, err
}
