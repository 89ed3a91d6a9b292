package httpapi

import (
	"fmt"
	"net/http"
	"slices"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/tenant"
)

// serveCommands lists the commands that the caller could give now. A caller who may only look gets an empty list, and no refusal.
func (h *handler) serveCommands(_ http.ResponseWriter, r *http.Request) (any, error) {
	scope, err := h.scopeOf(r)
	if err != nil {
		return nil, err
	}
	if scope.Team == api.AllTeams || scope.Project == "" {
		return nil, fmt.Errorf("name one project, with ?team=…&project=…: %w", errs.Invalid)
	}
	c, policy := guard.Caller(r.Context()), h.deps.Guard.Policy()
	verbs := slices.DeleteFunc([]api.Verb{api.Restart, api.Retry, api.Scale, api.RunNow, api.Rollback}, func(verb api.Verb) bool {
		if isRepair(verb) {
			return !policy.MayRepair(c, scope.Team)
		}
		return !policy.Allows(c, access.OnTeam(access.ManageServices, scope.Team))
	})
	return h.Tenants.Commands(r.Context(), c, scope, verbs)
}

// serveKillPlan tells nothing that the queue does not show, so it needs no permission to kill.
func (h *handler) serveKillPlan(_ http.ResponseWriter, r *http.Request) (any, error) {
	id, _ := api.JobOf(r.URL.Query().Get("id"))
	return viewJobs(h, r, func(one tenant.View) (api.KillPlan, error) { return one.KillPlan(id) })
}
