package shim

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/containerd/api/types/task"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	"mezzo/internal/pause"
)

// process is a container's first process, or an extra one.
type process struct {
	// spec and the paths of the named pipes come from containerd, and never change. The first process has no spec.
	spec                  []byte
	stdin, stdout, stderr string
	hasTerminal           bool

	// busy is held while the runtime starts or deletes the process. State, Wait and Kill don't need it.
	busy    sync.Mutex
	spawned chan struct{} // closed when child is set, or will never be
	// spawning ends when abort is called. That stops the runtime if it is still creating the process.
	spawning context.Context
	abort    context.CancelFunc

	mu       sync.Mutex // guards the fields below
	child    *child     // nil until the runtime has created the process
	started  bool       // its command has begun
	terminal *os.File   // the master, or nil
	// input is a write end of stdin. It hides from the process that the agent's end is not open yet, or has closed with the agent.
	input *os.File
	files []*os.File // all that close must close
}

func newProcess(spec []byte, stdin, stdout, stderr string, hasTerminal bool) *process {
	p := &process{spec: spec, stdin: stdin, stdout: stdout, hasTerminal: hasTerminal, spawned: make(chan struct{})}
	if !hasTerminal { // a terminal has only one output stream
		p.stderr = stderr
	}
	p.spawning, p.abort = context.WithCancel(context.Background())
	return p
}

// state returns the process, which is nil if it does not exist yet, and its status.
func (p *process) state() (*child, task.Status) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.child != nil && p.child.hasExited():
		return p.child, task.Status_STOPPED
	case p.started:
		return p.child, task.Status_RUNNING
	}
	return p.child, task.Status_CREATED
}

// describe returns the fields of containerd's state that belong to the process.
func (p *process) describe() *taskapi.StateResponse {
	c, status := p.state()
	s := &taskapi.StateResponse{Status: status, Stdin: p.stdin, Stdout: p.stdout, Stderr: p.stderr, Terminal: p.hasTerminal}
	if c != nil {
		s.Pid = uint32(c.pid)
	}
	if status == task.Status_STOPPED {
		s.ExitStatus, s.ExitedAt = c.code, timestamppb.New(c.at)
	}
	return s
}

// locked calls f while it holds p.mu.
func (p *process) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// keep makes close close f.
func (p *process) keep(f *os.File) { p.locked(func() { p.files = append(p.files, f) }) }

// close closes the shim's files for the process, which ends all copying.
func (p *process) close() {
	p.locked(func() {
		for _, f := range p.files {
			f.Close() // some are closed already
		}
		p.files = nil
	})
}

// openInput opens the named pipe for stdin. It returns nil if there is none.
func (p *process) openInput() (*os.File, error) {
	if p.stdin == "" {
		return nil, nil
	}
	in, err := os.OpenFile(p.stdin, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	p.keep(in)
	input, err := os.OpenFile(p.stdin, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	p.keep(input)
	p.locked(func() { p.input = input })
	return in, nil
}

// closeInput lets the process see the end of its input, once the agent has closed its end too.
func (p *process) closeInput() {
	p.locked(func() { p.input.Close() }) // it may be nil or closed
}

// Waiting for the agent to open its end of a named pipe.
const (
	readerPoll    = time.Millisecond
	readerTimeout = time.Minute
)

// openOutput opens a named pipe for writing, once it has a reader. It returns nil if path is empty.
func (p *process) openOutput(path string) (*os.File, error) {
	if path == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(p.spawning, readerTimeout)
	defer cancel()
	for {
		out, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0) // a blocking call would hold a thread forever if the agent died
		if err == nil {
			p.keep(out)
		}
		if !errors.Is(err, syscall.ENXIO) || pause.For(ctx, readerPoll) != nil {
			return out, err
		}
	}
}

// attachTerminal copies in, which may be nil, to the master of the process's terminal.
func (p *process) attachTerminal(master, in *os.File) {
	p.keep(master)
	p.locked(func() { p.terminal = master })
	if in != nil {
		go copySmall(master, in)
	}
}

// copySmall copies until the end or an error, with a buffer that fits a terminal.
func copySmall(to io.Writer, from io.Reader) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 4<<10)) // either side may go away
}

// resize sets the size of the process's terminal, if it has one.
func (p *process) resize(rows, columns uint32) error {
	var master *os.File
	if p.locked(func() { master = p.terminal }); master == nil {
		return nil
	}
	return control(master, func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: uint16(rows), Col: uint16(columns)})
	})
}
