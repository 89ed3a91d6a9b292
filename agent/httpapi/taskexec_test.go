package httpapi

// These tests connect the real client of `mezzo exec` to the real handlers, in memory and with a fake clock.

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/httpapi/session"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/client/sandbox"
	"mezzo/containerizer"
	"mezzo/internal/taskstream"
)

// loader is a command like psql. At the end of its input it commits what it has read, prints that, and exits with 7.
type loader struct {
	containerizer.Process
	committed atomic.Pointer[string]
	killed    atomic.Bool
	ended     chan struct{}
}

func (l *loader) Wait(context.Context) (int, bool, error) {
	<-l.ended
	return 7, false, nil
}

func (l *loader) Close(context.Context) error {
	l.killed.Store(true)
	return nil
}

// execBed is an agent with one running task, and the network between it and a client.
type execBed struct {
	server *Server
	task   ids.ContainerID
	loader *loader                 // the latest command
	login  string                  // the principal of the client's requests; empty for none
	cut    func(net.Conn) net.Conn // wraps the client's next connection; may be nil
	isDown atomic.Bool             // no further connection succeeds
}

func newExecBed(t *testing.T) *execBed {
	b := &execBed{server: newTestServer(t)}
	snap, err := b.server.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	tasks := snap.Frameworks[0].Tasks
	b.task = tasks[len(tasks)-1].Container
	b.server.containers.sessions = session.New(
		func(_ context.Context, _ ids.ContainerID, _ containerizer.ExecSpec, s containerizer.Streams) (containerizer.Process, error) {
			l := &loader{ended: make(chan struct{})}
			go func() {
				defer close(l.ended)
				if input, err := io.ReadAll(s.Stdin); err == nil {
					l.committed.Store(new(string(input)))
					_, _ = s.Stdout.Write(input)
					_, _ = io.WriteString(s.Stderr, "done")
				}
			}()
			b.loader = l
			return l, nil
		})
	t.Cleanup(func() { <-time.After(time.Hour) }) // for the end of all streams
	return b
}

// upgrader is a pipeWriter that tells when its connection is taken over.
type upgrader struct {
	pipeWriter
	upgraded chan struct{}
}

func (u upgrader) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	close(u.upgraded)
	return u.pipeWriter.Hijack()
}

func (b *execBed) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.isDown.Load() {
		return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	}
	r = r.Clone(context.Background())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	if b.login != "" {
		r.SetBasicAuth(b.login, "secret")
	}
	near, far := net.Pipe()
	answer, done := httptest.NewRecorder(), make(chan struct{})
	w := upgrader{pipeWriter{answer, far}, make(chan struct{})}
	go func() {
		defer close(done)
		b.server.ServeHTTP(w, r)
	}()
	select {
	case <-done:
		return answer.Result(), nil
	case <-w.upgraded:
	}
	if b.cut != nil {
		near, b.cut = b.cut(near), nil
	}
	return &http.Response{StatusCode: http.StatusSwitchingProtocols, Header: answer.Header(), Body: near}, nil
}

func (b *execBed) stream(stdin io.Reader) *sandbox.Stream {
	return &sandbox.Stream{HTTP: &http.Client{Transport: b}, Agent: "localhost:5051", Stdin: stdin}
}

func (b *execBed) exec(ctx context.Context, s *sandbox.Stream) (int, error) {
	return s.Exec(ctx, &agent.Call_LaunchNestedContainerSession{
		ContainerId: &v1.ContainerID{Value: new(rand.Text()), Parent: b.task.Proto()}, Command: &v1.CommandInfo{Value: new("psql")},
	})
}

// cutConn is a connection that fails after some bytes in one direction.
type cutConn struct {
	net.Conn
	cutsOutput bool
	left       int  // bytes until the cut
	isSilent   bool // after the cut, bytes vanish in both directions, and the agent sees no end of the connection
	onCut      func()
	isCut      atomic.Bool
	closed     chan struct{}
	closing    sync.Once
}

// take returns how many of n bytes pass before the cut.
func (c *cutConn) take(n int) int {
	n = min(n, c.left)
	c.left -= n
	return n
}

func (c *cutConn) cut() {
	c.isCut.Store(true)
	c.onCut()
	if c.isSilent {
		go func() { _, _ = io.Copy(io.Discard, c.Conn) }()
	} else {
		c.Conn.Close()
	}
}

func (c *cutConn) Write(p []byte) (int, error) {
	if !c.isCut.Load() {
		if c.cutsOutput {
			return c.Conn.Write(p)
		}
		n, err := c.Conn.Write(p[:c.take(len(p))])
		if n == len(p) || err != nil {
			return n, err
		}
		c.cut()
	}
	return len(p), nil
}

func (c *cutConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.isCut.Load() {
		n, err = 0, io.ErrClosedPipe
	} else if c.cutsOutput {
		all := n
		if n = c.take(all); n < all {
			c.cut()
		}
	}
	if err != nil && c.isSilent && c.isCut.Load() {
		<-c.closed
	}
	return n, err
}

func (c *cutConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	if c.isSilent && c.isCut.Load() {
		return c.SetReadDeadline(time.Now())
	}
	return c.Conn.Close()
}

// TestExecCutAtEveryByte cuts the connection after each byte, in either direction. The command must get all of its input or be killed,
// and the client must get all of the output or an error. If the client can connect again, both must be complete.
func TestExecCutAtEveryByte(t *testing.T) {
	const dump = "BEGIN; COMMIT;"
	for _, direction := range []string{"input", "output"} {
		for _, fault := range []string{"reset", "reset for good", "silent", "silent for good"} {
			t.Run(direction+" "+fault, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b, forGood := newExecBed(t), strings.HasSuffix(fault, "for good")
					failures := 0
					for at, wasCut := 0, true; wasCut; at++ {
						conn := &cutConn{
							cutsOutput: direction == "output", left: at, isSilent: strings.HasPrefix(fault, "silent"),
							onCut: func() { b.isDown.Store(forGood) }, closed: make(chan struct{}),
						}
						b.isDown.Store(false)
						b.cut = func(near net.Conn) net.Conn { conn.Conn = near; return conn }
						var output bytes.Buffer
						s := b.stream(io.MultiReader(strings.NewReader(dump[:6]), strings.NewReader(dump[6:])))
						s.Stdout, s.Stderr = &output, &output
						code, err := b.exec(t.Context(), s)
						<-time.After(2 * taskstream.Patience)
						conn.Conn.Close()
						wasCut = conn.isCut.Load()
						committed := b.loader.committed.Load()
						switch {
						case committed != nil && *committed != dump:
							t.Fatalf("cut at byte %d: the command has committed %q", at, *committed)
						case !b.loader.killed.Load():
							t.Fatalf("cut at byte %d: the command is left", at)
						case err != nil && forGood:
							failures++
						case err != nil || committed == nil || code != 7 || output.String() != dump+"done":
							t.Fatalf("cut at byte %d: the client got %q, the code %d and %v", at, output.String(), code, err)
						}
					}
					if forGood && failures < len(dump) {
						t.Errorf("only %d cuts have caused an error", failures)
					}
				})
			})
		}
	}
}

// TestExecInputFails checks that a command is killed at once if the client can't read the rest of its input.
func TestExecInputFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, broken := newExecBed(t), errors.New("input/output error")
		_, err := b.exec(t.Context(), b.stream(io.MultiReader(strings.NewReader("half"), iotest.ErrReader(broken))))
		synctest.Wait()
		if !errors.Is(err, broken) || b.loader.committed.Load() != nil || !b.loader.killed.Load() {
			t.Errorf("got %v; committed: %t, killed: %t", err, b.loader.committed.Load() != nil, b.loader.killed.Load())
		}
	})
}

// TestExecWaitsForClient checks for how long a command waits: without a limit for a client that is only idle, and otherwise as
// taskstream.PatienceAfter says. The client learns at about the same time that the command is lost.
func TestExecWaitsForClient(t *testing.T) {
	for isSilent, patience := range map[bool]time.Duration{false: taskstream.ReconnectTimeout, true: taskstream.Patience} {
		synctest.Test(t, func(t *testing.T) {
			b := newExecBed(t)
			conn := &cutConn{left: 1 << 30, isSilent: isSilent, onCut: func() { b.isDown.Store(true) }, closed: make(chan struct{})}
			b.cut = func(near net.Conn) net.Conn { conn.Conn = near; return conn }
			idle, keys := io.Pipe()
			defer keys.Close()
			var failed atomic.Bool
			go func() {
				_, err := b.exec(t.Context(), b.stream(idle))
				failed.Store(err != nil)
			}()
			after := func(d time.Duration, want bool) {
				t.Helper()
				<-time.After(d)
				synctest.Wait()
				if b.loader.killed.Load() != want || failed.Load() != want {
					t.Errorf("silent: %t; after %v, the command is killed: %t, and the client has failed: %t",
						isSilent, d, b.loader.killed.Load(), failed.Load())
				}
			}
			after(3*taskstream.Patience, false)
			conn.cut()
			after(patience-time.Second, false)
			after(patience/4, true)
		})
	}
}

// TestExecIsBounded checks that commands whose clients stay connected count against a limit, and that the others stop counting.
func TestExecIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newExecBed(t)
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		idle, keys := io.Pipe()
		defer keys.Close()
		for range 256 { // all callers of this agent are anonymous
			go func() { _, _ = b.exec(ctx, b.stream(idle)) }()
			synctest.Wait()
		}
		if _, err := b.exec(ctx, b.stream(nil)); client.StatusOf(err) != http.StatusTooManyRequests {
			t.Errorf("above the limit: %v", err)
		}
		leave()
		synctest.Wait()
		if code, err := b.exec(t.Context(), b.stream(nil)); code != 7 || err != nil {
			t.Errorf("after the others have left: code %d, %v", code, err)
		}
	})
}

// TestExecAccess checks who may start a command, who may send it input, who may connect to it, and what the audit log gets.
func TestExecAccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, credentials := newExecBed(t), filepath.Join(t.TempDir(), "credentials")
		err := os.WriteFile(credentials, []byte(`{"credentials": [{"principal": "stranger", "secret": "secret"},
			{"principal": "admin", "secret": "secret", "access": "admin"}, {"principal": "mute", "secret": "secret", "access": "admin"}]}`), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		var audit strings.Builder
		b.server.Guard, err = guard.New(guard.Config{
			Login: guard.Logins{Read: true, Write: true}, Credentials: credentials, Level: access.Framework,
			Rules: `{"attach_containers_input": [{"principals": {"values": ["mute"]}, "users": {"type": "NONE"}}]}`,
		}, guard.Deps{Log: slog.New(slog.DiscardHandler), Audit: slog.New(slog.NewTextHandler(&audit, nil))})
		if err != nil {
			t.Fatal(err)
		}
		for login, want := range map[string]int{"": http.StatusUnauthorized, "stranger": http.StatusForbidden, "mute": http.StatusForbidden} {
			b.login = login
			if _, err := b.exec(t.Context(), b.stream(strings.NewReader("x"))); client.StatusOf(err) != want || b.loader != nil {
				t.Fatalf("%q gets %v; the command has started: %t", login, err, b.loader != nil)
			}
		}
		b.login = "mute"
		if code, err := b.exec(t.Context(), b.stream(nil)); code != 7 || err != nil {
			t.Errorf("without input: code %d, %v", code, err)
		}

		b.login = "admin"
		audit.Reset()
		s := b.stream(strings.NewReader("x"))
		s.Connected = func() {
			for login, key := range map[string]string{"mute": s.Key, "admin": rand.Text()} {
				r := httptest.NewRequest(http.MethodGet, web.ExecPath, nil)
				r.SetBasicAuth(login, "secret")
				r.Header.Set(web.StreamKeyHeader, key)
				if w := do(b.server, r.Method, web.ExecPath, r.Header, nil); w.Code != http.StatusConflict {
					t.Errorf("%s has found the stream: %d %s", login, w.Code, w.Body)
				}
			}
		}
		if code, err := b.exec(t.Context(), s); code != 7 || err != nil {
			t.Errorf("code %d, %v", code, err)
		}
		if log := audit.String(); strings.Count(log, "msg=changed") != 1 || !strings.Contains(log, "verb=exec") {
			t.Errorf("the audit log should have one entry for the command and its input:\n%s", log)
		}
	})
}
