package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/verdict"
	"mezzo/orchestrator/tenant"
)

func (h *handler) serveVerdict(w http.ResponseWriter, r *http.Request) (any, error) {
	var wait api.Wait
	done, err := h.readChange(w, r, &wait)
	if err != nil {
		return nil, err
	}
	defer done()
	scope := api.Scope{Team: wait.Team, Project: wait.Project}
	if err := h.authorize(r, &scope, access.ViewServices); err != nil {
		return nil, err
	}
	if scope.Project == "" || scope.Team == api.AllTeams {
		return nil, fmt.Errorf("name one project of one team: %w", errs.Invalid)
	}
	isListed := map[string]bool{}
	for _, c := range wait.Changes {
		if isListed[c.Service] { // Each change costs a pass over all tasks of its service.
			return nil, fmt.Errorf("changes: %q appears twice: %w", c.Service, errs.Invalid)
		}
		isListed[c.Service] = true
	}
	var project *api.Project
	var releases []api.Release
	err = h.Tenants.ReadEach(r.Context(), func(team string) bool { return team == scope.Team }, func(one tenant.View) {
		if all := one.Projects(scope); len(all) > 0 {
			project, releases = &all[0], one.Releases(scope)
		}
	})
	return verdict.Judge(time.Now(), &wait, project, releases), err
}
