// Package attach connects the user's input, terminal and interrupts to a container.
package attach

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"syscall"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
)

// attachment forwards local input (stdin, terminal resizes and interrupts) to a process in a
// container. `mezzo exec` and `mezzo run -i` use it. The process's output is handled separately, by
// client.Agent.Stream.
type attachment struct {
	d        cmdutil.Deps
	client   *client.Agent
	id       *v1.ContainerID
	cancel   context.CancelFunc // aborts the session; may be nil if interrupts are not forwarded
	stop     chan struct{}      // closed to stop forwarding interrupts
	cleanups []func()
}

// New returns an attachment to a container, which is not connected yet. cancel aborts the session, and may be nil.
func New(d cmdutil.Deps, to *client.Agent, id *v1.ContainerID, cancel context.CancelFunc) *attachment {
	return &attachment{d: d, client: to, id: id, cancel: cancel, stop: make(chan struct{})}
}

// End stops forwarding interrupts and resizes, and restores the terminal.
func (s *attachment) End() {
	close(s.stop)
	for _, f := range s.cleanups {
		f()
	}
}

// Begin starts forwarding both interrupts and input.
func (s *attachment) Begin(ctx context.Context, interactive bool, keyboard cmdutil.Keyboard) {
	go s.forwardInterrupts(ctx)
	s.Connect(ctx, interactive, keyboard)
}

// Connect opens the process's stdin. If keyboard is not nil, it switches the terminal to raw mode
// and forwards resizes. If interactive is true, it forwards the local stdin. If neither applies, the
// process gets EOF immediately.
func (s *attachment) Connect(ctx context.Context, interactive bool, keyboard cmdutil.Keyboard) {
	in, err := s.client.AttachInput(ctx, s.id, func(error) {})
	if err != nil {
		return // the process has ended
	}
	if keyboard != nil {
		restore, err := keyboard.Raw()
		if err == nil {
			s.cleanups = append(s.cleanups, restore)
		}
		resized, stop := keyboard.Resized()
		s.cleanups = append(s.cleanups, stop)
		go func() {
			for range resized {
				if columns, rows := keyboard.Size(); in.Resize(columns, rows) != nil {
					return
				}
			}
		}()
	}
	switch {
	case interactive && s.d.Stdin != nil:
		go s.copyStdin(in)
	case keyboard == nil:
		in.SendEOF()
	}
}

// copyStdin copies the local stdin to the process and then sends EOF. It may outlive the session,
// because a read from a terminal can't be cancelled.
func (s *attachment) copyStdin(in *client.Input) {
	buf := make([]byte, 32<<10)
	for {
		n, err := s.d.Stdin.Read(buf)
		if n > 0 {
			if _, err := in.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			in.SendEOF()
			return
		}
	}
}

// forwardInterrupts sends the first interrupt to the process, and ends the session at the second.
func (s *attachment) forwardInterrupts(ctx context.Context) {
	for n := 0; ; n++ {
		select {
		case <-s.d.Interrupts:
		case <-s.stop:
			return
		}
		if n > 0 {
			s.cancel()
			return
		}
		if err := s.client.Signal(ctx, s.id, int32(syscall.SIGINT)); err != nil {
			s.cancel()
			return
		}
	}
}

// TerminalType returns the "TERM=…" environment entry that describes the user's terminal.
func TerminalType(d cmdutil.Deps) string { return "TERM=" + cmp.Or(d.Env("TERM"), "xterm") }

// NewSessionID returns an ID for a container nested in parent.
func NewSessionID(parent *v1.ContainerID) *v1.ContainerID {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand
	return &v1.ContainerID{Value: proto.String(hex.EncodeToString(b[:])), Parent: parent}
}
