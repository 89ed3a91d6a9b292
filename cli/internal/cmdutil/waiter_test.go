package cmdutil

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/client"
)

// watchServer answers each request for a team's watch with a status, and with the lines that the test writes.
type watchServer struct {
	status  int
	lines   *io.PipeWriter // of the newest watch
	watches int
}

func (s *watchServer) RoundTrip(r *http.Request) (*http.Response, error) {
	answer := &http.Response{StatusCode: s.status, Body: io.NopCloser(strings.NewReader("no")), Request: r}
	if s.watches++; r.URL.Path == services.WatchPath && s.status == http.StatusOK {
		body, lines := io.Pipe()
		context.AfterFunc(r.Context(), func() { lines.Close() })
		answer.Body, s.lines = body, lines
	}
	return answer, nil
}

// startWait begins a wait, lets a second of fake time pass, and returns a channel that has a value once the wait has ended.
func startWait(t *testing.T, w *Waiter) chan error {
	done := make(chan error, 1)
	go func() { done <- w.Wait(t.Context()) }()
	<-time.After(time.Second)
	synctest.Wait()
	return done
}

func newTestWaiter(t *testing.T, s *watchServer) *Waiter {
	c := client.New(client.Config{Masters: client.Addresses{"m:1"}, HTTP: &http.Client{Transport: s}})
	w := (&Operator{Client: c.At("m:1")}).NewWaiter("t")
	t.Cleanup(w.Close)
	return w
}

func TestWaiterFollowsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &watchServer{status: http.StatusOK}
		w := newTestWaiter(t, s)
		send := func(line string) func() {
			return func() { _, _ = io.WriteString(s.lines, line+"\n") } // the wait shows whether the line has arrived
		}
		for i, end := range []func(){send(`{"changed":true}`), func() { s.lines.Close() }, send(`{"changed":true}`)} {
			done := startWait(t, w)
			send("{}")()
			if synctest.Wait(); len(done) > 0 {
				t.Fatalf("wait %d has ended without a change", i)
			}
			end()
			if synctest.Wait(); len(done) == 0 {
				t.Fatalf("wait %d goes on after a change, or after the end of the watch", i)
			}
		}
		if s.watches != 2 {
			t.Errorf("opened %d watches, want 2", s.watches)
		}
	})
}

func TestWaiterPollsAfterARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &watchServer{status: http.StatusNotFound}
		w := newTestWaiter(t, s)
		for i := range 3 {
			if len(startWait(t, w)) == 0 {
				t.Fatalf("wait %d goes on, although no change can arrive", i)
			}
		}
		if s.watches != 1 {
			t.Errorf("asked %d times for a watch, want once", s.watches)
		}
	})
}
