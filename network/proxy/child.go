package proxy

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/wire/ingress"
	"mezzo/internal/liveness"
)

const (
	socketSuffix   = ".sock"
	crashFile      = "crash.txt"
	maxStatusBytes = ingress.MaxReportBytes
)

// child is the agent's handle on a proxy's process, which an earlier agent may have started.
type child struct {
	socket  string        // the path of its control socket
	pid     int           // for messages, and to find its program
	pidfd   int           // names the process even after its ID is reused
	link    net.Conn      // carries orders and statuses
	answers chan []byte   // the lines from link; it is closed before ended
	ended   chan struct{} // is closed when link has ended, which shows the end of the process
	wake    func()        // makes the keeper begin a round; it does not block

	late      chan answer // nil unless send has stopped waiting for an answer; it then gets that answer
	notices   []notice    // of late answers; the next status in time includes them
	isCurrent bool        // it runs this agent's program, and has the listening sockets; otherwise it is to drain
	version   string      // of the last table that this agent has sent it
}

// answer is the result of child.call.
type answer struct {
	status
	err error
}

// inDir calls f with a short path of a file, because the address of a unix socket has at most 107 bytes.
func inDir(path string, f func(short string) error) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return f(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}

// start starts a process on the listening sockets. Its control socket is in dir.
func start(ctx context.Context, log *slog.Logger, dir string, l *listeners, wake func()) (*child, error) {
	path := filepath.Join(dir, rand.Text()+socketSuffix)
	link, err := kind.Start(ctx, log, func() ([]*os.File, error) {
		_ = os.Remove(path) // an earlier attempt may have left it
		control, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, os.NewSyscallError("socket", err)
		}
		bindErr := inDir(path, func(short string) error { return unix.Bind(control, &unix.SockaddrUnix{Name: short}) })
		plain, plainErr := duplicate(l[0])
		secure, secureErr := duplicate(l[1])
		file, fileErr := os.OpenFile(path, unix.O_PATH, 0)
		crash, crashErr := openCrashFile(filepath.Join(dir, crashFile))
		return []*os.File{plain, secure, os.NewFile(uintptr(control), "control"), file, crash},
			errors.Join(bindErr, plainErr, secureErr, fileErr, crashErr)
	})
	var c *child
	if err == nil {
		_ = link.Close()
		c, err = attach(path, wake)
	}
	if err != nil {
		_ = os.Remove(path) // this ends the process, if it runs
		return nil, err
	}
	c.isCurrent = true
	return c, nil
}

func openCrashFile(path string) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && info.Size() > 1<<20 {
		_ = os.Remove(path) // if that fails, the file only keeps growing
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

func duplicate(fd int) (*os.File, error) {
	copied, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("dup", err)
	}
	return os.NewFile(uintptr(copied), "listener"), nil
}

// attachAll returns the processes that have a control socket in dir. It deletes the other sockets.
func attachAll(dir string, wake func()) (all []*child) {
	entries, _ := os.ReadDir(dir) // it is missing while there are no sites
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if filepath.Ext(path) != socketSuffix {
			continue
		}
		if c, err := attach(path, wake); err == nil {
			all = append(all, c)
		} else {
			_ = os.Remove(path)
		}
	}
	return all
}

// attach connects to a process, even to a frozen one. It calls wake when the connection has ended, and when a late answer arrives.
func attach(socket string, wake func()) (*child, error) {
	c := &child{socket: socket, answers: make(chan []byte, 1), ended: make(chan struct{}), wake: wake}
	err := inDir(socket, func(short string) (err error) {
		c.link, err = liveness.Dial(context.Background(), "unix", short)
		return err
	})
	if err != nil {
		return nil, err
	}
	var peer *unix.Ucred
	if raw, rawErr := c.link.(*net.UnixConn).SyscallConn(); rawErr == nil {
		_ = raw.Control(func(fd uintptr) { peer, _ = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	}
	if peer != nil {
		c.pid = int(peer.Pid)
	}
	if c.pidfd, err = unix.PidfdOpen(c.pid, 0); err != nil {
		return nil, errors.Join(os.NewSyscallError("pidfd_open", err), c.link.Close())
	}
	go func() {
		lines := bufio.NewScanner(c.link)
		lines.Buffer(nil, maxStatusBytes)
		for lines.Scan() && len(c.answers) == 0 { // a process that answers without an order is broken
			c.answers <- []byte(lines.Text())
		}
		close(c.answers)
		close(c.ended)
		wake()
	}()
	return c, nil
}

// runsThisProgram is false after an upgrade.
func (c *child) runsThisProgram() bool {
	own, ownErr := os.Stat("/proc/self/exe")
	its, itsErr := os.Stat(fmt.Sprintf("/proc/%d/exe", c.pid))
	return ownErr == nil && itsErr == nil && os.SameFile(own, its)
}

var errLate = errors.New("its process does not answer; the agent replaces it unless it recovers within seconds")

// maxLateNotices bounds child.notices, apart from those of the latest answer.
const maxLateNotices = 8 * maxNotices

// send is like call, but returns errLate if the process has not answered within wait. The call then goes on in the background, and
// until it ends, send returns errLate at once. So a frozen process delays only one change. o must have a table, which send leaves out
// if the process has it already.
func (c *child) send(ctx context.Context, o order, wait, patience time.Duration) (status, error) {
	if c.late != nil {
		select {
		case a := <-c.late:
			c.late, c.notices = nil, append(c.notices[:min(len(c.notices), maxLateNotices)], a.Notices...)
			if a.err != nil {
				return status{}, a.err
			}
		default:
			return status{}, errLate
		}
	}
	if o.Table.Version == c.version {
		o.Table = nil
	} else {
		c.version = o.Table.Version
	}
	result := make(chan answer, 1)
	go func() {
		s, err := c.call(ctx, o, patience)
		result <- answer{s, err}
	}()
	select {
	case a := <-result:
		a.Notices, c.notices = append(c.notices, a.Notices...), nil
		return a.status, a.err
	case <-time.After(wait):
	}
	late := make(chan answer, 1)
	c.late = late
	go func() {
		late <- <-result
		c.wake()
	}()
	return status{}, errLate
}

// call sends an order, and returns when the process has applied it. After an error, the caller must call kill or release.
func (c *child) call(ctx context.Context, o order, patience time.Duration) (s status, err error) {
	go func() { _ = json.NewEncoder(c.link).Encode(o) }() // an error ends the answers too
	const steps = 10                                      // if the agent itself is paused, that uses up only one step
	for range steps {
		select {
		case line, ok := <-c.answers:
			if !ok {
				return s, errors.New("its process has ended")
			}
			err = json.Unmarshal(line, &s)
			return s, err
		case <-ctx.Done():
			return s, ctx.Err()
		case <-time.After(patience / steps):
		}
	}
	return s, fmt.Errorf("its process has not answered for %v", patience)
}

func (c *child) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// kill ends the process, waits until its ports are free, and releases the handle.
func (c *child) kill() {
	_ = unix.PidfdSendSignal(c.pidfd, unix.SIGKILL, nil, 0) // it may have ended
	for {
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(c.pidfd), Events: unix.POLLIN}}, int(liveness.Suspect.Milliseconds()))
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	_ = os.Remove(c.socket)
	c.release()
}

// release closes the handle, and lets the process run on.
func (c *child) release() { _, _ = c.link.Close(), unix.Close(c.pidfd) }
