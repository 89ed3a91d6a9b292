package upgrade

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
)

// TestGate checks that the release is raised only when all machines are known to run it, and that nobody is asked after that.
func TestGate(t *testing.T) {
	master := func(revision int) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if revision == 0 {
				panic(http.ErrAbortHandler)
			}
			_ = json.NewEncoder(w).Encode(discovery.Cluster{APIRevision: revision})
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	current, previous, broken := master(discovery.APIRevision), master(discovery.OldestRevision), master(0)
	type step struct {
		master       string
		agents, save error
		names        string // what the refusal names; empty if there is none
	}
	var s step
	saved := 0
	g := New(Deps{
		CheckAgents: func() error { return s.agents },
		Masters:     func() []string { return []string{"this one", current, s.master} },
		Raise: func() error {
			if s.save == nil {
				saved++
			}
			return s.save
		},
	}, false)
	for _, s = range []step{
		{master: previous, names: previous + " runs an earlier release"},
		{master: broken, names: broken + " does not answer"},
		{master: current, agents: errors.New("agent h1"), names: "agent h1"},
		{master: current, save: errors.New("no quorum"), names: "no quorum"},
		{master: current},
		{master: broken, agents: errors.New("agent h1")},
	} {
		err, open := g.RequireCurrent(t.Context(), "wings"), s.names == ""
		if g.IsCurrent() != open || (saved == 1) != open {
			t.Errorf("%+v: the cluster is current: %t; saved %d times", s, g.IsCurrent(), saved)
		}
		if errors.Is(err, errs.Unsupported) == open || err != nil && !strings.Contains(err.Error(), s.names) {
			t.Errorf("%+v: got %v", s, err)
		}
	}
}
