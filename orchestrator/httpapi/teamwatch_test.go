package httpapi

import (
	"encoding/json"
	"net/http"
	"testing"

	"mezzo/access"
	"mezzo/access/guard"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/testenv"
)

// TestTeamWatch watches a team that has no tenant yet.
func TestTeamWatch(t *testing.T) {
	_, h := newServer(t)
	server := testenv.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(guard.ActingAs(r.Context(), access.Caller{Principal: "a", Level: access.Admin}))
		h.deps.Guard.Serve(w, r, access.Path{Area: access.Read}, func(w http.ResponseWriter, r *http.Request) { h.Serve(w, r, h.Term) })
	}))
	other, stop := h.Tenants.WatchTeam("other")
	defer stop()
	answer, err := (&http.Client{Timeout: testenv.Timeout}).Get(server.URL + api.WatchPath + "?team=t")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	lines := json.NewDecoder(answer.Body)
	next := func() (line api.TeamUpdate) {
		if err := lines.Decode(&line); err != nil {
			t.Fatal(err)
		}
		return line
	}
	if !next().Changed {
		t.Error("the first line reports no change")
	}
	addProject(t, h.Tenants, "t")
	for !next().Changed {
		t.Log("a heartbeat")
	}
	if len(other) > 0 {
		t.Error("the watch of another team has got the change")
	}
}
