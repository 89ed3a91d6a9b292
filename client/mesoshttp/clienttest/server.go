// Package clienttest provides a scripted fake master or agent for testing API clients, such as the
// scheduler and executor libraries.
package clienttest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/recordio"
	"mezzo/internal/testenv"
)

// Call is the constraint for an API's call message, such as *scheduler.Call. T is the enum of its
// call types.
type Call[T comparable] interface {
	proto.Message
	GetType() T
}

// Server is a fake master or agent on a real socket. Its script is a list of handlers: the nth
// handler serves the nth SUBSCRIBE call, and the last handler also serves any later ones. All other
// calls are accepted and queued for Next.
type Server[C Call[T], T comparable] struct {
	// Check, if not nil, validates each request. An error fails the test, but the request is still
	// served.
	Check func(r *http.Request, call C) error
	// StreamIDs makes the server give each stream an ID, and refuse calls without it.
	StreamIDs bool

	t       testing.TB            // the test that owns the server
	http    *httptest.Server      // serves the socket
	path    string                // URL path of all calls
	newCall func() C              // returns an empty call
	script  []func(*Stream[C, T]) // serves the subscriptions, in order
	calls   chan C                // accepted calls that Next has not returned yet

	mu         sync.Mutex                        // protects the fields below
	subscribes []C                               // all SUBSCRIBE calls so far
	streamID   string                            // ID of the last subscription, if StreamIDs is set
	refuse     func(C) (status int, text string) // nil: all calls are accepted
}

// Stream is the server's end of a subscription.
type Stream[C Call[T], T comparable] struct {
	Server *Server[C, T]
	Call   C // the SUBSCRIBE
	W      http.ResponseWriter

	ctx   context.Context // canceled when the client disconnects
	codec codec.Codec
}

// New starts a server, which is stopped at test cleanup. Set its fields before a client connects.
// newCall returns an empty call.
func New[C Call[T], T comparable](t testing.TB, path string, newCall func() C, script ...func(*Stream[C, T])) *Server[C, T] {
	s := &Server[C, T]{t: t, path: path, newCall: newCall, script: script, calls: make(chan C, 100)}
	s.http = testenv.NewServer(t, http.HandlerFunc(s.serve))
	t.Cleanup(s.Die)
	return s
}

// Addr returns the server's address, host:port.
func (s *Server[C, T]) Addr() string { return s.http.Listener.Addr().String() }

// Die closes all connections. From then on the server refuses new ones.
func (s *Server[C, T]) Die() {
	s.http.CloseClientConnections()
	s.http.Close()
}

// Refuse installs f as a filter for all calls except SUBSCRIBE. If f returns a non-zero status, the
// server rejects the call with that status and text. A nil f removes the filter.
func (s *Server[C, T]) Refuse(f func(C) (status int, text string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = f
}

// Subscribed returns all SUBSCRIBE calls so far.
func (s *Server[C, T]) Subscribed() []C {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.subscribes
}

// Pending returns the number of accepted calls that Next has not returned yet.
func (s *Server[C, T]) Pending() int { return len(s.calls) }

// Next waits for the next accepted call and marks the test as failed if its type is not want. It
// does not call Fatal, because scripts run outside the test's goroutine.
func (s *Server[C, T]) Next(want T) C {
	s.t.Helper()
	select {
	case c := <-s.calls:
		if c.GetType() != want {
			s.t.Errorf("call %v, want %v", c, want)
		}
		return c
	case <-time.After(testenv.Timeout):
		s.t.Errorf("timed out waiting for a %v call", want)
		return s.newCall()
	}
}

func (s *Server[C, T]) serve(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet { // the client probes whether this is the leader
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	cd, ok := codec.ForContentType(r.Header.Get("Content-Type"))
	body, err := io.ReadAll(r.Body)
	call := s.newCall()
	if !ok || err != nil || cd.Unmarshal(body, call) != nil || r.Method != http.MethodPost || r.URL.Path != s.path {
		s.t.Errorf("bad request %s %s %v %q: %v", r.Method, r.URL, r.Header, body, err)
		http.Error(w, "bad request", http.StatusBadRequest)
		return
	}
	if s.Check != nil {
		if err := s.Check(r, call); err != nil {
			s.t.Errorf("call %v: %v", call, err)
		}
	}
	if fmt.Sprint(call.GetType()) == "SUBSCRIBE" {
		s.subscribe(&Stream[C, T]{Server: s, Call: call, W: w, ctx: r.Context(), codec: cd})
		return
	}
	s.mu.Lock()
	id, refuse := s.streamID, s.refuse
	s.mu.Unlock()
	if got := r.Header.Get("Mesos-Stream-Id"); got != id {
		http.Error(w, "stream id is "+got+", not "+id, http.StatusBadRequest)
		return
	}
	if refuse != nil {
		if status, text := refuse(call); status != 0 {
			http.Error(w, text, status)
			return
		}
	}
	s.calls <- call // enqueue before responding, so that calls stay in order
	w.WriteHeader(http.StatusAccepted)
}

func (s *Server[C, T]) subscribe(stream *Stream[C, T]) {
	s.mu.Lock()
	s.subscribes = append(s.subscribes, stream.Call)
	n := len(s.subscribes)
	if s.StreamIDs {
		s.streamID = "stream-" + strconv.Itoa(n)
		stream.W.Header().Set("Mesos-Stream-Id", s.streamID)
	}
	s.mu.Unlock()
	stream.W.Header().Set("Content-Type", stream.codec.ContentType())
	s.script[min(n, len(s.script))-1](stream)
}

// Send sends each event as one RecordIO record in its own HTTP chunk. If the stream is encoded as
// protobuf, the events may lack required fields.
func (s *Stream[C, T]) Send(events ...proto.Message) {
	w := recordio.NewWriter(s.W)
	for _, ev := range events {
		b, err := proto.MarshalOptions{AllowPartial: true}.Marshal(ev)
		if s.codec != codec.Protobuf {
			b, err = s.codec.Marshal(ev)
		}
		if err != nil {
			s.Server.t.Errorf("marshal %v: %v", ev, err)
			return
		}
		if err := w.Write(b); err != nil {
			return // the client has disconnected
		}
		s.W.(http.Flusher).Flush()
	}
}

// Raw sends text without RecordIO framing, so that a test can send a malformed stream.
func (s *Stream[C, T]) Raw(text string) {
	_, _ = io.WriteString(s.W, text)
	s.W.(http.Flusher).Flush()
}

// Hold blocks until the client disconnects, which keeps the stream open.
func (s *Stream[C, T]) Hold() { <-s.ctx.Done() }

// Start calls run in the background. The returned function waits for its result.
func Start(t testing.TB, run func(context.Context) error) (wait func() error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- run(t.Context()) }()
	return func() error {
		t.Helper()
		select {
		case err := <-done:
			return err
		case <-time.After(testenv.Timeout):
			t.Fatal("timed out waiting for Run to return")
			return nil
		}
	}
}
