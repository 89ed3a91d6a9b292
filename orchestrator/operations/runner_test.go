package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/agentcall"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/effect"
)

// fakeAgent answers each order with the next of its answers, and then repeats the last. nil stands for an error 503.
type fakeAgent struct {
	mu      sync.Mutex
	answers []*volumes.Report
	orders  []volumes.Order
	deletes int
}

func (a *fakeAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.Method == http.MethodDelete {
		a.deletes++
		return
	}
	var order volumes.Order
	_ = json.NewDecoder(r.Body).Decode(&order)
	a.orders = append(a.orders, order)
	answer := a.answers[min(len(a.orders), len(a.answers))-1]
	if answer == nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(answer)
}

func (a *fakeAgent) forgot() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.deletes > 0
}

type fakeRepositories struct{}

func (fakeRepositories) Bucket() string { return "" }

func (fakeRepositories) Access(_ context.Context, team string, r volumes.Repository, store, worker volumes.Endpoint) (volumes.Access, error) {
	return volumes.Access{Password: team + " " + r.Volume, Peer: &volumes.PeerAccess{URL: store.Addr, Ticket: "for " + worker.Addr}}, nil
}

// begin starts a snapshot of a volume on the agent "a" into a repository on another agent.
func begin(t *testing.T, patience time.Duration, store string, answers ...*volumes.Report) (*Runner, *fakeAgent) {
	agent := &fakeAgent{answers: answers}
	return beginAt(t, testenv.ServeAsMachine(t, "machine-a", agent), patience, store), agent
}

// beginAt is like begin, with a server at the address of the agent "a".
func beginAt(t *testing.T, server *httptest.Server, patience time.Duration, store string) *Runner {
	locate := func(_ context.Context, p volumes.Place) (volumes.Endpoint, error) {
		switch p.Agent {
		case "a":
			return volumes.Endpoint{Addr: server.Listener.Addr().String(), Machine: "machine-a"}, nil
		case "b":
			return volumes.Endpoint{Addr: "b:5051", Machine: "machine-b"}, nil
		}
		return volumes.Endpoint{}, fmt.Errorf("it is not registered: %w", errs.Unavailable)
	}
	r := New(t.Context(), Config{
		Team: "shop", Repositories: fakeRepositories{}, Locate: locate, Patience: patience,
		Agents: agentcall.New(server.Client().Transport.(*http.Transport)),
	})
	t.Cleanup(r.Close)
	take := &volumes.Take{Volumes: []volumes.Repository{{Store: volumes.Store{Agent: store, Host: store}, Volume: "data"}}}
	r.Perform(&effect.Effects{Operations: []effect.Operation{{ID: "1", Agent: volumes.Place{Agent: "a", Host: "a"}, Step: volumes.Step{Take: take}}}})
	return r
}

func next(t *testing.T, r *Runner) volumes.Report {
	t.Helper()
	worked, ok := r.Take(<-r.Reports())
	if !ok {
		t.Fatal("the report is for a canceled step")
	}
	return worked.Report
}

var (
	uploading = &volumes.Report{Phase: "uploading"}
	taken     = &volumes.Report{Ended: true, Snapshots: []volumes.Snapshot{{ID: "k1"}}}
)

func TestAgentKeepsReportUntilItIsSaved(t *testing.T) {
	r, agent := begin(t, time.Hour, "b", nil, uploading, uploading, nil, taken)
	if first, second := next(t, r), next(t, r); first.Phase != "uploading" || !second.Ended || second.Failure != "" {
		t.Fatalf("got %+v and %+v, want the progress once, and then the success", first, second)
	}
	if access := agent.orders[0].Access[0]; access.Password != "shop data" || access.Peer.URL != "b:5051" {
		t.Errorf("the order has %+v, want the team's key and the store's address", access)
	}
	if ticket := agent.orders[0].Access[0].Peer.Ticket; !strings.HasPrefix(ticket, "for 127.0.0.1:") {
		t.Errorf("the ticket is %q, want one for the agent that gets the order", ticket)
	}
	if agent.forgot() {
		t.Fatal("the runner deleted the step on the agent before the commit")
	}
	r.Perform(&effect.Effects{})
	testenv.Until(t, "the agent forgets the step", agent.forgot)
}

// TestOtherMachineGetsNoKeys lets a machine with a valid certificate answer at the address of the step's agent.
func TestOtherMachineGetsNoKeys(t *testing.T) {
	thief := &fakeAgent{answers: []*volumes.Report{taken}}
	report := next(t, beginAt(t, testenv.ServeAsMachine(t, "stolen", thief), time.Nanosecond, "b"))
	if report.Failure != volumes.Unreachable || !strings.Contains(report.Error, `"stolen" answers there instead`) {
		t.Errorf("got %+v, want a failure that names the other machine", report)
	}
	if len(thief.orders) > 0 {
		t.Errorf("the other machine has got %+v", thief.orders)
	}
}

func TestCancel(t *testing.T) {
	r, agent := begin(t, time.Hour, "b", uploading)
	news := <-r.Reports()
	r.Perform(&effect.Effects{Cancel: []string{"1"}})
	if _, ok := r.Take(news); ok {
		t.Error("the core got a report for a step that it has canceled")
	}
	testenv.Until(t, "the agent forgets the step", agent.forgot)
}

// The next leader goes on with the step.
func TestCloseCancelsNothing(t *testing.T) {
	r, agent := begin(t, time.Hour, "b", uploading)
	next(t, r)
	r.Close()
	if agent.forgot() {
		t.Error("the step was canceled")
	}
}

func TestFailures(t *testing.T) {
	for _, c := range []struct {
		name, store string
		answer      *volumes.Report
		want        volumes.Failure
		text        string
	}{
		{"silent agent", "b", nil, volumes.Unreachable, "agent a does not answer"},
		{"lost store", "c", taken, volumes.Unreachable, "the agent with the repository is away: c"},
		{"success without a snapshot", "b", &volumes.Report{Ended: true}, volumes.Other, "does not fit"},
		{"long ID", "b", &volumes.Report{Snapshots: []volumes.Snapshot{{ID: strings.Repeat("x", 999)}}}, volumes.Other, "does not fit"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, _ := begin(t, time.Millisecond, c.store, c.answer)
			if got := next(t, r); !got.Ended || got.Failure != c.want || !strings.Contains(got.Error, c.text) {
				t.Errorf("got %+v, want the failure %s with %q", got, c.want, c.text)
			}
		})
	}
}
