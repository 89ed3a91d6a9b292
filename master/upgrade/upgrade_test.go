package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/discovery"
	"mezzo/internal/liveness"
	"mezzo/master/core"
)

// TestRequire checks that a feature waits for each machine that runs the previous release, or whose release is not known.
func TestRequire(t *testing.T) {
	master := func(revision int) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(discovery.Cluster{APIRevision: revision})
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	current, previous, dead := master(discovery.APIRevision), master(discovery.OldestRevision), "127.0.0.1:1"
	h1 := &v1.AgentInfo{Hostname: new("h1")}
	for _, c := range []struct {
		master, agent string
		recovered     []*v1.AgentInfo
		want          error
		names         string
	}{
		{current, "mezzo 0.4.0", nil, nil, ""},
		{current, "mezzo 0.3.0", nil, errs.Unsupported, "agent h1"},
		{previous, "mezzo 0.4.0", nil, errs.Unsupported, previous},
		{dead, "mezzo 0.4.0", nil, errs.Unavailable, dead},
		{dead + " " + previous, "mezzo 0.4.0", nil, errs.Unsupported, previous},
		{current, "mezzo 0.4.0", []*v1.AgentInfo{h1}, errs.Unavailable, "agent h1"},
	} {
		s := &core.Snapshot{Recovered: c.recovered, Agents: make([]core.Agent, 1)}
		s.Agents[0].Info, s.Agents[0].Release = h1, c.agent
		masters := strings.Fields(current + " " + c.master)
		g := Gate{Snapshot: func() (*core.Snapshot, error) { return s, nil }, Masters: func() []string { return masters }}
		if err := g.Require(t.Context(), "wings"); !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), c.names) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// TestSilentMasterHidesNoOther checks that Require finds a master of the previous release, although another one uses up the caller's time.
func TestSilentMasterHidesNoOther(t *testing.T) {
	previous := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(discovery.Cluster{APIRevision: discovery.OldestRevision})
	}))
	defer previous.Close()
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
	}))
	defer silent.Close()
	g := Gate{
		Snapshot: func() (*core.Snapshot, error) { return &core.Snapshot{}, nil },
		Masters:  func() []string { return []string{silent.Listener.Addr().String(), previous.Listener.Addr().String()} },
	}
	ctx, cancel := context.WithTimeout(t.Context(), liveness.Suspect) // as for a job's submission
	defer cancel()
	if err := g.Require(ctx, "wings"); !errors.Is(err, errs.Unsupported) {
		t.Errorf("got %v", err)
	}
}
