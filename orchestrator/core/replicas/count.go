package replicas

import (
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
)

// slotFacts says which kinds of tasks a slot has.
type slotFacts struct {
	unheard  bool // its state is still to come
	outdated bool // of another version, and not lost
	stopping bool // and not lost
	// The other fields describe the tasks of the current version that stay.
	launched, running, ready, proven, misplaced bool
}

func (p *pass) factsOf(sl *state.Slot) (f slotFacts) {
	for _, t := range sl.Tasks {
		f.unheard = f.unheard || t.Unheard() && t.Node.Verdict < state.Missing
		if t.Lost() || p.lingers(t) {
			continue
		}
		f.outdated = f.outdated || !t.Version.IsCurrent()
		f.stopping = f.stopping || t.Stopping
		if t.Version.IsCurrent() && !t.Stopping {
			f.launched = true
			f.running = f.running || !t.Running.IsZero()
			f.ready = f.ready || t.Available()
			f.proven = f.proven || t.IsProven() && t.ConfirmedReady()
			f.misplaced = f.misplaced || t.Movable(t.Version) && placement.Misplaced(sl.Service.Current, t.Node)
		}
	}
	return f
}

// count adds a slot that has just been reconciled.
func (p *pass) count(n *state.ReplicaCounts, sl *state.Slot) {
	add := func(counter *int, counts bool) {
		if counts {
			*counter++
		}
	}
	f, serving, unplaced := p.factsOf(sl), sl.Available(), sl.Unplaced()
	failed := sl.FailedIn == sl.Service.Rollout.ID
	mustChange := f.outdated || f.stopping || f.misplaced
	unproven := f.launched && !f.proven
	comingUp := !serving && !unplaced
	pending := sl.Busy || unproven || comingUp
	if sl.Stranded() && (!sl.Wants() || unplaced) { // The update must not wait for a machine that may never return.
		pending = false
	}
	n.Slots++
	n.Unconfirmed = n.Unconfirmed || f.unheard
	add(&n.Serving, serving)
	add(&n.Running, f.running)
	add(&n.Ready, f.ready)
	add(&n.Proven, (f.proven || sl.Done == api.Succeeded) && !mustChange)
	add(&n.Outdated, f.outdated && !failed)
	add(&n.InFlight, pending && !failed && sl.Done == "")
	add(&n.Failed, failed)
	add(&n.Stranded, sl.Agent != "" && sl.Stranded())
	add(&n.Unplaced, unplaced && !f.outdated)
	add(&n.Completed, sl.Done == api.Succeeded)
	add(&n.GaveUp, sl.Done == api.GaveUp)
}
