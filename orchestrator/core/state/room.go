package state

import (
	"slices"
	"time"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
)

// A replica whose task ends keeps that task's capacity, its "room": after a crash until the next launch has arrived, and in an
// update until a new task is proven. Otherwise a waiting service or job could take the freed resources, and the
// replica would stay down. Package placement keeps the room from the team's own tasks. The master keeps it from
// other frameworks, as long as the scheduler lists it as a vacancy.

// Room is the capacity that a slot keeps on one agent.
type Room struct {
	Agent string               `json:"agent"`
	Needs resources.Quantities `json:"needs"`
	Freed time.Time            `json:"freed,omitzero"` // when the slot's latest task ended; zero if none has ended since the slot has the room
}

// MakeRoom stops the task w.Old, and keeps the resources needs on the agent n for its replacement. If n is the old
// task's agent, it keeps at least the old task's resources, so that a rollback fits too. why is passed to
// Task.Stop.
func (sl *Slot) MakeRoom(w Want, n *Node, needs resources.Quantities, why string) {
	if w.Old.Node == n {
		needs = needs.Max(w.Old.Needs)
	}
	r := sl.Edit()
	r.Busy, r.Room = true, &Room{Agent: n.ID, Needs: needs}
	sl.Service.Store.Keeping[sl.Service] = true
	w.Old.Stop(why)
}

// KeepRoomOf keeps the capacity of the slot's task t, which has ended, if the slot will need it for a new task.
func (sl *Slot) KeepRoomOf(t *Task) {
	restarts := sl.Done == "" && !sl.Retired && sl.Staying() == nil
	// An agent that has just reconnected may still be Suspect, because its status can overtake the master's list of agents.
	usable := t.Node.Verdict < Missing && !t.DrainAnnounced
	if restarts && usable && sl.Room == nil {
		sl.Edit().Room = &Room{Agent: t.Agent, Needs: t.Needs}
	}
	if r := sl.Room; r != nil {
		sl.Edit().Room = &Room{Agent: r.Agent, Needs: r.Needs, Freed: t.Store().Now}
	}
}

// DropRoom gives up the slot's room, unless an update or a launch that is still on its way may need it.
func (sl *Slot) DropRoom() {
	if sl.Room != nil && !sl.Busy && !slices.ContainsFunc(sl.Tasks, sl.Room.awaits) {
		sl.Edit().Room = nil
	}
}

// awaits reports whether t was launched into the room, and its agent has not reported it yet. The master may still refuse that
// launch, or lose it in a failover.
func (r *Room) awaits(t *Task) bool {
	return t.Agent == r.Agent && t.State == v1.TaskState_TASK_STAGING && !t.Stopping
}

// Vacancies returns the room of all slots that the master must keep, by agent: the unused room, and the room of launches that may
// not have reached the master. It leaves out borrowed resources.
func (st *Store) Vacancies() map[string]resources.Quantities {
	var all map[string]resources.Quantities
	for s := range st.Keeping { // The order does not affect the sums.
		for _, sl := range s.Slots {
			_, needs := sl.roomBeside(func(t *Task) bool { return !t.Stopping && !sl.Room.awaits(t) })
			if len(needs) == 0 || sl.Room.Needs.Get(RevocableCPUs)+sl.Room.Needs.Get(RevocableMem) > 0 {
				continue
			}
			if all == nil {
				all = map[string]resources.Quantities{}
			}
			all[sl.Room.Agent] = all[sl.Room.Agent].Add(needs)
		}
	}
	return all
}

// keepsRoom reports whether the slot has a Room and can still use it. It can't if it is retired, or its service is
// removed or halted.
func (sl *Slot) keepsRoom() bool {
	return sl.Room != nil && !sl.Retired && !sl.Service.Removed && !sl.Service.StoppedOrResuming()
}

// UnusedRoom returns the agent on which the slot keeps capacity, and the part of that capacity which the slot's
// tasks don't occupy. Tasks that are stopping count as gone, and so does a launch that a failover may have lost.
// n is nil if the slot keeps no capacity, or the agent is unknown.
func (sl *Slot) UnusedRoom() (n *Node, needs resources.Quantities) {
	return sl.roomBeside(func(t *Task) bool { return !t.Stopping && (!t.Unheard() || !sl.Room.awaits(t)) })
}

// roomBeside is UnusedRoom, and counts only the tasks for which occupies is true.
func (sl *Slot) roomBeside(occupies func(*Task) bool) (n *Node, needs resources.Quantities) {
	if !sl.keepsRoom() {
		return nil, nil
	}
	n, needs = sl.Service.Store.Cluster.Nodes[sl.Room.Agent], sl.Room.Needs
	for _, t := range sl.Tasks {
		if t.Node == n && occupies(t) {
			needs = needs.Minus(t.Needs)
		}
	}
	return n, needs
}

// NoteRoom records in Store.Keeping whether any slot of the service keeps capacity. When the last slot stops doing
// so, it asks for new offers, because other tasks may now fit.
func (s *Service) NoteRoom() {
	if slices.ContainsFunc(s.Slots, (*Slot).keepsRoom) {
		s.Store.Keeping[s] = true
	} else if s.Store.Keeping[s] {
		delete(s.Store.Keeping, s)
		s.Store.ReviveOffers()
	}
}
