// Package sidecar starts and confines the processes that do a part of an agent's work while the agent is down. Each is a helper
// of package reexec, without privileges, and with a socket to the agent.
package sidecar

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/reexec"
)

// Kind describes one kind of process.
type Kind struct {
	Command     string   // its only argument
	Description string   // for people, such as "standby name server"
	User        int      // its user and group; 0 means nobody
	Procs       int      // its GOMAXPROCS; 0 means 1
	Properties  []string // as in reexec.Helper
}

const (
	// nobody is the user and the group of a process whose Kind names none.
	nobody = 65534
	// ready is what a process first writes to its link, unless it writes an error.
	ready = "ready"
	// startTimeout bounds the wait for a new process, which may include a call to systemd.
	startTimeout = 30 * time.Second
)

// LinkFD is the descriptor of a process's link to the agent, a unix socket that keeps the bounds of messages. The files that it
// was started with follow.
const LinkFD = 3

// IsThisProcess reports whether an agent has started this process as one of kind k.
func (k Kind) IsThisProcess() bool { return k.helper().IsThisProcess() }

func (k Kind) helper() reexec.Helper {
	return reexec.Helper{
		Name: k.Command, Description: k.Description, Lifetime: reexec.Scoped, Procs: max(1, k.Procs), Properties: k.Properties,
	}
}

// Begin gives up all privileges, calls prepare, and sends the result to the agent. It exits after an error.
func (k Kind) Begin(prepare func() error) {
	err := confine(cmp.Or(k.User, nobody))
	if err == nil {
		err = prepare()
	}
	if err != nil {
		_ = unix.Send(LinkFD, []byte(err.Error()), unix.MSG_NOSIGNAL) // the agent may be gone
		os.Exit(1)
	}
	_ = unix.Send(LinkFD, []byte(ready), unix.MSG_NOSIGNAL) // if the agent is gone, the next read shows that

	// The process may now idle for months, so it returns the garbage of the init functions before it.
	debug.FreeOSMemory()
}

func confine(user int) error {
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0) // fails only in a build with cgo
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(user), syscall.Setuid(user)); err != nil {
		return fmt.Errorf("become the user %d: %w", user, err)
	}
	// Other processes of that user must not be able to take its sockets, or read its memory.
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
}

// Start starts a process, and returns the link to it once it has called Begin. Before each attempt it calls files, and it
// closes their result, in which files may be nil.
func (k Kind) Start(ctx context.Context, log *slog.Logger, files func() ([]*os.File, error)) (link *os.File, err error) {
	link, err = k.start(ctx, reexec.Options{}, files)
	if err != nil && ctx.Err() == nil && reexec.Scope(k.Description) != nil {
		log.Warn("systemd has not started a process; it will end when systemd stops the agent", "process", k.Description, "err", err)
		return k.start(ctx, reexec.Options{NoScope: true}, files)
	}
	return link, err
}

func (k Kind) start(ctx context.Context, o reexec.Options, files func() ([]*os.File, error)) (link *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	link = os.NewFile(uintptr(pair[0]), "link to a sidecar")
	more, err := files()
	o.Files = append([]*os.File{os.NewFile(uintptr(pair[1]), "link to the agent")}, more...)
	var p *reexec.Process
	if err == nil {
		p, err = k.helper().Start(o)
	}
	for _, file := range o.Files {
		_ = file.Close() // it may be nil
	}
	if err == nil {
		p.Release() // the link shows its end
		err = awaitReady(ctx, link)
	}
	if err != nil {
		return nil, errors.Join(err, link.Close())
	}
	return link, nil
}

func awaitReady(ctx context.Context, link *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = link.SetReadDeadline(time.Now()) })
	answer := make([]byte, 500)
	n, err := link.Read(answer)
	switch {
	case !stop():
		return fmt.Errorf("wait for its process: %w", ctx.Err())
	case err != nil:
		return fmt.Errorf("its process has ended at once: %w", err)
	case string(answer[:n]) != ready:
		return errors.New(string(answer[:n]))
	}
	return nil
}
