package sandbox

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
	"mezzo/internal/taskstream"
)

// maxUnreadOutput limits the output that waits for a slow writer. A shim sends about 3 MiB ahead at most.
const maxUnreadOutput = 8 << 20

// ErrStreamLost means that the agent no longer has the rest of a task's output.
var ErrStreamLost = failure.Unavailable.Errorf("the agent no longer has the task's stream: it has not heard from this client for %v, "+
	"or the task's shim or machine has failed", taskstream.Patience)

// NewStreamKey returns the secret for Stream.Key, and its digest for the task's spec.Stream.
func NewStreamKey() (key, digest string) {
	key = rand.Text()
	return key, taskstream.Digest(key)
}

// Stream carries the stdin, stdout and stderr of a task that was submitted with a spec.Stream. Unlike a Log, it loses nothing: a slow
// writer slows the task. A task has one Stream, and its Copy can be called once. Exec uses a Stream for a command in any running task.
type Stream struct {
	HTTP            *http.Client // reaches the agent, with the login
	Agent           string       // "host:port"
	Framework, Task string       // IDs
	Key             string       // from NewStreamKey

	// Stdin, unless nil, is the task's input. Only its io.EOF closes the task's stdin. A read may still be pending when Copy returns.
	Stdin          io.Reader
	Stdout, Stderr io.Writer // get the output, one write at a time

	// Connected, if not nil, is called once, before the first byte is read or written. It may call Resize.
	Connected func()
	// AfterAttempt, if not nil, gets the result of each attempt to reach the agent. It may change Agent.
	AfterAttempt func(context.Context, error)
	// Answered, if not nil, is called whenever the agent has sent something.
	Answered func()

	pipe      *taskstream.Pipe // this client's end; nil before Copy
	isCommand bool             // set by Exec
	exit      []byte           // the data of the record taskstream.Exit; valid only once Copy has succeeded
}

// Copy copies input and output until the task has ended. Call it once the task is known to have started. It returns nil only if all
// output has reached the writers. If the connection breaks, Copy connects again and continues at the same byte, until ctx ends.
// After ctx has ended, a write may still be pending.
//
// After an error, the caller should kill the task: its output then goes only to its log, and its stdin stays open.
//
// Errors: ErrStreamLost; *WriteError; those of Stdin; *client.Error if the agent refuses; the cause of ctx.
func (s *Stream) Copy(ctx context.Context) error {
	s.pipe = taskstream.NewPipe(maxUnreadOutput)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-s.pipe.Received(): // the shim can forget the stream, however slow the writers are
		case <-ctx.Done():
		}
		s.pipe.Close()
	}()
	written := make(chan error, 1)
	begin := sync.OnceFunc(func() {
		if s.Connected != nil {
			s.Connected()
		}
		go s.copyInput(cancel)
		go func() {
			written <- s.copyOutput()
			s.pipe.Close()
		}()
	})
	connected, err := s.serve(ctx, begin)
	s.pipe.Close()
	if !connected {
		return err
	}
	select {
	case outcome := <-written:
		switch {
		case outcome == nil || isWriteError(outcome):
			return outcome
		case errors.Is(outcome, taskstream.ErrPeerLeft):
			return ErrStreamLost
		}
		return cmp.Or(err, context.Cause(ctx), outcome)
	case <-ctx.Done():
		return cmp.Or(err, context.Cause(ctx))
	}
}

// serve keeps s.pipe connected until it is closed, or the agent refuses for good. It calls begin with each connection.
func (s *Stream) serve(ctx context.Context, begin func()) (connected bool, _ error) {
	dialing, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		<-s.pipe.Done()
		stop()
	}()
	var problem error // of the latest attempt
	for dialing.Err() == nil {
		conn, err := s.connect(dialing)
		switch status := client.StatusOf(err); {
		case err == nil:
			connected = true
			s.report(dialing, nil)
			begin()
			if problem = s.pipe.Serve(conn); problem == nil {
				return true, nil
			}
			s.HTTP.CloseIdleConnections() // they may be as dead as this one
			problem = fmt.Errorf("the connection to the agent at %s broke: %w", s.Agent, problem)
		case dialing.Err() != nil:
			continue
		case status == http.StatusConflict:
			return connected, ErrStreamLost
		case !connected && !client.IsTransient(err) && status != http.StatusTooManyRequests:
			return false, err
		default: // An agent that restarts may answer anything for a moment.
			problem = err
		}
		s.report(dialing, problem)
		_ = pause.For(dialing, FollowInterval) // the loop ends then
	}
	if cause := context.Cause(ctx); cause != nil && problem != nil {
		return connected, fmt.Errorf("%w: %w", cause, problem)
	}
	return connected, context.Cause(ctx)
}

func (s *Stream) report(ctx context.Context, err error) {
	if s.AfterAttempt != nil {
		s.AfterAttempt(ctx, err)
	}
}

// connect opens a connection to the stream. While the agent is silent, AfterAttempt may find its new address.
func (s *Stream) connect(ctx context.Context) (conn io.ReadWriteCloser, err error) {
	addr := s.Agent
	if addr == "" {
		return nil, failure.Unavailable.Errorf("the master does not know the address of the agent")
	}
	attempt, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		conn, err = s.dial(attempt, addr)
	}()
	for wait := secondTryAfter; ; wait = time.Second {
		select {
		case <-done:
			return conn, err
		case <-time.After(wait):
		}
		s.report(ctx, liveness.ErrSilent)
		if s.Agent != addr {
			abort(liveness.ErrSilent)
		}
	}
}

// dial makes one request for the stream.
func (s *Stream) dial(ctx context.Context, addr string) (io.ReadWriteCloser, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, liveness.CallTimeout, errSilent)
	defer cancel()
	target := "ws://" + addr + web.StreamPath + "?" + url.Values{"framework": {s.Framework}, "task": {s.Task}}.Encode()
	if s.isCommand {
		target = "ws://" + addr + web.ExecPath
	}
	conn, resp, err := dialSocket(ctx, *s.HTTP, target, http.Header{web.StreamKeyHeader: {s.Key}}, s.Answered)
	switch {
	case err == nil:
		return conn, nil
	case resp != nil && resp.StatusCode >= http.StatusMultipleChoices:
		return nil, httpcall.Refused(resp)
	}
	s.HTTP.CloseIdleConnections() // they may be as dead as this one
	if wrapper, ok := errors.AsType[*url.Error](err); ok {
		err = wrapper.Err
	}
	return nil, cmp.Or(context.Cause(ctx), err)
}

// copyOutput writes the task's output, and returns nil after its last byte.
func (s *Stream) copyOutput() error {
	writers := map[taskstream.Kind]io.Writer{taskstream.Stdout: s.Stdout, taskstream.Stderr: s.Stderr}
	return taskstream.ReadRecords(s.pipe, func(kind taskstream.Kind, data []byte) error {
		if kind == taskstream.Exit {
			s.exit = bytes.Clone(data)
		}
		if w := writers[kind]; w != nil {
			if _, err := w.Write(data); err != nil {
				return &WriteError{err}
			}
		}
		return nil
	})
}

// copyInput sends s.Stdin to the task. If it can't be read, copyInput calls fail, and leaves the task's stdin open.
func (s *Stream) copyInput(fail func(error)) {
	if s.Stdin == nil {
		s.pipe.CloseWrite()
		return
	}
	for buffer := make([]byte, taskstream.MaxRecordBytes); ; {
		n, err := s.Stdin.Read(buffer)
		if _, closed := s.pipe.Write(taskstream.Record(taskstream.Stdin, buffer[:n])); closed != nil {
			return
		}
		if err == io.EOF {
			s.pipe.CloseWrite()
			return
		}
		if err != nil {
			fail(fmt.Errorf("read input: %w", err))
			return
		}
	}
}

// Resize sets the size of the task's terminal. It has no effect once the input has ended.
func (s *Stream) Resize(columns, rows int) {
	size := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, uint16(columns)), uint16(rows))
	_, _ = s.pipe.Write(taskstream.Record(taskstream.Resize, size)) // Copy reports a stream that has failed
}
