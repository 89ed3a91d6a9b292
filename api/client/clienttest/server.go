// Package clienttest has a server for the tests of clients: it plays a master or an
// agent, and follows a script.
package clienttest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/codec"
	"mezzo/api/recordio"
	"mezzo/internal/testenv"
)

// Call is a call of the API, whose types are T.
type Call[T comparable] interface {
	proto.Message
	GetType() T
}

// Server plays a master or an agent on a real socket. The next function of the script
// serves each SUBSCRIBE; the last one serves all further ones. Other calls are accepted
// and kept for Next.
type Server[C Call[T], T comparable] struct {
	// Check returns an error if a request is invalid. If Check is nil, all requests are valid.
	Check func(r *http.Request, call C) error
	// StreamIDs makes the server give each stream an ID, and refuse calls without it.
	StreamIDs bool

	t      testing.TB            // the test that owns the server
	http   *httptest.Server      // serves the socket
	path   string                // URL path of all calls
	make   func() C              // returns an empty call
	script []func(*Stream[C, T]) // serves the subscriptions, in order
	calls  chan C                // accepted calls that Next has not returned yet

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

	ctx   context.Context // ends when the client leaves
	codec codec.Codec
}

// New starts a server, which ends with the test. Set its fields before a client connects.
// newCall returns an empty call.
func New[C Call[T], T comparable](t testing.TB, path string, newCall func() C, script ...func(*Stream[C, T])) *Server[C, T] {
	s := &Server[C, T]{t: t, path: path, make: newCall, script: script, calls: make(chan C, 100)}
	s.http = httptest.NewServer(http.HandlerFunc(s.serve))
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

// Refuse makes the server ask f about each call but SUBSCRIBE. If f returns a status other
// than 0, it is the answer. If f is nil, the server accepts everything again.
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

// Next waits for the next accepted call. If it is of another type than want, the test fails,
// but goes on, since scripts run in separate goroutines.
func (s *Server[C, T]) Next(want T) C {
	s.t.Helper()
	select {
	case c := <-s.calls:
		if c.GetType() != want {
			s.t.Errorf("call %v, want %v", c, want)
		}
		return c
	case <-time.After(testenv.Patience):
		s.t.Errorf("no call %v", want)
		return s.make()
	}
}

func (s *Server[C, T]) serve(w http.ResponseWriter, r *http.Request) {
	cd, ok := codec.ForContentType(r.Header.Get("Content-Type"))
	body, err := io.ReadAll(r.Body)
	call := s.make()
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
	s.calls <- call // before the answer, so that calls stay in order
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

// Send sends events, each as one record and one chunk. In protobuf, required fields may be
// missing.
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
			return // the client has left
		}
		s.W.(http.Flusher).Flush()
	}
}

// Raw sends text that need not be a record.
func (s *Stream[C, T]) Raw(text string) {
	_, _ = io.WriteString(s.W, text)
	s.W.(http.Flusher).Flush()
}

// Hold keeps the stream open until the client leaves.
func (s *Stream[C, T]) Hold() { <-s.ctx.Done() }

// UnusedAddr returns an address on which nothing listens.
func UnusedAddr(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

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
		case <-time.After(testenv.Patience):
			t.Fatal("Run does not return")
			return nil
		}
	}
}
