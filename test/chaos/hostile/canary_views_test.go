package hostile

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	api "mezzo/api/mezzo/views"
)

// useViews uses each path of the read API with and without the victim's names, and keeps watching those without.
func (p *prober) useViews(victim known) {
	named := func(path string, pairs ...string) string {
		q := url.Values{}
		for pair := range slices.Chunk(pairs, 2) {
			q.Set(pair[0], victim[pair[1]])
		}
		return path + "?" + q.Encode()
	}
	watched := []string{
		"overview", "attention?limit=1000", "search?q=canary&limit=1000", "tasks?limit=1000", "tasks?archive=true", "agents", "frameworks",
		"roles", "volumes?limit=1000", "masters", "services", "shares", "map/layout", "/services?team=*", named("agent", "id", "agent_id"),
	}
	for _, target := range append([]string{
		"me", "map", "history", named("me", "team", "team"), named("tasks", "team", "team"), named("volumes", "team", "team"),
		named("tasks", "for_team", "team"), named("volumes", "for_team", "team"), named("executors", "for_team", "team"),
		"volumes?q=off",
		named("lookup", "ref", "run"), named("task", "id", "run"), named("services", "team", "team"), named("role", "id", "team"),
		named("task", "id", "task_id"), named("task", "id", "task_id", "framework", "framework_id", "agent", "agent_id"),
		named("task", "id", "ended_task"), named("framework", "id", "framework_id"), named("explain", "id", "framework_id"),
		"roles?teams=true", named("quota-plan", "id", "role"), named("search", "q", "run"),
		named("role", "id", "role"), named("tasks", "agent", "agent_id"), named("tasks", "framework", "framework_id"),
		named("tasks", "role", "role"), named("tasks", "principal", "principal"), named("frameworks", "role", "role"),
		named("volumes", "role", "role"), named("search", "q", "task_id"), "executors", "tasks?records_since=1970-01-01T00:00:00Z",
		named("lookup", "ref", "task_id"), named("lookup", "ref", "ended_task") + "&archive=true", "lookup?ref=canary&current=true",
		"frameworks?ref=canary", named("agents", "ref", "agent_id"), named("tasks", "prefix", "task_id"),
		named("history", "task", "task_id"), named("history", "role", "role"), named("history", "agent", "agent_id"),
		named("history", "team", "team", "project", "project"),
	}, watched...) {
		path, _, _ := strings.Cut(target, "?")
		p.send(api.Path+"/"+path, http.MethodGet, p.cluster.Master, api.Path+"/"+target, http.Header{}, nil)
	}
	if p.own != nil { // the answer names the frameworks that use the agents
		p.send(api.Path+"/explain", http.MethodGet, p.cluster.Master, api.Path+"/explain?id="+p.own.info.GetId().GetValue(), http.Header{}, nil)
	}
	p.readEvents(api.Path + "/watch?" + url.Values{"get": watched}.Encode())
}

// checkViews checks that the owner has found her canaries in the read API, so the search for leaks covers it.
func checkViews(t *testing.T, found map[string][]string) {
	wanted := map[string]string{
		"tasks": "a task's ID", "task": "the output of a task", "agent": "the role", "frameworks": "the framework's name", "roles": "the role",
		"volumes": "Resource.disk.persistence.id", "search": "a service", "attention": "a task's ID", "watch": "a task's ID",
		"lookup": "a task's ID",
	}
	for _, path := range slices.Sorted(maps.Keys(wanted)) {
		if !slices.Contains(found["the master's "+api.Path+"/"+path], wanted[path]) {
			t.Errorf("ann does not see %s in %s/%s", wanted[path], api.Path, path)
		}
	}
}
