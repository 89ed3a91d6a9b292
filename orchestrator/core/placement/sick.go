package placement

import (
	"slices"

	"mezzo/api/wire/condition"
	"mezzo/orchestrator/core/state"
)

// This file has the rules for agents with conditions. See docs/design/machines.md#sick-agents.

// sick returns the Reason for an agent with some types of conditions.
func sick(types string) Reason {
	return Reason{Code: Unavailable, Text: "reports " + types + " (see `mezzo agents`)"}
}

// checkRestart rejects an agent whose health check program fails, unless the task belongs there. An update or a move is new work, so
// it stops no task for such an agent.
func (r *request) checkRestart(n *state.Node) Reason {
	if r.ifHealthy || !n.TakesOnlyRestarts() {
		return Reason{}
	}
	if isRestart := r.Old == nil; isRestart && (r.ranOn(n) || r.hasDataOn(n)) {
		return Reason{}
	}
	return sick(condition.CheckFailing)
}

// ranOn reports whether the task restarts a replica of a service whose last task was on an agent. A job's retry is new work.
func (r *request) ranOn(n *state.Node) bool {
	sl := r.slot
	if sl.Service.OneOff != nil || r.Version.Spec.Job != nil {
		return false
	}
	hasRoom, wasLast := sl.Room != nil && sl.Room.Agent == n.ID, sl.Last != nil && sl.Last.Agent == n.ID
	return sl.Agent == n.ID || hasRoom || wasLast || slices.ContainsFunc(sl.Tasks, func(t *state.Task) bool { return t.Node == n })
}

// hasDataOn reports whether volumes bind the task to an agent.
func (r *request) hasDataOn(n *state.Node) bool {
	k := &r.store().Cluster
	return slices.ContainsFunc(r.slot.Volumes(r.Version), func(name string) bool {
		v := r.store().Volumes[name]
		return v != nil && k.Home(v) == n
	})
}

// restartInPlace returns the offered agent with a failing health check on which a replica restarts, or nil. If a healthy agent suits
// the replica, that one has a moment to make an offer.
func (x *search) restartInPlace(r *request) *state.Node {
	k := &x.store.Cluster
	i := slices.IndexFunc(k.Offered, func(n *state.Node) bool { return n.TakesOnlyRestarts() && r.fits(n) })
	if i < 0 {
		return nil
	}
	if until := r.slot.Since.Add(2 * PatienceTime); x.store.Now.Before(until) && x.anyHealthyAgent(r) {
		x.store.ReviveOffersAt(until)
		return nil
	}
	return k.Offered[i]
}

func (p *Placer) anyHealthyAgent(r *request) bool {
	return slices.ContainsFunc(p.store.Cluster.Sorted(), func(n *state.Node) bool { return n.TakesTasks() && r.passes(n, suitability) })
}

// lacksHealthyAgent reports whether some agents are sick, and none of the others suits a task.
func (p *Placer) lacksHealthyAgent(r *request) bool {
	return len(p.store.Cluster.Sick) > 0 && !p.anyHealthyAgent(r)
}

// Stall reports whether only sick agents suit the task that replaces w.Old, and returns what its slot then wants.
func (p *Placer) Stall(sl *state.Slot, w state.Want) (stalled state.Want, only bool) {
	w.Kind, w.Stalled = state.WantRoom, true
	return w, p.lacksHealthyAgent(&request{Want: w, slot: sl, volumes: p.volumes}) && p.suitsSickAgent(sl, w)
}

// PauseDeadline keeps the deadline of a service's rollout from running while the rollout waits only for sick agents. It starts again
// in full afterwards.
func (p *Placer) PauseDeadline(s *state.Service) {
	waits := p.awaitsOnlySickAgents(s)
	if waits || s.AwaitsSickAgent {
		s.RestartDeadline()
	}
	s.AwaitsSickAgent = waits
}

func (p *Placer) awaitsOnlySickAgents(s *state.Service) bool {
	agents := p.store.Cluster.Sick
	if len(agents) == 0 || slices.ContainsFunc(s.Slots, isOnTrial) {
		return false
	}
	if s.Current.Spec.Global && len(s.Slots) == 0 { // A sick agent gets no slot.
		return slices.ContainsFunc(agents, func(n *state.Node) bool { return Eligible(s.Current, n) })
	}
	return slices.ContainsFunc(s.Slots, p.awaitsSickAgent)
}

// isOnTrial reports whether a slot runs a task that has yet to prove itself. The deadline must still catch a version that never does.
func isOnTrial(sl *state.Slot) bool {
	t := sl.Staying()
	return t != nil && t.Runs() && !t.IsProven() && t.Version.IsCurrent()
}

// awaitsSickAgent reports whether a slot's launch is stuck on a sick agent, or the slot wants a task that a sick agent could run.
func (p *Placer) awaitsSickAgent(sl *state.Slot) bool {
	if t := sl.Staying(); t != nil && t.Running.IsZero() {
		return t.Node.CannotLaunch()
	}
	return sl.Wants() && p.suitsSickAgent(sl, sl.Want)
}

// suitsSickAgent reports whether a sick agent would take a task if it were healthy and empty.
func (p *Placer) suitsSickAgent(sl *state.Slot, w state.Want) bool {
	r := &request{Want: w, slot: sl, volumes: p.volumes, needs: w.Version.Needs(w.Size), ifHealthy: true}
	return slices.ContainsFunc(p.store.Cluster.Sick, func(n *state.Node) bool {
		return r.passes(n, suitability) && !r.checkSize(n).Rejects()
	})
}
