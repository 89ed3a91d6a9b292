package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/web"
	"mezzo/internal/httpcall"
)

// newLog returns a Log whose agent answers with the events that serve returns. The address "silent" never answers, and "closed" fails.
// The result has the output, with "!" before each write to stderr.
func newLog(serve func(q url.Values) []web.LogEvent) (*Log, *strings.Builder) {
	agent := httpcall.Transport(func(r *http.Request) (*http.Response, error) {
		w, q := httptest.NewRecorder(), r.URL.Query()
		switch r.URL.Host {
		case "silent":
			<-r.Context().Done()
			fallthrough
		case "closed":
			return nil, io.EOF
		default:
			for _, e := range serve(q) {
				_ = json.NewEncoder(w).Encode(e) // a recorder never fails
			}
		}
		return w.Result(), nil
	})
	out := &strings.Builder{}
	return &Log{HTTP: &http.Client{Transport: agent}, Agent: "agent", Stdout: out, Stderr: marked{out}}, out
}

type marked struct{ io.Writer }

func (m marked) Write(b []byte) (int, error) { return fmt.Fprintf(m.Writer, "!%s", b) }

func ordered(stream, data, cursor string) web.LogEvent {
	return web.LogEvent{Stream: stream, Data: []byte(data), Cursor: cursor}
}

func closedChannel() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// TestOutputOfMovedAgent checks that the output of a task that ends just after its agent has moved is
// copied within the time that `mezzo run` allows.
func TestOutputOfMovedAgent(t *testing.T) {
	for _, old := range []string{"silent", "closed"} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			l, out := newLog(func(url.Values) []web.LogEvent {
				return []web.LogEvent{ordered("stdout", "last words", "1"), {End: true}}
			})
			l.Agent = old
			l.AfterAttempt = func(context.Context, error) { l.Agent = "new" }
			if err := l.Follow(ctx, closedChannel()); err != nil || out.String() != "last words" {
				t.Errorf("from a %s address: got %q, %v", old, out, err)
			}
		})
	}
}

// TestBrokenConnections checks that nothing is lost or repeated, and that the tail applies only to the earlier output.
func TestBrokenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan struct{})
		var requests []string
		l, out := newLog(func(q url.Values) []web.LogEvent {
			requests = append(requests, q.Get("cursor")+"/"+q.Get("lines")+"/"+q.Get("follow"))
			switch len(requests) {
			case 1:
				return []web.LogEvent{ordered("stdout", "a\xff", "1")}
			case 2:
				return []web.LogEvent{ordered("stderr", "b\n", "2"), {End: true, Cursor: "2"}}
			case 3:
				return []web.LogEvent{{Live: true}, ordered("stdout", "c\n", "3"), {Failure: web.Failure{Error: "stopping", Status: 503}}}
			case 4:
				close(ended)
				return nil
			}
			return []web.LogEvent{ordered("stdout", "d\n", "4"), {End: true}}
		})
		l.Tail, l.Prefix = new(int64(5)), func(time.Time) string { return ">" }
		err := errors.Join(l.Drain(t.Context()), l.Follow(t.Context(), ended))
		if got := fmt.Sprint(requests); err != nil || out.String() != ">a\xff!>b\nc\n>d\n" || got != "[/5/ 1/5/ 2//1 3//1 3//]" {
			t.Errorf("got %q, %v, with the requests %s", out, err, got)
		}
	})
}

// TestQuietLog checks that Follow asks again when the heartbeats stop, and that this alone is no error.
func TestQuietLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cursors []string
		l := &Log{Agent: "agent", HTTP: httpcall.Direct(httpcall.Transport(func(r *http.Request) (*http.Response, error) {
			cursors = append(cursors, r.URL.Query().Get("cursor"))
			rest, w := io.Pipe()
			context.AfterFunc(r.Context(), func() { w.CloseWithError(r.Context().Err()) })
			body := io.MultiReader(strings.NewReader(`{"live":true,"cursor":"7"}`+"\n"), rest)
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
		}))}
		l.AfterAttempt = func(_ context.Context, err error) {
			if err != nil {
				t.Error(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*maxQuiet)
		defer cancel()
		if err := l.Follow(ctx, nil); !errors.Is(err, context.DeadlineExceeded) || fmt.Sprint(cursors) != "[ 7]" {
			t.Errorf("got %v after requests with the cursors %q", err, cursors)
		}
	})
}

func TestRemovedSandbox(t *testing.T) {
	l, out := newLog(func(url.Values) []web.LogEvent {
		return []web.LogEvent{{Stream: "stdout", Text: "from the history"}, {End: true, Removed: true}}
	})
	if err := l.Drain(t.Context()); !errors.Is(err, errs.NotFound) || out.Len() > 0 || l.HasOutput() {
		t.Errorf("got %q, %v", out, err)
	}
}

// TestGap checks that a gap in the log is reported on a line of its own, in its place.
func TestGap(t *testing.T) {
	after := ordered("stdout", "c\n", "2")
	after.Gap = true
	l, out := newLog(func(url.Values) []web.LogEvent {
		return []web.LogEvent{ordered("stdout", "a\nb", "1"), after, {End: true}}
	})
	if err := l.Drain(t.Context()); err != nil || l.Missing() == "" || out.String() != "a\nb!\n"+web.GapNote+"c\n" {
		t.Errorf("got %q, %v; Missing: %q", out, err, l.Missing())
	}
}

// TestRawEvents checks that the output after an event is copied as it is, and only once all of it has arrived.
func TestRawEvents(t *testing.T) {
	answers := map[string]string{
		"":  `{"stream":"stdout","length":5,"cursor":"1"}` + "\n{}\n\xff\n" + `{"stream":"stderr","length":4,"cursor":"2"}` + "\nab",
		"1": `{"stream":"stderr","length":4,"cursor":"2"}` + "\nabc\n" + `{"end":true}` + "\n",
		"2": `{"stream":"stdout","length":-1,"cursor":"3"}` + "\n",
		"3": `{"stream":"stdout","length":2000000,"cursor":"4"}` + "\n",
	}
	l, out := newLog(nil)
	l.HTTP.Transport = httpcall.Transport(func(r *http.Request) (*http.Response, error) {
		if !r.URL.Query().Has("raw") {
			t.Error("the client does not ask for raw output")
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(answers[r.URL.Query().Get("cursor")]))}, nil
	})
	if err := l.Drain(t.Context()); err != nil || out.String() != "{}\n\xff\n!abc\n" {
		t.Errorf("got %q, %v", out, err)
	}
	for _, l.cursor = range []string{"2", "3"} {
		if err := l.Drain(t.Context()); !errors.Is(err, errNoLog) {
			t.Errorf("got %v for %q", err, answers[l.cursor])
		}
	}
}

// TestPrefixes checks that each line gets its own time, and that the rest of a line gets none.
func TestPrefixes(t *testing.T) {
	first, second := ordered("stdout", "a\nb\nc\nd", "1"), ordered("stdout", "d\ne\n", "2")
	first.Times = []web.LogTime{{Line: 1, UnixMillis: 1000}, {Line: 3}}
	second.Times = []web.LogTime{{UnixMillis: 2000}}
	l, out := newLog(func(url.Values) []web.LogEvent { return []web.LogEvent{first, second, {End: true}} })
	l.Prefix = func(at time.Time) string { return fmt.Sprint(max(at.Unix(), 0), " ") }
	if err := l.Drain(t.Context()); err != nil || out.String() != "0 a\n1 b\n1 c\n0 dd\n2 e\n" {
		t.Errorf("got %q, %v", out, err)
	}
}
