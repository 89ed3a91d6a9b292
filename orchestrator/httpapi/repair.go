package httpapi

import (
	"net/http"

	"mezzo/access"
	"mezzo/access/guard"
	api "mezzo/api/mezzo/services"
)

// authorizeRepair is authorize for a restart, a rollback or a recovery; see access.Policy.MayRepair.
//
// Errors: those of authorize.
func (h *handler) authorizeRepair(r *http.Request, scope *api.Scope) error {
	team, _ := h.deps.Guard.Team(r, scope.Team) // authorize reports the error
	if scope.Team != api.AllTeams && team != "" && h.deps.Guard.Policy().RepairsOnly(guard.Caller(r.Context()), team) {
		return h.authorize(r, scope, access.ViewServices)
	}
	return h.authorize(r, scope, access.ManageServices)
}

// isRepair reports whether a verb needs only access.Policy.MayRepair.
func isRepair(verb api.Verb) bool {
	return verb == api.Restart || verb == api.Rollback || verb == api.Retry
}

// authorizeCommand is authorize for the verb of a command. An operator who may only repair the team's services gets no newer image
// with a restart.
//
// Errors: those of authorize.
func (h *handler) authorizeCommand(r *http.Request, command *api.Command) error {
	if !isRepair(command.Verb) {
		return h.authorize(r, &command.Scope, access.ManageServices)
	}
	err := h.authorizeRepair(r, &command.Scope)
	command.SameImage = command.SameImage || h.deps.Guard.Policy().RepairsOnly(guard.Caller(r.Context()), command.Team)
	return err
}
