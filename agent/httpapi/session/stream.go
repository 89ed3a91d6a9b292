package session

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/containerizer"
	"mezzo/internal/liveness"
	"mezzo/internal/taskstream"
)

// streamLimit bounds the buffers of streams. Each keeps a window of 1 MiB in both directions, also after its process has ended.
var streamLimit = ledger.Limit{
	What: "commands of mezzo exec, cp and port-forward on this agent", Each: 64, Total: 256, OpenToAnonymous: true, Fix: "end some",
}

// streamName is what a client must have to connect to a stream.
type streamName struct {
	account string
	digest  string // of the client's secret key
}

// stream is the agent's end of the stream that connects a session to its client.
type stream struct {
	pipe  *taskstream.Pipe
	conns chan net.Conn // the client's new connections
}

// LaunchStream calls launch, which must call Launch, and connects that session to a stream that Dial finds by its account and key.
// Without input, the stdin of the session is empty.
//
// The caller must call the result, which returns once the client has left, has stayed away for too long, or ctx has ended. The caller
// must then close the session, which kills a process that still runs.
//
// Errors: errs.Exists if the key is in use; errs.Exhausted if the account has too many streams; those of launch.
func (ss *Sessions) LaunchStream(
	account, key string, input bool, launch func() (*Session, error),
) (serve func(ctx context.Context), _ error) {
	name := streamName{account, taskstream.Digest(key)}
	st := &stream{pipe: taskstream.NewPipe(taskstream.MaxUnreadInput), conns: make(chan net.Conn)}
	remove, err := ss.addStream(name, st)
	if err != nil {
		return nil, err
	}
	s, err := launch()
	if err != nil {
		remove()
		return nil, err
	}
	return func(ctx context.Context) {
		defer remove()
		go st.copyInput(ctx, s, input)
		go st.copyOutput(ctx, s)
		st.supervise(ctx)
	}, nil
}

// addStream lets Dial find a stream until remove, which also closes the stream.
func (ss *Sessions) addStream(name streamName, st *stream) (remove func(), _ error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.streams[name] != nil {
		return nil, fmt.Errorf("another command has this key; choose a random key for each: %w", errs.Exists)
	}
	done, err := ss.streaming.Open(name.account)
	if err != nil {
		return nil, err
	}
	ss.streams[name] = st
	return func() {
		st.pipe.Close()
		done()
		ss.mu.Lock()
		defer ss.mu.Unlock()
		delete(ss.streams, name)
	}, nil
}

// Dial connects to the stream that an account has launched with a key. The new connection replaces an earlier one.
//
// Errors: errs.Conflict if there is no such stream, or no longer.
func (ss *Sessions) Dial(account, key string) (net.Conn, error) {
	ss.mu.Lock()
	st := ss.streams[streamName{account, taskstream.Digest(key)}]
	ss.mu.Unlock()
	if st != nil {
		client, agent := net.Pipe()
		select {
		case st.conns <- agent:
			return client, nil
		case <-st.pipe.Done():
		}
	}
	return nil, fmt.Errorf("you have no command with this key, or no longer: %w", errs.Conflict)
}

// supervise serves the client's connections. It returns when the pipe is closed, the client has stayed away for too long, or ctx has ended.
func (st *stream) supervise(ctx context.Context) {
	away := time.After(liveness.CallTimeout) // nil while the client is connected
	var ended chan error                     // gets the result of the newest connection
	for {
		select {
		case conn := <-st.conns:
			result := make(chan error, 1)
			go func() { result <- st.pipe.Serve(conn) }()
			away, ended = nil, result
		case err := <-ended:
			away = time.After(taskstream.PatienceAfter(err))
		case <-away:
			return
		case <-st.pipe.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// copyInput passes the client's input and window sizes to the process. Only the client's own end of input closes stdin.
func (st *stream) copyInput(ctx context.Context, s *Session, input bool) {
	if !input {
		_ = s.Input(nil) // closing never fails
	}
	err := taskstream.ReadRecords(st.pipe, func(kind taskstream.Kind, data []byte) error {
		switch {
		case kind == taskstream.Stdin && input && len(data) > 0:
			return s.Input(data) // If the process has ended, the rest stays with the client.
		case kind == taskstream.Resize && len(data) == 4:
			size := containerizer.Window{Columns: binary.BigEndian.Uint16(data), Rows: binary.BigEndian.Uint16(data[2:])}
			_ = s.Resize(ctx, size) // the process may have ended
		}
		return nil
	})
	switch {
	case err == nil:
		_ = s.Input(nil)
	case errors.Is(err, io.ErrUnexpectedEOF): // The input has ended within a record, so the rest can never come.
		st.pipe.Close()
	}
}

// copyOutput sends the output of the process, then its exit code, and then the end of the stream.
func (st *stream) copyOutput(ctx context.Context, s *Session) {
	kinds := [...]taskstream.Kind{Stdout: taskstream.Stdout, Stderr: taskstream.Stderr}
	for open := true; open; {
		var chunk Chunk
		select {
		case chunk, open = <-s.first.Next():
			_, _ = st.pipe.Write(taskstream.Record(kinds[chunk.Stream], chunk.Data)) // it fails only if the pipe is closed
		case <-s.first.closed: // The session was closed, as when the agent stops, so output may be missing.
			st.pipe.Close()
			return
		}
	}
	if code, unknown, err := s.Wait(ctx); err == nil && !unknown {
		_, _ = st.pipe.Write(taskstream.Record(taskstream.Exit, []byte{byte(code)}))
	}
	st.pipe.CloseWrite()
}
