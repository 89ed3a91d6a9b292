// Package sidecar starts and confines the processes that do a part of an agent's work while the agent is down. Each is this
// program again: an init function takes over before main runs.
package sidecar

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Kind describes one kind of process.
type Kind struct {
	Command     string // its only argument
	Description string // for people, such as "standby name server"
}

const (
	// variable is in the environment of each such process.
	variable = "MEZZO_SIDECAR=1"
	// nobody is the user and the group of each such process.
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
func (k Kind) IsThisProcess() bool {
	return len(os.Args) == 2 && os.Args[1] == k.Command && slices.Contains(os.Environ(), variable)
}

// Begin gives up all privileges, calls prepare, and sends the result to the agent. It exits after an error.
func Begin(prepare func() error) {
	err := confine()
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

func confine() error {
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0) // fails only in a build with cgo
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(nobody), syscall.Setuid(nobody)); err != nil {
		return fmt.Errorf("become the user %d: %w", nobody, err)
	}
	// Other processes of that user must not be able to take its sockets, or read its memory.
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
}

// Start starts a process, and returns the link to it once it has called Begin. Before each attempt it calls files, and it
// closes their result, in which files may be nil.
func (k Kind) Start(ctx context.Context, log *slog.Logger, files func() ([]*os.File, error)) (link *os.File, err error) {
	for _, argv := range k.commandLines() {
		if err != nil {
			log.Warn("systemd has not started a process; it will end when systemd stops the agent", "process", k.Description, "err", err)
		}
		if link, err = start(ctx, argv, files); err == nil || ctx.Err() != nil {
			break
		}
	}
	return link, err
}

// commandLines returns the ways to start a process, the best first. systemd kills all processes in the agent's cgroup
// when the agent stops, so this one needs a scope of its own. systemd-run becomes the command, and keeps its descriptors.
func (k Kind) commandLines() (lines [][]string) {
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		lines = append(lines, []string{
			"systemd-run", "--scope", "--quiet", "--collect", "--slice=mezzo.slice", "--description=mezzo's " + k.Description,
			"--", fmt.Sprintf("/proc/%d/exe", os.Getpid()), k.Command,
		})
	}
	return append(lines, []string{"/proc/self/exe", k.Command})
}

func start(ctx context.Context, argv []string, files func() ([]*os.File, error)) (link *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	link = os.NewFile(uintptr(pair[0]), "link to a sidecar")
	more, err := files()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = "/"
	cmd.Env = []string{variable, "GOMAXPROCS=1"}
	cmd.ExtraFiles = append([]*os.File{os.NewFile(uintptr(pair[1]), "link to the agent")}, more...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err == nil {
		err = cmd.Start()
	}
	for _, file := range cmd.ExtraFiles {
		_ = file.Close() // it may be nil
	}
	if err == nil {
		go func() { _ = cmd.Wait() }() // the link shows its end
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
