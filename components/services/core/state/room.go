package state

import (
	"slices"

	"mezzo/api/resources"
)

// A slot that stops a working task in order to replace it keeps the room for its next tasks, until one has proven itself. Otherwise a
// service or a job that waits would take that room, and neither the update nor its rollback could start. The core holds no offer, so
// the room is safe only from the team's own tasks.

// Room is what a slot keeps on one agent.
type Room struct {
	Agent string               `json:"agent"`
	Needs resources.Quantities `json:"needs"`
}

// MakeRoom stops w.Old, and keeps the room for its replacement on an agent. On its own agent, the old version must fit again too.
func (sl *Slot) MakeRoom(w Want, n *Node, needs resources.Quantities, why string) {
	if w.Old.Node == n {
		needs = needs.Max(w.Old.Needs)
	}
	r := sl.Edit()
	r.Busy, r.Room = true, &Room{Agent: n.ID, Needs: needs}
	sl.Service.Store.Keeping[sl.Service] = true
	w.Old.Stop(why)
}

// keepsRoom reports whether the slot's Room counts.
func (sl *Slot) keepsRoom() bool {
	return sl.Room != nil && !sl.Retired && !sl.Service.Removed && !sl.Service.Halted()
}

// UnusedRoom returns what the slot keeps beyond the tasks that stay there. n is nil if there is no such room.
func (sl *Slot) UnusedRoom() (n *Node, needs resources.Quantities) {
	if !sl.keepsRoom() {
		return nil, nil
	}
	n, needs = sl.Service.Store.Cluster.Nodes[sl.Room.Agent], sl.Room.Needs
	for _, t := range sl.Tasks {
		if t.Node == n && !t.Stopping {
			needs = needs.Minus(t.Needs)
		}
	}
	return n, needs
}

// NoteRoom records in Store.Keeping whether a slot of the service keeps room.
func (s *Service) NoteRoom() {
	if slices.ContainsFunc(s.Slots, (*Slot).keepsRoom) {
		s.Store.Keeping[s] = true
	} else if s.Store.Keeping[s] {
		delete(s.Store.Keeping, s)
		s.Store.ReviveOffers()
	}
}
