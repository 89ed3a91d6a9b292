package session

import (
	"context"
	"fmt"
	"io"
	"sync"
	"syscall"

	"mezzo/api/ids"
	"mezzo/containerizer"
	"mezzo/internal/errs"
)

// Stream is one of a process's outputs.
type Stream int

// Outputs of a process. With a terminal there is only Stdout.
const (
	Stdout Stream = iota
	Stderr
)

// Chunk is a piece of output.
type Chunk struct {
	Stream Stream
	Data   []byte
}

// Runner starts an extra process in a container, as containerizer.Exec does.
type Runner func(ctx context.Context, id ids.ContainerID, s containerizer.ExecSpec, io containerizer.Streams) (containerizer.Process, error)

// maxEnded is how many sessions are remembered after their end.
const maxEnded = 256

// Sessions are the sessions of one agent. New makes them.
type Sessions struct {
	run Runner

	mu    sync.Mutex          // guards what follows, and Session.proc
	byID  map[string]*Session // sessions that run, or ended not long ago
	ended []string            // IDs in the order of their ends, at most maxEnded
}

// New returns an empty set of sessions, which start their processes with run.
func New(run Runner) *Sessions { return &Sessions{run: run, byID: make(map[string]*Session)} }

// Session is one process, with its input and the readers of its output.
type Session struct {
	ID     string
	Parent ids.ContainerID // the container it runs in

	proc  containerizer.Process
	stdin *io.PipeWriter
	first *Reader       // the reader of the caller that launched it
	done  chan struct{} // closed once code and unknown are set

	mu      sync.Mutex
	readers map[*Reader]struct{} // nil once the process has ended
	code    int                  // exit code
	unknown bool                 // the exit code was lost
}

// Reader gets the output of a session.
type Reader struct {
	s    *Session
	c    chan Chunk    // closed after the last chunk
	gone chan struct{} // closed by Leave
	once sync.Once
}

// Launch starts a session, and returns it with its first reader. Close must follow.
//
// Errors: errs.Exists if a session has this ID; and those of the Runner.
func (all *Sessions) Launch(
	ctx context.Context, id string, parent ids.ContainerID, spec containerizer.ExecSpec,
) (*Session, *Reader, error) {
	in, stdin := io.Pipe()
	s := &Session{ID: id, Parent: parent, stdin: stdin, done: make(chan struct{}), readers: make(map[*Reader]struct{})}
	s.first = s.Read()
	if err := all.add(s); err != nil {
		return nil, nil, err
	}
	proc, err := all.run(ctx, parent, spec, containerizer.Streams{Stdin: in, Stdout: writer{s, Stdout}, Stderr: writer{s, Stderr}})
	if err != nil {
		all.drop(id)
		return nil, nil, err
	}
	all.mu.Lock()
	s.proc = proc
	all.mu.Unlock()
	go func() {
		code, unknown, err := proc.Wait(context.WithoutCancel(ctx))
		_ = in.CloseWithError(io.ErrClosedPipe) // never fails (package io)
		s.end(code, unknown || err != nil)
		all.retire(id)
	}()
	return s, s.first, nil
}

func (all *Sessions) add(s *Session) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byID[s.ID] != nil {
		return fmt.Errorf("container %q: %w", s.ID, errs.Exists)
	}
	all.byID[s.ID] = s
	return nil
}

func (all *Sessions) drop(id string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.byID, id)
}

// retire notes that a session has ended, and forgets the oldest one if there are too many.
func (all *Sessions) retire(id string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.ended = append(all.ended, id); len(all.ended) > maxEnded {
		delete(all.byID, all.ended[0])
		all.ended = all.ended[1:]
	}
}

// Find returns a session that runs, or ended not long ago.
//
// Errors: errs.NotFound.
func (all *Sessions) Find(id string) (*Session, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byID[id]
	if s == nil || s.proc == nil {
		return nil, fmt.Errorf("container %q: %w", id, errs.NotFound)
	}
	return s, nil
}

// Close ends all sessions.
func (all *Sessions) Close(ctx context.Context) {
	all.mu.Lock()
	var open []*Session
	for _, s := range all.byID {
		if s.proc != nil {
			open = append(open, s)
		}
	}
	all.mu.Unlock()
	for _, s := range open {
		_ = s.Close(ctx) // a process that is left ends with its container
	}
}

// Remove forgets a session that has ended.
//
// Errors: errs.NotFound, errs.Conflict if it runs.
func (all *Sessions) Remove(id string) error {
	s, err := all.Find(id)
	if err != nil {
		return err
	}
	select {
	case <-s.done:
		all.drop(id)
		return nil
	default:
		return fmt.Errorf("container %q runs: %w", id, errs.Conflict)
	}
}

// writer passes an output of the process on to all readers.
type writer struct {
	s  *Session
	of Stream
}

func (w writer) Write(p []byte) (int, error) {
	chunk := Chunk{w.of, append([]byte(nil), p...)}
	w.s.mu.Lock()
	readers := make([]*Reader, 0, len(w.s.readers))
	for r := range w.s.readers {
		readers = append(readers, r)
	}
	w.s.mu.Unlock()
	for _, r := range readers {
		select {
		case r.c <- chunk:
		case <-r.gone:
		}
	}
	return len(p), nil
}

// Read returns a reader of the output from now on. Leave must follow.
func (s *Session) Read() *Reader {
	r := &Reader{s: s, c: make(chan Chunk), gone: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers == nil {
		close(r.c)
	} else {
		s.readers[r] = struct{}{}
	}
	return r
}

// Next returns the channel of chunks, which is closed after the last one.
func (r *Reader) Next() <-chan Chunk { return r.c }

// Leave ends the reading. It may be called more than once.
func (r *Reader) Leave() {
	r.once.Do(func() {
		close(r.gone)
		r.s.mu.Lock()
		defer r.s.mu.Unlock()
		delete(r.s.readers, r)
	})
}

// end tells readers and waiting callers that the process has ended.
func (s *Session) end(code int, unknown bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.code, s.unknown = code, unknown
	for r := range s.readers {
		close(r.c)
	}
	s.readers = nil
	close(s.done)
}

// Input writes to the process's standard input. Empty data closes it.
//
// Errors: errs.Conflict if the process has ended or its input is closed.
func (s *Session) Input(data []byte) error {
	if len(data) == 0 {
		return s.stdin.Close()
	}
	if _, err := s.stdin.Write(data); err != nil {
		return fmt.Errorf("container %q takes no input any more: %w", s.ID, errs.Conflict)
	}
	return nil
}

// Resize changes the size of the session's terminal.
func (s *Session) Resize(ctx context.Context, w containerizer.Window) error {
	return s.proc.Resize(ctx, w)
}

// Signal sends a signal to the process.
func (s *Session) Signal(ctx context.Context, sig syscall.Signal) error {
	return s.proc.Signal(ctx, sig)
}

// Done is closed at the end of the process.
func (s *Session) Done() <-chan struct{} { return s.done }

// Wait returns how the process ended, once it has.
func (s *Session) Wait(ctx context.Context) (code int, unknown bool, err error) {
	select {
	case <-s.done:
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.code, s.unknown, nil
	case <-ctx.Done():
		return 0, false, ctx.Err()
	}
}

// Close ends the process if it runs, and frees its resources.
func (s *Session) Close(ctx context.Context) error {
	s.first.Leave()
	_ = s.stdin.Close() // never fails (package io)
	return s.proc.Close(ctx)
}
