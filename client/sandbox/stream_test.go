package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/taskstream"
	"mezzo/internal/taskstream/streamtest"
)

// answer is what a streamAgent does with one request.
type answer func(*http.Request) (*http.Response, error)

// streamAgent is the transport of a Stream. It plays the agent, in memory and with a fake clock.
type streamAgent struct {
	t              *testing.T
	stream         *Stream
	far            *taskstream.Pipe // the end of the task or the command
	answers        []answer         // for the first requests; the others are accepted
	requests       int
	path           string       // that all requests must have
	idleClosed     atomic.Int32 // the calls of CloseIdleConnections
	stdout, stderr strings.Builder
}

func withAgent(t *testing.T, test func(*streamAgent)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		a := &streamAgent{t: t, path: web.StreamPath, far: taskstream.NewPipe(taskstream.MaxUnreadInput)}
		a.stream = &Stream{HTTP: &http.Client{Transport: a}, Agent: "agent:5051", Stdout: &a.stdout, Stderr: &a.stderr}
		test(a)
		a.far.Close()
		<-time.After(time.Minute) // for the end of the connections
	})
}

func (a *streamAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != a.path {
		a.t.Errorf("the client asks for %s, want %s", r.URL.Path, a.path)
	}
	a.requests++
	if a.requests <= len(a.answers) {
		return a.answers[a.requests-1](r)
	}
	return a.accept(r)
}

func (a *streamAgent) CloseIdleConnections() { a.idleClosed.Add(1) }

func (a *streamAgent) accept(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPost {
		return httptest.NewRecorder().Result(), nil
	}
	return streamtest.Respond(httptest.NewRecorder(), r, a.far)
}

// drop accepts a request, and breaks its connection after a second.
func (a *streamAgent) drop(r *http.Request) (*http.Response, error) {
	resp, err := a.accept(r)
	conn := resp.Body
	time.AfterFunc(time.Second, func() { conn.Close() })
	return resp, err
}

func refusal(status int, reason reasons.Code) answer {
	return func(*http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		w.Header().Set(reasons.Header, string(reason))
		http.Error(w, "refused", status)
		return w.Result(), nil
	}
}

func unreachable(*http.Request) (*http.Response, error) {
	return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
}

func silent(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// finishAfter lets the task print "all" and end.
func (a *streamAgent) finishAfter(d time.Duration) {
	time.AfterFunc(d, func() {
		_, _ = a.far.Write(taskstream.Record(taskstream.Stdout, []byte("all")))
		a.far.CloseWrite()
	})
}

// copy runs the stream for at most an hour.
func (a *streamAgent) copy() error {
	ctx, cancel := context.WithTimeout(a.t.Context(), time.Hour)
	defer cancel()
	return a.stream.Copy(ctx)
}

// TestOutputCutAtEveryByte lets the shim stop after each byte of its records. Copy may succeed only if the shim has ended its output, and
// not within a record.
func TestOutputCutAtEveryByte(t *testing.T) {
	out, unknown := taskstream.Record(taskstream.Stdout, []byte("out")), taskstream.Record(99, []byte("?"))
	all := slices.Concat(out, unknown, taskstream.Record(taskstream.Stderr, []byte("err")))
	complete := map[int]string{0: "|", len(out): "out|", len(out) + len(unknown): "out|", len(all): "out|err"}
	for n := range len(all) + 1 {
		for _, how := range []string{"ends", "gives up", "dies"} {
			withAgent(t, func(a *streamAgent) {
				_, _ = a.far.Write(all[:n])
				want := ErrStreamLost
				switch how {
				case "ends":
					a.far.CloseWrite()
					if want = io.ErrUnexpectedEOF; complete[n] != "" {
						want = nil
					}
				case "gives up":
					time.AfterFunc(time.Second, a.far.Close)
				case "dies":
					a.answers = []answer{a.drop, refusal(http.StatusConflict, "")}
				}
				err := a.copy()
				if got := a.stdout.String() + "|" + a.stderr.String(); !errors.Is(err, want) || err == nil && got != complete[n] {
					t.Errorf("the shim %s after %d bytes: got %q and %v, want %v", how, n, got, err, want)
				}
			})
		}
	}
}

// TestStreamInput checks what the task gets, and that only io.EOF ends its input.
func TestStreamInput(t *testing.T) {
	broken := errors.New("input/output error")
	for _, row := range []struct {
		stdin io.Reader
		want  string
		err   error
	}{
		{nil, `3 "\x00P\x00\x18", <nil>`, nil},
		{iotest.DataErrReader(iotest.OneByteReader(strings.NewReader("ab"))), `3 "\x00P\x00\x18", 0 "a", 0 "b", <nil>`, nil},
		{iotest.ErrReader(broken), taskstream.ErrPeerLeft.Error(), broken},
	} {
		withAgent(t, func(a *streamAgent) {
			a.stream.Stdin = row.stdin
			if row.err == nil {
				a.stream.Connected = func() { a.stream.Resize(80, 24) }
			}
			a.finishAfter(time.Minute)
			err, got := a.copy(), ""
			end := taskstream.ReadRecords(a.far, func(kind taskstream.Kind, data []byte) error {
				got += fmt.Sprintf("%d %q, ", kind, data)
				return nil
			})
			if got += fmt.Sprint(end); got != row.want || !errors.Is(err, row.err) {
				t.Errorf("the task got %s, and Copy returns %v; want %s and %v", got, err, row.want, row.err)
			}
		})
	}
}

// TestStreamAttempts checks after which answers of the agent a stream tries again.
func TestStreamAttempts(t *testing.T) {
	forbidden := refusal(http.StatusForbidden, "")
	for name, row := range map[string]struct {
		afterConnection bool
		answer          answer
		want            string // a part of the error; empty if Copy succeeds
	}{
		"a refusal":                         {false, forbidden, "refused"},
		"a refusal of an agent that starts": {true, forbidden, ""},
		"too many requests":                 {false, refusal(http.StatusTooManyRequests, ""), ""},
		"no stream":                         {false, refusal(http.StatusConflict, ""), "no longer has the task's stream"},
		"an agent that is down":             {false, unreachable, ""},
		"a silent agent":                    {false, silent, ""},
	} {
		withAgent(t, func(a *streamAgent) {
			if a.answers = []answer{row.answer}; row.afterConnection {
				a.answers = []answer{a.drop, row.answer}
			}
			var connections, answers atomic.Int32
			a.stream.Connected = func() { connections.Add(1) }
			a.stream.Answered = func() { answers.Add(1) }
			a.finishAfter(time.Minute)
			a.stream.AfterAttempt = func(_ context.Context, err error) {
				if strings.Contains(fmt.Sprint(err), "://") {
					t.Errorf("%s: the report has a URL: %v", name, err)
				}
			}
			start := time.Now()
			err := a.copy()
			switch {
			case time.Since(start) > time.Minute:
				t.Errorf("%s: Copy has taken %v", name, time.Since(start))
			case (err == nil) != (row.want == "") || !strings.Contains(fmt.Sprint(err), row.want):
				t.Errorf("%s: got %v, want %q", name, err, row.want)
			case err == nil && (a.stdout.String() != "all" || connections.Load() != 1 || answers.Load() == 0):
				t.Errorf("%s: got %q, %d calls of Connected and %d of Answered", name, a.stdout.String(), connections.Load(), answers.Load())
			}
		})
	}
}

// TestStreamOfMovedAgent checks that a stream soon tries the address that AfterAttempt has found, and no connection of the old one.
func TestStreamOfMovedAgent(t *testing.T) {
	withAgent(t, func(a *streamAgent) {
		a.answers = []answer{silent, a.drop}
		addresses, start := []string{"agent:5051", "new:5051"}, time.Now()
		var reports []string
		a.stream.AfterAttempt = func(_ context.Context, err error) {
			reports = append(reports, fmt.Sprintf("%v %.32v", time.Since(start), fmt.Sprint(err)))
			a.stream.Agent = addresses[min(len(reports), len(addresses))-1]
		}
		a.finishAfter(time.Minute)
		const want = "4s SILENT|5s SILENT|5s SILENT|5.2s <nil>|6.2s the connection to the agent at n|6.4s <nil>"
		err := a.copy()
		got := strings.ReplaceAll(strings.Join(reports, "|"), liveness.ErrSilent.Error(), "SILENT")
		if err != nil || got != want || a.idleClosed.Load() != 2 {
			t.Errorf("got %v after %d calls of CloseIdleConnections, and the reports\n%s, want\n%s", err, a.idleClosed.Load(), got, want)
		}
	})
}

func TestStreamKeysDiffer(t *testing.T) {
	one, digest := NewStreamKey()
	if other, _ := NewStreamKey(); one == other || digest != taskstream.Digest(one) {
		t.Errorf("the keys are %q and %q, and the first digest is %q", one, other, digest)
	}
}

// TestWriterFailsDuringOutage checks that a writer's error ends the attempts to reach the agent.
func TestWriterFailsDuringOutage(t *testing.T) {
	withAgent(t, func(a *streamAgent) {
		pager, stdout := io.Pipe()
		a.stream.Stdout, a.answers = stdout, []answer{a.drop, silent}
		_, _ = a.far.Write(taskstream.Record(taskstream.Stdout, []byte("some")))
		start := time.Now()
		time.AfterFunc(2*time.Second, func() { pager.Close() })
		if err := a.copy(); !isWriteError(err) || time.Since(start) != 2*time.Second {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestStreamWithoutAddress(t *testing.T) {
	withAgent(t, func(a *streamAgent) {
		a.stream.Agent = ""
		if err := a.copy(); !strings.Contains(fmt.Sprint(err), "does not know the address") {
			t.Errorf("got %v", err)
		}
	})
}

// TestStreamTimesOut checks that the error of a stream whose context ends also names the latest problem, if there is one.
func TestStreamTimesOut(t *testing.T) {
	for _, wasConnected := range []bool{false, true} {
		withAgent(t, func(a *streamAgent) {
			a.answers = append(slices.Repeat([]answer{refusal(http.StatusServiceUnavailable, "")}, 3), silent)
			if wasConnected {
				a.answers[0] = a.drop
			}
			ctx, cancel := context.WithTimeout(a.t.Context(), 3*time.Second)
			defer cancel()
			if err := a.stream.Copy(ctx); !errors.Is(err, context.DeadlineExceeded) || client.StatusOf(err) != http.StatusServiceUnavailable {
				t.Errorf("got %v", err)
			}
		})
	}
	withAgent(t, func(a *streamAgent) {
		a.answers = []answer{silent}
		ctx, cancel := context.WithTimeout(a.t.Context(), time.Second)
		defer cancel()
		if err := a.stream.Copy(ctx); fmt.Sprint(err) != context.DeadlineExceeded.Error() {
			t.Errorf("without a problem: got %v", err)
		}
	})
}

// TestStreamWriters checks that the shim can forget a stream whose writer is slow or has failed, and that Copy reports both.
func TestStreamWriters(t *testing.T) {
	for _, failure := range []error{nil, io.ErrShortWrite} {
		withAgent(t, func(a *streamAgent) {
			pager, stdout := io.Pipe()
			defer pager.Close()
			a.stream.Stdout = stdout
			_, _ = a.far.Write(taskstream.Record(taskstream.Stdout, []byte("all")))
			if failure == nil {
				a.far.CloseWrite()
			} else {
				pager.CloseWithError(failure)
			}
			result := make(chan error)
			go func() { result <- a.copy() }()
			select {
			case <-a.far.Done():
			case <-time.After(time.Minute):
				t.Error("the shim still has the stream")
			}
			if err := <-result; !errors.Is(err, cmp.Or(failure, context.DeadlineExceeded)) || isWriteError(err) != (failure != nil) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// countedWrites counts the writes to a connection.
type countedWrites struct {
	io.ReadWriteCloser
	count *atomic.Int32
}

func (c countedWrites) Write(b []byte) (int, error) {
	c.count.Add(1)
	return c.ReadWriteCloser.Write(b)
}

// TestInputTravelsInLargeWrites checks that a frame of input takes one write, although the WebSocket library would need nine.
func TestInputTravelsInLargeWrites(t *testing.T) {
	withAgent(t, func(a *streamAgent) {
		var writes atomic.Int32
		a.answers = []answer{func(r *http.Request) (*http.Response, error) {
			resp, err := a.accept(r)
			resp.Body = countedWrites{resp.Body.(io.ReadWriteCloser), &writes}
			return resp, err
		}}
		const records = 16
		a.stream.Stdin = strings.NewReader(strings.Repeat("x", records*taskstream.MaxRecordBytes))
		a.finishAfter(time.Second)
		err := a.copy()
		if input, _ := io.ReadAll(a.far); err != nil || len(input) != records*(3+taskstream.MaxRecordBytes) || writes.Load() > 3*records {
			t.Errorf("got %d bytes in %d writes, and %v", len(input), writes.Load(), err)
		}
	})
}
