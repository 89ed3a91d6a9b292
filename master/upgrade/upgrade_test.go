package upgrade

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/discovery"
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
