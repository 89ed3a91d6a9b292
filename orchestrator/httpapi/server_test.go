package httpapi

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
	"mezzo/internal/agentcall"
	"mezzo/internal/liveness"
	"mezzo/orchestrator/budget"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/eventlog"
	"mezzo/orchestrator/hostnames"
	"mezzo/orchestrator/tenant"
	"mezzo/replog/state"
)

// silentMaster is a master without tasks or secrets that answers only GET_AGENTS, with an empty list. So no tenant subscribes.
type silentMaster struct{}

func (silentMaster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call master.Call
	if body, _ := io.ReadAll(r.Body); proto.Unmarshal(body, &call) != nil || call.GetType() != master.Call_GET_AGENTS {
		w.WriteHeader(http.StatusInternalServerError)
	}
}
func (silentMaster) Secret(_, _ string) ([]byte, error)           { return nil, errs.NotFound }
func (silentMaster) IsCurrent() bool                              { return true }
func (silentMaster) RequireCurrent(context.Context, string) error { return nil }

func (silentMaster) KeepPorts(ids.FrameworkID, []*v1.Port) error { return nil }

func (silentMaster) SetRoutes(ids.FrameworkID, []sites.TaskRoutes) error { return nil }

func (silentMaster) Tasks(func(*v1.FrameworkInfo) bool, func(*v1.Task)) error { return nil }

// agreeableStore accepts every transaction.
type agreeableStore struct{ unusedStore }

// unusedStore renames the interface, whose own name is also that of a method.
type unusedStore interface{ state.Store }

func (agreeableStore) Commit(_ context.Context, txn state.Txn) (newest []state.Variable, ok bool, err error) {
	for _, v := range txn.Put {
		newest = append(newest, state.Restore(v.Name(), v.Version()+1, v.Value()))
	}
	return newest, true, nil
}

// newServer returns a function that serves a request of an admin on a leader with an empty log, and the handler of those requests.
// The team "failed" refuses all requests.
func newServer(t *testing.T) (serve func(w http.ResponseWriter, login, method, target string), h *handler) {
	t.Helper()
	log, path := slog.New(slog.DiscardHandler), filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(path, []byte(`{"credentials": [{"principal": "a", "secret": "a"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	g, err := guard.New(guard.Config{Login: guard.Logins{Read: true}, Credentials: path}, guard.Deps{Log: log, Audit: log})
	if err != nil {
		t.Fatal(err)
	}
	client := cluster.NewClient(silentMaster{}, g, agentcall.New(liveness.Transport(nil)))
	spending, events := budget.New(ledger.New(nil)), eventlog.New()
	observer := cluster.NewObserver(t.Context(), cluster.Deps{
		Log: log, Client: client, Judged: func() <-chan struct{} { return nil }, Changed: func() {},
	})
	names, _ := hostnames.Open(t.Context(), hostnames.Deps{}, nil)
	tenants := tenant.NewSet(t.Context(), tenant.Config{Suspended: []string{"failed"}}, tenant.Deps{
		Log: log, Store: agreeableStore{}, Stored: func(string) []state.Variable { return nil },
		Master: silentMaster{}, Guard: g, Budget: spending, Cluster: client, Observer: observer, Events: events, Names: names,
	})
	tenants.Start()
	t.Cleanup(tenants.Wait)
	h = &handler{
		New(Deps{Guard: g, Budget: spending, Cluster: client}),
		&Term{Done: t.Context().Done(), Tenants: tenants, Observer: observer, Events: events, Names: names},
	}
	return func(w http.ResponseWriter, login, method, target string) {
		ctx := guard.ActingAs(t.Context(), access.Caller{Principal: login, Level: access.Admin})
		r := httptest.NewRequestWithContext(ctx, method, target, strings.NewReader("{"))
		g.Serve(w, r, access.Path{Area: access.Read}, func(w http.ResponseWriter, r *http.Request) { h.Serve(w, r, h.Term) })
	}, h
}

// addProject gives a team a project with one service.
func addProject(t *testing.T, to *tenant.Set, team string) {
	t.Helper()
	task := spec.Task{Image: spec.Image{Name: "x"}, NetworkMode: spec.NoNetwork}
	s := &api.Submission{Project: spec.Project{Name: team + "-project", Services: []spec.Service{{Name: "s", Task: task}}}}
	if _, err := to.Submit(t.Context(), access.Caller{Principal: "root", Level: access.Admin}, team, s, false /* dryRun */); err != nil {
		t.Fatal(err)
	}
}
