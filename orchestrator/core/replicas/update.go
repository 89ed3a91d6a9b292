package replicas

import (
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/resize"
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/stopfirst"
	"mezzo/orchestrator/core/volume"
)

// surgeTime is how long an update waits for room beside the old task before it stops that task first.
const surgeTime = 30 * time.Second

// portPollTime is how often an update checks whether another service has given up a port that the update needs.
const portPollTime = time.Second

// replace reconciles a slot that has its turn in an update, and still has only the old task.
func (p *pass) replace(sl *state.Slot, old *state.Task, v *state.Version) state.Want {
	if p.WhyCannotLaunch() != "" || !p.DueOrRequeue(sl.NotBefore) {
		return state.Want{}
	}
	w := p.wantFor(state.WantSurge, v, old, false /* move */)
	if old.Serving() && !mustLeave(old, v) && resize.TakeVersion(old, v, w.Size) { // A failing task could not prove the new size.
		return state.Want{}
	}
	if holder, _ := stopfirst.PortHolder(v); holder != nil { // Neither more capacity nor the end of old would help.
		p.RequeueAt(p.Store.Now.Add(portPollTime))
		return state.Want{}
	}
	if stalled, only := p.placer.Stall(sl, w); only { // That is no lack of capacity, for which old would stop first.
		sl.DropPull()
		return stalled
	}
	if !stopfirst.StopsFirst(old, v) {
		if !p.hasWaitedForRoom(sl, w) && !p.noAgentLeft(sl, v) {
			p.RequeueAt(p.Store.Now.Add(p.roomTime()))
			return w
		}
		if p.mustSpare(sl) {
			isAhead := func(other *state.Slot) bool { return other != sl && holdsCrampedTurn(other) }
			w.Spares = !slices.ContainsFunc(p.Slots, isAhead) && old.Node.Total.Contains(v.Needs(w.Size))
			return w
		}
		if !p.takeCrampedTurn(sl) {
			return w
		}
		if !p.Rollout.Cramped {
			p.Edit().Rollout.Cramped = true
			p.Report(api.RolloutEvent, "no capacity for a new task beside the old one; old tasks stop first where that frees enough")
		}
	}
	if pull, done := p.pullFirst(sl, old, v); !done {
		return pull
	}
	if p.names.Needs(old) && p.names.MayDelayUpdate() {
		p.names.DelayUpdate()
		return state.Want{}
	}
	if volume.HasMembers(p.Service) {
		if p.down >= volume.MayBeDown(p.Service) {
			return state.Want{}
		}
		p.down++
	}
	w.Kind = state.WantRoom
	if p.fitsInPlace(sl, w) {
		sl.MakeRoom(w, old.Node, nil, "its new version needs its place")
		p.MarkDirty()
		return state.Want{}
	}
	return w
}

// takerOf returns the service for which a task must stop without its turn, or ""; see stopfirst.TakerOf.
func (p *pass) takerOf(t *state.Task) string {
	if _, known := p.takers[t.Version]; !known && p.WhyCannotLaunch() == "" {
		p.takers[t.Version] = stopfirst.TakerOf(t.Version)
	}
	return p.takers[t.Version]
}

// yieldPort stops a task whose port another service needs first. If pulls is set, the slot gets its new image before that.
func (p *pass) yieldPort(sl *state.Slot, t *state.Task, pulls bool) state.Want {
	if pulls {
		if !p.DueOrRequeue(sl.NotBefore) || rollout.MustStop(p.Service) {
			return state.Want{}
		}
		if pull, done := p.pullFirst(sl, t, p.Current); !done {
			return pull
		}
		sl.Edit().Turn = p.Rollout.ID
	}
	t.Stop(p.takerOf(t) + " takes over its port")
	p.MarkDirty()
	return state.Want{}
}

// mustSpare reports whether the old task of a slot must not stop for lack of capacity, because it is the last ready one. If the user
// has agreed to that outage, the rollout's order is stop-first instead; see package admission. A rollback waits for no answer.
func (p *pass) mustSpare(sl *state.Slot) bool {
	isRollback := p.Rollout.WentBack() || p.Rollout.Trigger == state.Revert
	servesToo := func(other *state.Slot) bool { return other != sl && other.Available() }
	return !isRollback && sl.Available() && !slices.ContainsFunc(p.Slots, servesToo)
}

// takeCrampedTurn reports whether the old task of a slot may stop now for lack of capacity. One slot at a time does that, until its new
// task has proven itself or has failed.
func (p *pass) takeCrampedTurn(sl *state.Slot) bool {
	if p.cramped == nil {
		p.cramped = sl
		if i := slices.IndexFunc(p.Slots, holdsCrampedTurn); i >= 0 {
			p.cramped = p.Slots[i]
		}
	}
	return p.cramped == sl
}

// holdsCrampedTurn reports whether a slot has begun to stop its old task first, and its new task has neither proven itself nor failed.
func holdsCrampedTurn(sl *state.Slot) bool {
	stopsFirst := sl.Room != nil || sl.Pull != nil || sl.Want.Kind == state.WantRoom
	return stopsFirst && sl.Busy && !sl.Retired && sl.FailedIn != sl.Service.Rollout.ID
}

// hasWaitedForRoom reports whether a slot has wanted w for so long that its old task should stop first.
func (p *pass) hasWaitedForRoom(sl *state.Slot, w state.Want) bool {
	wanted := sl.Want.Old == w.Old && sl.Want.Version == w.Version && !sl.Want.Stalled
	return sl.Pull != nil || wanted && p.DueOrRequeue(sl.Since.Add(p.roomTime()))
}

// fitsInPlace reports whether the end of the old task alone makes room for the new one.
func (p *pass) fitsInPlace(sl *state.Slot, w state.Want) bool {
	n, least := w.Old.Node, w.Version.Needs(sl.LeastSize(w.Version, w.Size))
	return n.State == state.Active && !p.placer.Check(sl, w, n).Rejects() && w.Old.Needs.Contains(n.Charge(least))
}

// roomTime returns how long an update waits for room beside an old task.
func (p *pass) roomTime() time.Duration {
	if p.Rollout.Cramped {
		return state.UnplacedTime
	}
	return surgeTime
}

// noAgentLeft reports whether MaxPerAgent keeps the slot from starting a further task on any agent.
func (p *pass) noAgentLeft(sl *state.Slot, v *state.Version) bool {
	if v.Spec.Placement.MaxPerAgent == 0 {
		return false
	}
	if p.roomless == nil || sl.Agent != "" {
		w := state.Want{Kind: state.WantSurge, Version: v}
		none := !p.placer.AnyAgent(sl, w, nil)
		stopping := slices.ContainsFunc(p.Slots, func(other *state.Slot) bool { return len(other.Tasks) > 1 })
		p.roomless = new(none && !stopping)
	}
	return *p.roomless
}

// endTurn frees the slot's share of Update.Parallelism.
func (p *pass) endTurn(sl *state.Slot) {
	if sl.Busy {
		r := sl.Edit()
		r.Busy, r.Room = false, nil
		p.Edit().Rollout.NextTurn = p.Store.Now.Add(p.Rollout.Policy.Delay.D())
	}
}

// giveTurns lets as many slots begin their update as the policy allows. With a delay, they go in batches.
func (p *pass) giveTurns() {
	r := &p.Rollout
	if len(p.queue) == 0 || rollout.MustStop(p.Service) {
		return
	}
	p.putSickAgentsLast()
	if r.Policy.Delay > 0 && (p.Counts.InFlight > 0 || !p.DueOrRequeue(r.NextTurn)) {
		return
	}
	for _, sl := range p.queue[:min(len(p.queue), max(r.Policy.Parallelism-p.Counts.InFlight, 0))] {
		if p.RequeueIfJournalFull() {
			return
		}
		record := sl.Edit()
		record.Turn, record.Busy = r.ID, true
		p.MarkDirty()
	}
}

// putSickAgentsLast keeps a replica that waits for its sick agent from holding up the update of the others. It gives its turn back.
func (p *pass) putSickAgentsLast() {
	onSickAgent := func(sl *state.Slot) bool {
		return slices.ContainsFunc(sl.Tasks, func(t *state.Task) bool { return len(t.Node.Faults) > 0 })
	}
	healthy := slices.DeleteFunc(slices.Clone(p.queue), onSickAgent)
	if len(healthy) == 0 {
		return
	}
	p.queue = healthy
	for _, sl := range p.Slots {
		if sl.Busy && sl.Want.Stalled && onSickAgent(sl) {
			r := sl.Edit()
			r.Turn, r.Busy = 0, false
			p.MarkDirty()
		}
	}
}
