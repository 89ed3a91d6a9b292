package session

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"syscall"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/failure"
	"mezzo/containerizer"
	"mezzo/internal/lanes"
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

// maxEnded is the number of ended sessions that are kept so that callers can still get their exit
// codes. Above it, the account with the most loses its oldest.
const maxEnded = 256

// runningLimit bounds the buffers of sessions. One on a WebSocket takes up to 400 KiB for its input and output.
var runningLimit = ledger.Limit{
	What: "commands and terminals that run in containers on this agent", Each: 256, Total: 1024, OpenToAnonymous: true, Fix: "end some",
}

// maxStarting is how many sessions of one account may start at a time. Each start reads the container's spec and accounts.
const maxStarting = 16

// Sessions tracks the extra processes that callers of the agent's HTTP API run in containers. It is
// safe for concurrent use. Create it with New.
type Sessions struct {
	run       Runner
	running   *ledger.Shared // counts a session until its process has ended
	streaming *ledger.Shared // counts a stream until its client has left
	starting  *lanes.Lanes   // by account

	mu       sync.Mutex             // guards the fields below and Session.proc
	byID     map[string]*Session    // starting, running and recently ended sessions
	streams  map[streamName]*stream // those of LaunchStream
	detached map[string]int         // the running sessions without a caller, by account
	ended    []*Session             // oldest first; at most maxEnded
}

// New returns an empty set of sessions, which start their processes with run.
func New(run Runner) *Sessions {
	return &Sessions{
		run: run, running: ledger.NewShared(runningLimit), streaming: ledger.NewShared(streamLimit), starting: lanes.New(maxStarting),
		byID: make(map[string]*Session), streams: make(map[streamName]*stream), detached: make(map[string]int),
	}
}

// Session is one process, with its input and the readers of its output.
type Session struct {
	ID     string          // a nested container's ID to the API, which is why errors say "container"
	Parent ids.ContainerID // the container it runs in

	account string // of the caller that launched it

	proc  containerizer.Process // nil while Launch is starting the process
	stdin *io.PipeWriter
	first *Reader       // the reader of the caller that launched it
	done  chan struct{} // closed once code and unknown are set

	writes sync.WaitGroup // the writes of output in progress; none begins once readers is nil

	mu      sync.Mutex           // guards the fields below
	readers map[*Reader]struct{} // nil once the process has ended
	code    int                  // exit code
	unknown bool                 // the exit code was lost
}

// Reader is a subscription to the output of a session.
type Reader struct {
	s      *Session
	chunks chan Chunk    // closed after the last chunk
	closed chan struct{} // closed by Close
	once   sync.Once
}

// Launch starts a process in the parent container. It returns the session and a reader that receives
// the output from the very beginning. The caller must close the session.
//
// Errors: errs.Exists if the ID is in use; errs.Exhausted if the account has too many sessions; any error from the Runner.
func (ss *Sessions) Launch(
	ctx context.Context, account, id string, parent ids.ContainerID, spec containerizer.ExecSpec,
) (*Session, *Reader, error) {
	stdinReader, stdin := io.Pipe()
	s := &Session{ID: id, Parent: parent, stdin: stdin, done: make(chan struct{}), readers: make(map[*Reader]struct{})}
	s.account = account
	s.first = s.Subscribe()
	if err := ss.add(s); err != nil {
		return nil, nil, err
	}
	proc, err := ss.start(ctx, account, parent, spec,
		containerizer.Streams{Stdin: stdinReader, Stdout: outputWriter{s, Stdout}, Stderr: outputWriter{s, Stderr}})
	if err != nil {
		ss.drop(s)
		return nil, nil, err
	}
	ss.mu.Lock()
	s.proc = proc
	ss.mu.Unlock()
	go func() {
		code, unknown, err := proc.Wait(context.WithoutCancel(ctx))
		ss.running.Add(account, -1)
		_ = stdinReader.CloseWithError(io.ErrClosedPipe) // makes Input fail; always returns nil
		// The order matters. Once s.end has run, a caller may Remove the session and launch another
		// with the same ID, which a late markEnded would list as ended.
		ss.markEnded(s)
		s.end(code, unknown || err != nil)
	}()
	return s, s.first, nil
}

// start starts a process in its account's turn. If it succeeds, it has taken 1 from ss.running.
func (ss *Sessions) start(
	ctx context.Context, account string, parent ids.ContainerID, spec containerizer.ExecSpec, streams containerizer.Streams,
) (proc containerizer.Process, err error) {
	if err := ss.running.Take(account, 1); err != nil {
		return nil, err
	}
	leave, err := ss.starting.Enter(ctx, account)
	if err == nil {
		proc, err = ss.run(ctx, parent, spec, streams)
		leave()
	}
	if err != nil {
		ss.running.Add(account, -1)
	}
	return proc, err
}

// maxDetached limits the detached sessions of one account, which no limit on its connections counts.
const maxDetached = 64

// Detach lets a session that Launch has just returned run without input and without a reader, and closes it when it has ended.
//
// Errors: errs.Conflict if its account has too many such sessions. The caller must then close it.
func (ss *Sessions) Detach(ctx context.Context, s *Session) error {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.detached[s.account] >= maxDetached {
		return failure.Exhausted.Errorf("you have %d detached commands on this agent; wait until one has ended: %w", maxDetached, errs.Conflict)
	}
	ss.detached[s.account]++
	s.first.Close()
	_ = s.stdin.Close() // always returns nil
	go func() {
		<-s.done
		_ = s.Close(context.WithoutCancel(ctx)) // if this fails, its remains go with its container
		ss.mu.Lock()
		defer ss.mu.Unlock()
		if ss.detached[s.account]--; ss.detached[s.account] == 0 {
			delete(ss.detached, s.account)
		}
	}()
	return nil
}

func (ss *Sessions) add(s *Session) error {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.byID[s.ID] != nil {
		return fmt.Errorf("container %q: %w", s.ID, errs.Exists)
	}
	ss.byID[s.ID] = s
	return nil
}

// drop forgets s, unless a newer session already has its ID.
func (ss *Sessions) drop(s *Session) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.byID[s.ID] == s {
		delete(ss.byID, s.ID)
		ss.ended = slices.DeleteFunc(ss.ended, func(other *Session) bool { return other == s })
	}
}

// markEnded records that a session has ended, and forgets another if there are more than maxEnded.
func (ss *Sessions) markEnded(s *Session) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.ended = append(ss.ended, s)
	if len(ss.ended) <= maxEnded {
		return
	}
	counts, most := map[string]int{}, 0
	for _, other := range ss.ended {
		counts[other.account]++
		most = max(most, counts[other.account])
	}
	i := slices.IndexFunc(ss.ended, func(other *Session) bool { return counts[other.account] == most })
	delete(ss.byID, ss.ended[i].ID)
	ss.ended = slices.Delete(ss.ended, i, i+1)
}

// Find returns a running or recently ended session.
//
// Errors: errs.NotFound.
func (ss *Sessions) Find(id string) (*Session, error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s := ss.byID[id]
	if s == nil || s.proc == nil {
		return nil, fmt.Errorf("container %q: %w", id, errs.NotFound)
	}
	return s, nil
}

// Close closes all sessions, killing the processes that are still running.
func (ss *Sessions) Close(ctx context.Context) {
	ss.mu.Lock()
	var open []*Session
	for _, s := range ss.byID {
		if s.proc != nil {
			open = append(open, s)
		}
	}
	ss.mu.Unlock()
	for _, s := range open {
		_ = s.Close(ctx) // if this fails, the process still dies with its container
	}
}

// Remove forgets a session that has ended.
//
// Errors: errs.NotFound, errs.Conflict if the process is still running.
func (ss *Sessions) Remove(id string) error {
	s, err := ss.Find(id)
	if err != nil {
		return err
	}
	select {
	case <-s.done:
		ss.drop(s)
		return nil
	default:
		return fmt.Errorf("container %q is still running: %w", id, errs.Conflict)
	}
}

// outputWriter broadcasts one output stream of the process to all readers. Write blocks until every
// reader has received the chunk or been closed. Without readers, the output is discarded.
type outputWriter struct {
	s      *Session
	stream Stream
}

func (w outputWriter) Write(p []byte) (int, error) {
	chunk := Chunk{Stream: w.stream, Data: append([]byte(nil), p...)}
	w.s.mu.Lock()
	readers := slices.Collect(maps.Keys(w.s.readers))
	if len(readers) > 0 {
		w.s.writes.Add(1)
		defer w.s.writes.Done()
	}
	w.s.mu.Unlock()
	for _, r := range readers {
		select {
		case r.chunks <- chunk:
		case <-r.closed:
		}
	}
	return len(p), nil
}

// Subscribe returns a reader that receives all future output. The caller must close the reader when
// it stops reading, or the process's output blocks.
func (s *Session) Subscribe() *Reader {
	r := &Reader{s: s, chunks: make(chan Chunk), closed: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers == nil { // the process has already exited
		close(r.chunks)
	} else {
		s.readers[r] = struct{}{}
	}
	return r
}

// Next returns the channel of chunks, which is closed after the last one.
func (r *Reader) Next() <-chan Chunk { return r.chunks }

// Close unsubscribes the reader, without closing its channel. It is idempotent.
func (r *Reader) Close() {
	r.once.Do(func() {
		close(r.closed)
		r.s.mu.Lock()
		defer r.s.mu.Unlock()
		delete(r.s.readers, r)
	})
}

// end records the exit code, wakes callers of Wait and closes the readers' channels. A write can outlast Process.Wait, and
// would panic on a closed channel, so end first waits for the writes in progress.
func (s *Session) end(code int, unknown bool) {
	s.mu.Lock()
	s.code, s.unknown = code, unknown
	readers := s.readers
	s.readers = nil
	close(s.done)
	s.mu.Unlock()
	s.writes.Wait()
	for r := range readers {
		close(r.chunks)
	}
}

// Input writes to the process's standard input. Empty data closes it.
//
// Errors: errs.Conflict if the process has ended or its input is closed.
func (s *Session) Input(data []byte) error {
	if len(data) == 0 {
		return s.stdin.Close()
	}
	if _, err := s.stdin.Write(data); err != nil {
		return fmt.Errorf("container %q no longer accepts input: %w", s.ID, errs.Conflict)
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

// Done returns a channel that is closed when the process has exited.
func (s *Session) Done() <-chan struct{} { return s.done }

// Wait blocks until the process exits or ctx is done. It returns the exit code, or sets unknown if
// the code was lost.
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

// Close kills the process if it is still running, and frees its resources.
func (s *Session) Close(ctx context.Context) error {
	s.first.Close()                                // so that unread output does not block the process
	defer s.stdin.CloseWithError(io.ErrClosedPipe) // not io.EOF, which would pass a part of the input off as the whole
	return s.proc.Close(ctx)
}
