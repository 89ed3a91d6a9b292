package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/internal/httpserve"
)

// leaderWith starts a leading master that passes all requests but the search for the leader to h, and returns its address.
func leaderWith(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == operatorPath && r.Method == http.MethodGet {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		h(w, r)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// TestRefusals checks that both shapes of a refusal have their class and their message.
func TestRefusals(t *testing.T) {
	c := New(Config{Masters: Addresses{leaderWith(t, func(w http.ResponseWriter, r *http.Request) {
		if httpserve.IsOwnPath(r.URL.Path) {
			httpserve.MarkOwn(w)
		}
		httpserve.Fail(w, fmt.Errorf(`no "x": %w`, errs.NotFound))
	})}})
	for path, want := range map[string]string{"/views/task": `no "x"`, "/state": `no "x"`} {
		err := c.Do(t.Context(), Request{Path: path}, nil)
		if !errors.Is(err, errs.NotFound) || StatusOf(err) != http.StatusNotFound || err.Error() != want {
			t.Errorf("%s: got %v, want %s", path, err, want)
		}
	}
}

// TestOnlySafeRequestsAreRepeated checks when a request is sent again after a 503.
func TestOnlySafeRequestsAreRepeated(t *testing.T) {
	for _, c := range []struct {
		verb        services.Verb
		unperformed bool // the master says that nothing has changed
		want        int32
	}{{services.Scale, false, 2}, {services.Restart, true, 2}, {services.Restart, false, 1}} {
		var requests atomic.Int32
		addr := leaderWith(t, func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) == 1 {
				if c.unperformed {
					w.Header().Set("Retry-After", "1")
				}
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			fmt.Fprint(w, "{}")
		})
		_, err := New(Config{Masters: Addresses{addr}}).Services().Do(t.Context(), services.Command{Verb: c.verb})
		if requests.Load() != c.want || (err == nil) != (c.want == 2) {
			t.Errorf("%+v: %d requests, and the error %v", c, requests.Load(), err)
		}
	}
}

// TestReadsShareAProbe checks that reads in quick succession need no probe of their own, and that each change has one.
func TestReadsShareAProbe(t *testing.T) {
	var probes atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == operatorPath {
			probes.Add(1)
			w.WriteHeader(http.StatusMethodNotAllowed)
		}
	}))
	defer s.Close()
	c := New(Config{Masters: Addresses{s.Listener.Addr().String()}})
	const requests = 20
	probesFor := func(repeatable bool) int64 {
		for range requests {
			if err := c.WithLeader(t.Context(), repeatable, func(context.Context, string) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
		return probes.Swap(0)
	}
	began := time.Now()
	if got := probesFor(true); got > 1+int64(time.Since(began)/probeLifetime) {
		t.Errorf("%d reads in %v took %d probes", requests, time.Since(began), got)
	}
	if got := probesFor(false); got < requests {
		t.Errorf("%d changes took only %d probes", requests, got)
	}
}

// TestEachRequestHasTheTeam checks the ways to a leader, to one master, to an agent, and to the uploads.
func TestEachRequestHasTheTeam(t *testing.T) {
	addr := leaderWith(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(teams.Header) != "shop" {
			t.Errorf("%s lacks the header", r.URL.Path)
		}
		fmt.Fprint(w, "{}")
	})
	c := New(Config{Masters: Addresses{addr}, Team: func() string { return "shop" }})
	ctx, r := t.Context(), Request{Path: "/x"}
	_, err := c.Uploads(nil).List(ctx)
	if err := errors.Join(err, c.Do(ctx, r, nil), c.Master(addr).Do(ctx, r, nil), c.Agent("a1", addr).Do(ctx, r, nil)); err != nil {
		t.Error(err)
	}
}

// TestWatch checks the three ends of a watch: a broken stream, a refused request, and the caller's context.
func TestWatch(t *testing.T) {
	c := New(Config{Masters: Addresses{leaderWith(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, `{"request":"me","status":200,"data":{}}`)
		switch r.URL.Query().Get("get") {
		case "broken":
			fmt.Fprint(w, `{"requ`)
		case "refused":
			fmt.Fprintln(w, `{"request":"refused","status":403,"error":"no"}`)
		default:
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})}})
	for request, check := range map[string]func(error) bool{
		"broken":  IsTransient,
		"refused": func(err error) bool { return errors.Is(err, errs.Forbidden) },
		"quiet":   func(err error) bool { return errors.Is(err, context.Canceled) },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		updates := 0
		err := c.Watch(ctx, []string{request}, func(views.Update) error {
			updates++
			if request == "quiet" {
				cancel()
			}
			return nil
		})
		cancel()
		if updates != 1 || !check(err) {
			t.Errorf("%s: %d updates, and the error %v", request, updates, err)
		}
	}
}

// TestReasonCodes checks that a caller gets the code that a master has sent.
func TestReasonCodes(t *testing.T) {
	c := New(Config{Masters: Addresses{leaderWith(t, func(w http.ResponseWriter, _ *http.Request) {
		httpserve.Fail(w, reasons.With(reasons.CommandNotFound, fmt.Errorf("no pager: %w", errs.NotFound)))
	})}})
	if got := ReasonOf(c.Do(t.Context(), Request{Path: "/pager"}, nil)); got != reasons.CommandNotFound {
		t.Errorf("got %q", got)
	}
}
