package sitehandover

import (
	"slices"

	"mezzo/orchestrator/core/state"
)

// HasHeir reports whether another service should serve one of a task's host names, or serves it already.
func HasHeir(t *state.Task) (found bool) {
	names := t.Version.Spec.Task.Hosts()
	for _, r := range t.FormerRoutes.Routes() {
		names = append(names, r.Name)
	}
	if len(names) == 0 {
		return false
	}
	t.Store().EachService(func(other *state.Service) {
		found = found || other != t.Service() && slices.ContainsFunc(names, func(name string) bool { return wants(other, name) })
	})
	return found
}
