// Package shutdown lets the init system wait until an agent has stopped its tasks, before the machine shuts down. The agent's core
// decides how they stop. See docs/design/machines.md#shutdown.
//
// Each agent listens on a unix socket, in a directory that only root can enter. A connection is the request, and needs no content.
// The agent answers just before it exits. A connection that ends without the answer shows that the agent has died or was stopped,
// and that tasks may be left.
package shutdown

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/internal/pause"
)

// stopped is the answer of an agent whose tasks have ended.
const stopped = "stopped\n"

// Listener takes the requests for one agent.
type Listener struct {
	socket  *net.UnixListener
	path    string
	file    os.FileInfo   // what path was at first
	done    chan struct{} // closed when the accepting goroutine has ended
	callers []net.Conn    // belongs to that goroutine until then
}

// Listen calls begin for each request, on a goroutine of its own. The caller must have locked workDir, which names the socket.
func Listen(dir, workDir string, begin func()) (*Listener, error) {
	if err := errors.Join(os.MkdirAll(filepath.Dir(dir), 0o711), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, fmt.Sprintf("%.6x", sha256.Sum256([]byte(workDir))))
	_ = os.Remove(path) // an agent that was killed leaves it
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
	if err != nil {
		return nil, err
	}
	socket.SetUnlinkOnClose(false)
	file, _ := os.Stat(path) // without it, Close only leaves the file
	l := &Listener{socket: socket, path: path, file: file, done: make(chan struct{})}
	go func() {
		defer close(l.done)
		for {
			conn, err := socket.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			} else if err != nil { // The process is out of descriptors.
				time.Sleep(retryPause)
				continue
			}
			l.callers = append(l.callers, conn)
			begin()
		}
	}()
	return l, nil
}

// Close answers all requests. l may be nil.
func (l *Listener) Close(tasksHaveStopped bool) {
	if l == nil {
		return
	}
	_ = l.socket.Close() // it has no data to lose
	<-l.done
	if now, err := os.Stat(l.path); err == nil && os.SameFile(now, l.file) { // The next process may have taken the path.
		_ = os.Remove(l.path)
	}
	for _, conn := range l.callers {
		if tasksHaveStopped {
			_, _ = io.WriteString(conn, stopped) // the caller may be gone
		}
		_ = conn.Close()
	}
}

// An agent that is starting or stopping has the lock of its work_dir, but no socket. So Prepare tries several times.
const (
	attempts   = 10
	retryPause = time.Second
)

// Prepare returns when the agents with a socket in dir have stopped their tasks. If none runs, or one ends too early, it calls
// runAgent, which must run an agent that stops its tasks and exits.
//
// Errors: the last one of runAgent; ctx.Err().
func Prepare(ctx context.Context, dir string, runAgent func() error) error {
	for attempt := 1; ; attempt++ {
		if askAll(ctx, dir) {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := runAgent(); err == nil || attempt == attempts {
			return err
		}
		if err := pause.For(ctx, retryPause); err != nil {
			return err
		}
	}
}

// askAll reports whether there was an agent, and each has stopped its tasks.
func askAll(ctx context.Context, dir string) bool {
	sockets, _ := os.ReadDir(dir) // it is missing if no agent has run since the boot
	var all sync.WaitGroup
	var asked, answered atomic.Int32
	for _, s := range sockets {
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: filepath.Join(dir, s.Name())})
		if err != nil { // Its agent has exited.
			continue
		}
		asked.Add(1)
		all.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			if answer, _ := io.ReadAll(io.LimitReader(conn, int64(len(stopped)))); string(answer) == stopped {
				answered.Add(1)
			}
		})
	}
	all.Wait()
	return asked.Load() > 0 && answered.Load() == asked.Load()
}
