package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"mezzo/access/guard"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	"mezzo/orchestrator/tenant"
)

// serveOwners says which of the teams that the caller may see have a name.
func (h *handler) serveOwners(_ http.ResponseWriter, r *http.Request) (any, error) {
	q, c := r.URL.Query(), guard.Caller(r.Context())
	names := api.Names{
		Project: q.Get("project"), Data: q.Get("data"), Service: q.Get("service"), Job: q.Get("job"), Volume: q.Get("volume"),
	}
	visible := func(team string) bool { return h.Tenants.Visible(c, team) }
	parts, unknown, err := tenant.Gather(r.Context(), h.Tenants, visible, func(one tenant.View) bool { return one.Has(c, names) })
	answer := api.Owners{Teams: []string{}, Unknown: api.Unknown{UnknownTeams: unknown}}
	for _, p := range parts {
		if p.Value {
			answer.Teams = append(answer.Teams, p.Team)
		}
	}
	host, _ := sites.ParseName(q.Get("site")) // no team has an invalid one
	if team := h.Names.All()[host].Team; visible(team) {
		answer.Teams = slices.Compact(slices.Sorted(slices.Values(append(answer.Teams, team))))
	}
	return answer, err
}

// lacksTeam reports whether a GET is about all teams only because its caller has no team.
func (h *handler) lacksTeam(r *http.Request) bool {
	named := cmp.Or(r.URL.Query().Get("team"), r.Header.Get(teams.Header))
	team, _ := h.deps.Guard.Policy().Team(guard.Caller(r.Context()), named)
	return team == ""
}
