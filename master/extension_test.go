package master_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
	"mezzo/master"
	"mezzo/master/httpapi"
)

func withRoutes(routes ...httpapi.Route) func(*master.Deps) {
	return func(d *master.Deps) { d.Routes = routes }
}

// greet is the handler of a mounted route.
var greet = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, "hello ", guard.Caller(r.Context()).Principal)
})

// TestMountedRoutes checks that a route's handler runs only for the callers that the route declares.
func TestMountedRoutes(t *testing.T) {
	routes := withRoutes(
		httpapi.Route{Path: "/public", Public: true, Handler: greet},
		httpapi.Route{Path: "/read", Access: access.Path{Area: access.Read}, Handler: greet},
		httpapi.Route{Path: "/admin", Access: access.Path{Area: access.Write, Need: access.Need{Action: access.SetLogLevel}}, Handler: greet},
	)
	for _, row := range []struct {
		method, login, path string
		openReads           bool
		status              int
		body                string
	}{
		{"GET", "", "/public", false, 200, "hello"},
		{"GET", "", "/read", false, 401, "log in"},
		{"GET", "", "/master/read/below.json", false, 401, "log in"},
		{"GET", "ann:x@", "/read/below", false, 200, "hello ann"},
		{"POST", "ann:x@", "/admin", false, 403, "may not"},
		{"GET", "", "/read", true, 200, "hello"},
		{"POST", "", "/read", true, 401, "log in"},
	} {
		t.Run(row.method+row.path, func(t *testing.T) {
			m := startMaster(t, func(c *master.Config) { withLogins(t, "")(c); c.Guard.Login.Read = !row.openReads }, routes)
			resp, body := do(t, row.method, "http://"+row.login+m.Addr()+row.path, nil, nil)
			if resp.StatusCode != row.status || !strings.Contains(body, row.body) || row.status != 200 && strings.Contains(body, "hello") {
				t.Errorf("got %d %q, want %d with %q", resp.StatusCode, body, row.status, row.body)
			}
		})
	}
}

// TestInvalidRoutes checks that a master does not start with a route that is open by accident, is
// unreachable, or hides another.
func TestInvalidRoutes(t *testing.T) {
	public := func(path string) httpapi.Route { return httpapi.Route{Path: path, Public: true, Handler: greet} }
	cfg := master.Config{IP: "127.0.0.1"}
	cfg.SetDefaults()
	for _, route := range []httpapi.Route{
		{Path: "/undeclared", Handler: greet},
		{Path: "/executors", Access: access.Path{Area: access.Executors}, Handler: greet},
		{Path: "/both", Public: true, Access: access.Path{Area: access.Read}, Handler: greet},
		{Path: "/no-handler", Public: true},
		public("/first"), public("/state"), public("/quota/web"), public(""), public("/"), public("x"), public("/x/"), public("/master/x"),
	} {
		_, err := master.New(cfg, master.Deps{Log: slog.New(slog.DiscardHandler), Routes: []httpapi.Route{public("/first"), route}})
		if !errors.Is(err, errs.Invalid) {
			t.Errorf("%q: got %v, want errs.Invalid", route.Path, err)
		}
	}
}

// manualElection elects the master whenever the test sends it a term.
type manualElection struct {
	master.Contender
	terms chan master.Term
}

func (manualElection) Alone() bool       { return false }
func (manualElection) Leader() string    { return "other:5050" }
func (manualElection) Masters() []string { return nil }

func (e manualElection) Contend(ctx context.Context, _ *v1.MasterInfo) (master.Term, error) {
	select {
	case t := <-e.terms:
		return t, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// TestComponentFollowsTerms checks that a component runs once in each term and ends with it, what
// its errors do, and that only the leader serves mounted routes.
func TestComponentFollowsTerms(t *testing.T) {
	election := manualElection{terms: make(chan master.Term)}
	started, failure := make(chan string), make(chan error)
	var running atomic.Int32
	m := newMaster(t, nil, withRoutes(httpapi.Route{Path: "/x", Public: true, Handler: greet}), func(d *master.Deps) {
		d.Contender = election
		d.Components = []master.Component{{Name: "test", Run: func(ctx context.Context, leader *v1.MasterInfo) error {
			running.Add(1)
			defer running.Add(-1)
			started <- leader.GetId()
			select {
			case err := <-failure:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}}}
	})
	stopped := make(chan error, 1)
	go func() { stopped <- m.Run(t.Context()) }()
	seen := map[string]bool{}
	elect := func() context.CancelFunc {
		testenv.Until(t, "the follower to redirect", func() bool { status, _ := fetch(t, m, "/x"); return status == 307 })
		testenv.Until(t, "the component to end", func() bool { return running.Load() == 0 })
		ctx, depose := context.WithCancel(t.Context())
		election.terms <- master.TermOf(ctx)
		testenv.Until(t, "the component to start", func() bool { return running.Load() == 1 })
		seen[<-started] = true
		checkRequests(t, m, []requestCase{{"GET", "/x", "", 200, "hello"}})
		return depose
	}

	depose := elect()
	depose()
	elect()
	failure <- errs.Unavailable // ends only the term
	elect()
	failure <- errs.Invalid // restarts only the component
	select {
	case id := <-started:
		seen[id] = true
	case err := <-stopped:
		t.Fatalf("the master stopped with %v", err)
	}
	t.Cleanup(func() { <-stopped })
	if len(seen) != 3 {
		t.Errorf("the component saw the master IDs %v, want one for each of 3 terms", seen)
	}
}

// TestSlowComponent checks that a deposed master redirects callers while a component is still ending.
func TestSlowComponent(t *testing.T) {
	election := manualElection{terms: make(chan master.Term)}
	started, stopped := make(chan struct{}), make(chan error)
	m := newMaster(t, nil, withRoutes(httpapi.Route{Path: "/x", Public: true, Handler: greet}), func(d *master.Deps) {
		d.Contender = election
		d.Components = []master.Component{{Name: "slow", Run: func(context.Context, *v1.MasterInfo) error {
			close(started)
			<-t.Context().Done()
			return nil
		}}}
	})
	go func() { stopped <- m.Run(t.Context()) }()
	t.Cleanup(func() { <-stopped })
	term, depose := context.WithCancel(t.Context())
	election.terms <- master.TermOf(term)
	<-started
	depose()
	testenv.Until(t, "the deposed master redirects", func() bool { status, _ := fetch(t, m, "/x"); return status == 307 })
}

// TestComponentEndsOnlyTerm checks that a master without elections stops when a component ends its term.
func TestComponentEndsOnlyTerm(t *testing.T) {
	m := newMaster(t, nil, func(d *master.Deps) {
		d.Components = []master.Component{{Name: "test", Run: func(context.Context, *v1.MasterInfo) error { return errs.Unavailable }}}
	})
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	if err := m.Run(ctx); !errors.Is(err, errs.Unavailable) {
		t.Errorf("the master stopped with %v, want the component's error", err)
	}
}
