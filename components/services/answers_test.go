package services

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/ledger"
	api "mezzo/api/services"
)

// newServer returns a function that serves a request of an admin, and the tenant of team shop, whose loop does not run.
func newServer(t *testing.T) (serve func(w http.ResponseWriter, login, method, target string), one *tenant) {
	t.Helper()
	log, path := slog.New(slog.DiscardHandler), filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(path, []byte(`{"credentials": [{"principal": "a", "secret": "a"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	g, err := guard.New(guard.Config{Login: guard.Logins{Read: true}, Credentials: path}, guard.Deps{Log: log, Audit: log})
	if err != nil {
		t.Fatal(err)
	}
	s := New(Default(), Deps{Log: log})
	s.guard, s.budget = g, newBudget(ledger.New(nil))
	current := &term{Scheduler: s, ctx: t.Context(), events: newEventLog()}
	one = newTenant(current, "shop")
	current.tenants = map[string]*tenant{"shop": one}
	s.current.Store(current)
	return func(w http.ResponseWriter, login, method, target string) {
		ctx := guard.ActingAs(t.Context(), access.Caller{Principal: login, Level: access.Admin})
		g.Serve(w, httptest.NewRequestWithContext(ctx, method, target, strings.NewReader("{")), access.Path{Area: access.Read}, s.ServeHTTP)
	}, one
}

// TestReadsTakeTurns checks that an account computes few answers at a time, and that another does not wait for them.
func TestReadsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		serve, one := newServer(t)
		for _, login := range strings.Fields(strings.Repeat("greedy ", 20) + "modest") {
			go serve(httptest.NewRecorder(), login, http.MethodGet, api.VersionsPath+"?team=*&project=p&service=s")
		}
		var begun []*request
		for synctest.Wait(); ; synctest.Wait() {
			select {
			case r := <-one.requests:
				begun = append(begun, r)
				continue
			default:
			}
			break
		}
		if len(begun) != maxReads+1 {
			t.Errorf("%d reads have begun, want %d of one account and one of the other", len(begun), maxReads)
		}
		close(one.gone)
		for _, r := range begun {
			r.done <- nil
		}
	})
}

// slowClient reads no answer until ctx ends.
type slowClient struct {
	http.ResponseWriter
	ctx context.Context
}

func (c slowClient) Write([]byte) (int, error) {
	<-c.ctx.Done()
	return 0, c.ctx.Err()
}

// TestUnreadPlans checks that an account with too many unread answers gets no further plan until it closes the slow client.
func TestUnreadPlans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		serve, one := newServer(t)
		expect := func(login string, want int) {
			t.Helper()
			synctest.Wait()
			w := httptest.NewRecorder()
			if serve(w, login, http.MethodPost, api.PlanPath); w.Code != want {
				t.Errorf("%s gets %d, want %d: %s", login, w.Code, want, w.Body)
			}
		}
		ctx, leave := context.WithCancel(t.Context())
		w := &changeWriter{slowClient{ctx: ctx}, one.term.answers.unread, "greedy"}
		go func() { _, _ = w.Write(make([]byte, 32<<20)) }()
		expect("greedy", http.StatusTooManyRequests)
		expect("modest", http.StatusBadRequest) // its body is read
		leave()
		expect("greedy", http.StatusBadRequest)
	})
}

// TestDrainsTakeTurns checks that the request for the plan of a drain does nothing before its turn.
func TestDrainsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		serve, one := newServer(t)
		for range maxBodiesInMemory {
			leave, _ := one.term.bodies.Enter(t.Context(), "greedy")
			defer leave()
		}
		go serve(httptest.NewRecorder(), "greedy", http.MethodGet, api.DrainPath)
		if synctest.Wait(); one.term.bodies.Len("greedy") != maxBodiesInMemory+1 {
			t.Error("the request has not waited")
		}
	})
}
