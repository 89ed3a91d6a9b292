package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/tenant"
)

// serveSnapshots returns the catalogue of one team.
func (h *handler) serveSnapshots(_ http.ResponseWriter, r *http.Request) (any, error) {
	scope, err := h.scopeOf(r)
	if err != nil {
		return nil, err
	}
	if scope.Team == api.AllTeams {
		return nil, fmt.Errorf("each team has its own snapshots; name one with --team: %w", errs.Invalid)
	}
	var names []string
	if name := r.URL.Query().Get("volume"); name != "" {
		names = []string{name}
	}
	answer := api.Catalogue{Volumes: []api.VolumeSnapshots{}}
	type result struct {
		catalogue api.Catalogue
		err       error
	}
	found, _, err := view(h, r, func(one tenant.View, _ api.Scope) []result {
		catalogue, err := one.Catalogue(names...)
		return []result{{catalogue, err}}
	})
	if len(found) > 0 {
		answer, err = found[0].catalogue, cmp.Or(err, found[0].err)
	}
	answer.Team = scope.Team
	return answer, err
}

// serveSnapshotCommand changes policies or snapshots. A snapshot copies a volume, freezes its writers and runs their hooks. So
// the caller needs the permissions for an export and an import.
func (h *handler) serveSnapshotCommand(w http.ResponseWriter, r *http.Request) (any, error) {
	var command api.SnapshotCommand
	done, err := h.readChange(w, r, &command)
	if err != nil {
		return nil, err
	}
	defer done()
	scope := api.Scope{Team: command.Team}
	if err := h.authorize(r, &scope, access.ManageServices); err != nil {
		return nil, err
	}
	if err := h.checkTeam(scope.Team); err != nil {
		return nil, err
	}
	answer, what, err := h.Tenants.CommandSnapshots(r.Context(), guard.Caller(r.Context()), scope.Team, command)
	if err == nil && what != "" {
		h.deps.Guard.Audit(r, ofSnapshotCommand(command, scope.Team, what)...)
	}
	answer.Team = scope.Team
	return answer, err
}
