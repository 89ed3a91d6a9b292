package sitehandover

import (
	"slices"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/orchestrator/core/state"
)

// repeatTime is how long the core waits for a task's agent to confirm its host names, before it asks the master again.
const repeatTime = 5 * time.Second

// Reroute gives a running task of the service the host names that it should have now. The request is safe to repeat, so a new leader
// only compares those names with the ones that the task's agent has last confirmed.
func (h Handover) Reroute(t *state.Task) {
	if t.RoutesDigest == "" || !t.Stays() {
		return
	}
	s := h.service
	isOver := func(r sites.Route) bool { return !slices.Contains(h.names, r.Name) && !hasName(s.Current, r.Name) }
	if kept := sites.ListRoutes(slices.DeleteFunc(t.FormerRoutes.Routes(), isOver)); kept != t.FormerRoutes {
		t.Edit().FormerRoutes, t.RoutesSent = kept, time.Time{}
	}
	if t.AwaitsRoutes() && s.WhyCannotLaunch() == "" && s.DueOrRequeue(t.RoutesSent.Add(repeatTime)) {
		t.RoutesSent = s.Store.Now
		s.RequeueAt(t.RoutesSent.Add(repeatTime))
		effects := &s.Store.Effects
		effects.Reroute = append(effects.Reroute, sites.TaskRoutes{Task: t.ID, Agent: t.Agent, Routes: sites.ListRoutes(t.Routes())})
	}
}
