package placement

import (
	"slices"

	"mezzo/api/mesos/resources"
	"mezzo/orchestrator/core/state"
)

// KeepRoom takes the room that slots keep out of the offers, so that only they get it; see state.Room. UseOffers and UseGaps call it.
// Call it earlier if something else chooses before them.
func (p *Placer) KeepRoom() {
	for _, s := range state.SortedServices(p.store.Keeping) {
		for _, sl := range s.Slots {
			p.withhold(sl)
		}
	}
}

// withhold takes the unused room of a slot out of the offers, unless it has done so already.
func (p *Placer) withhold(sl *state.Slot) {
	if n, needs := sl.UnusedRoom(); n != nil && n.HasOffers() && p.withheld[sl] == nil {
		if p.withheld == nil {
			p.withheld = map[*state.Slot]resources.Quantities{}
		}
		p.withheld[sl] = needs.Minus(needs.Minus(n.Free))
		n.Take(needs)
		if needsPlace(sl, n) {
			n.KeepPlace(sl.Reserved)
		}
	}
}

// needsPlace reports whether a slot has no task that holds its place among the tasks of an agent.
func needsPlace(sl *state.Slot, n *state.Node) bool {
	return !slices.ContainsFunc(sl.Tasks, func(t *state.Task) bool { return t.Node == n })
}

// release gives a slot's room back to the offers, if the slot wants to start its next task now. It reports whether it did.
func (p *Placer) release(sl *state.Slot) bool {
	n, _ := sl.UnusedRoom()
	if n == nil || p.withheld[sl] == nil || sl.Want.Old != nil {
		return false
	}
	n.Free = n.Free.Add(p.withheld[sl])
	if needsPlace(sl, n) {
		n.ReleasePlace(sl.Reserved)
	}
	delete(p.withheld, sl)
	return true
}

// withRoomOfGroup adds to what is free on an agent the room that r.members keep there, because r.needs counts their tasks too. The
// task itself must fit without that room.
func (r *request) withRoomOfGroup(n *state.Node, free resources.Quantities) resources.Quantities {
	if len(r.withheld) == 0 || len(r.members) == 0 || !free.Contains(n.Charge(r.Version.Needs(r.Size))) {
		return free
	}
	for _, m := range r.members {
		for _, sl := range m.Slots {
			if sl.Room != nil && sl.Room.Agent == n.ID {
				free = free.Add(r.withheld[sl])
			}
		}
	}
	return free
}
