package volumemove

import (
	"cmp"
	"maps"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/timers"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
)

// This file makes replicas with data stop one at a time, so that a replicated database keeps its quorum. A
// drain, a maintenance or a rebalance stops a task with data only while all other replicas with data in its
// project are steady, which means that they have been ready for a while (see steadyFrom). A replica stops being
// steady as soon as the scheduler decides to stop its task, so the tasks take turns without a lock. That
// decision is saved before the kill is sent, so a new leader continues with the same turn. Volumes are still
// copied in parallel.
//
//	tasks that share volumes                          stop together
//	a task that can't leave its agent                 stops last, because it stays down
//	several such tasks on one agent                   stop together, unless they belong apart: no wait would help them
//	a replica that fails, or is on a lost machine     holds up the others until it is ready, or until a user stops its service
//	a global replica on a drained or lost machine     holds up the other replicas of its service in the same way
//
// The wait for a turn has no limit of its own, although a transfer gives up after waiting for an hour. A drain
// then plans a new one. `mezzo drain` cancels the drain at its deadline, and the master kills a task with data
// only if the drain has a grace period.

// wait records that a task with data must keep running until another replica is steady.
type wait struct {
	// the replica that is not steady
	awaited *state.Slot
	since   time.Time // when the wait began; it starts over while a transfer keeps the awaited replica stopped
}

func (w wait) text() string {
	return "waits until " + volume.ReplicaName(w.awaited) + " is ready, because replicas with data stop one at a time"
}

// steadyFrom returns the time from which a replica counts as steady: when it has been ready for Update.Monitor,
// or for its probation after a crash if that is longer. It returns false unless this leader has confirmed that
// the replica is ready.
func steadyFrom(sl *state.Slot) (at time.Time, ready bool) {
	i := slices.IndexFunc(sl.Tasks, (*state.Task).ConfirmedReady)
	if i < 0 {
		return at, false
	}
	return sl.Tasks[i].Ready.Add(max(sl.Tasks[i].Spec().Update.Monitor.D(), sl.Probation)), true
}

// holdsUp reports whether other replicas must wait for a replica, because it has data and should run, but is
// not steady.
func (m *Mover) holdsUp(sl *state.Slot) bool {
	if sl.ID == 0 { // a result of absentReplica
		return slices.Contains(sl.Service.Absent, state.AbsentReplica{Agent: sl.Agent, Number: sl.Number})
	}
	at, ready := steadyFrom(sl)
	return (!ready || at.After(m.store.Now)) && volume.IsMember(sl)
}

// absentReplica returns a temporary slot for a replica of a global service that is down without a slot, or nil. It holds up only its
// own service, because many global services, such as log shippers, have nothing to do with the project's databases.
func absentReplica(s *state.Service) *state.Slot {
	if len(s.Absent) == 0 || !s.Current.Spec.Global {
		return nil
	}
	return &state.Slot{Service: s, SlotRecord: state.SlotRecord{Number: s.Absent[0].Number, Agent: s.Absent[0].Agent}}
}

// firstUnsteady returns the first replica of the given services that holds up the group, or nil. It skips the
// group's own replicas, and the replicas for which excused is true. If the result is ready but not steady yet,
// it schedules a review for the time when it will be.
func (g *group) firstUnsteady(services []*state.Service, excused func(*state.Slot) bool) *state.Slot {
	for _, s := range services {
		for _, sl := range s.Slots {
			isOwn := func(t *state.Task) bool { return t.Slot == sl }
			if !g.holdsUp(sl) || slices.Contains(g.slots, sl) || slices.ContainsFunc(g.tasks, isOwn) || excused(sl) {
				continue
			}
			if at, ready := steadyFrom(sl); ready {
				g.review = timers.Earliest(g.review, at)
			}
			return sl
		}
	}
	return nil
}

// awaitTurn returns why the given tasks of the group must not stop yet, or "" if it is their turn. It records
// each task's wait, which Explain and DrainWaits show.
func (g *group) awaitTurn(tasks []*state.Task, excused func(*state.Slot) bool) string {
	found := map[*state.Project]*state.Slot{}
	why := ""
	for _, t := range tasks {
		if t.Stopping || !volume.HasData(t) {
			continue
		}
		project := t.Service().Parent
		if _, known := found[project]; !known {
			found[project] = g.firstUnsteady(project.Sorted(), excused)
		}
		w, awaited := g.waits[t], cmp.Or(found[project], absentReplica(t.Service()))
		if awaited == nil {
			delete(g.waits, t)
			continue
		}
		if w.awaited == nil || w.awaited.Service != awaited.Service || w.awaited.Number != awaited.Number || g.isUnderWay(awaited) {
			w.since = g.store.Now
		}
		w.awaited = awaited
		g.waits[t], why = w, w.text()
	}
	return why
}

// isUnderWay reports whether a transfer currently keeps a replica stopped, for example for the last pass of a
// move, or the replica's task is stopping within its grace period.
func (m *Mover) isUnderWay(sl *state.Slot) bool {
	return sl.InGrace() || slices.ContainsFunc(volume.DataOf(sl), func(v *state.Volume) bool {
		t := m.volumes.Transfers.Open(v.Name)
		return t != nil && t.Halts()
	})
}

// whyOutOfTurn returns why a transfer must wait for other replicas before it stops its tasks, or "". A move
// that the scheduler chose waits for all replicas with data in the project. Any other transfer waits only for
// the replicas of the same service, and not at all if its own task is not ready, because the transfer may be
// the repair.
func (g *group) whyOutOfTurn(t *transfer.Transfer) string {
	none := func(*state.Slot) bool { return false }
	tasks := slices.DeleteFunc(slices.Clone(g.tasks), func(task *state.Task) bool { return !g.stops(t, task) })
	if t.ChosenByScheduler() {
		return g.awaitTurn(tasks, none)
	}
	for _, task := range tasks {
		if !task.Available() || !volume.HasOwnData(task.Slot) {
			continue
		}
		if sl := g.firstUnsteady([]*state.Service{task.Service()}, none); sl != nil {
			return wait{awaited: sl}.text()
		}
	}
	return ""
}

// boundGroups returns a group for each task with data on a draining agent that no transfer can move, for
// example because the task writes to host paths.
func (m *Mover) boundGroups() (all []*group) {
	for _, n := range m.store.Cluster.Sorted() {
		if n.State != state.Draining {
			continue
		}
		for _, t := range slices.SortedFunc(maps.Keys(n.Tasks), state.CompareTasks) {
			if volume.HasData(t) && !volume.MovesWithData(t) {
				all = append(all, &group{Mover: m, slots: []*state.Slot{t.Slot}, tasks: []*state.Task{t}})
			}
		}
	}
	return all
}

// staysOn reports whether the data of a replica is on an agent, and can't leave it.
func (m *Mover) staysOn(sl *state.Slot, n *state.Node) bool {
	return slices.ContainsFunc(volume.DataOf(sl), func(v *state.Volume) bool {
		return v.On(n) && (v.IsHostPaths() || sl.Service.Current.Spec.Global || m.setbacks[v.Name].impossible)
	})
}

// stopDrained stops the tasks of a group that can't leave a draining agent, once it is their turn. These tasks
// stay down, so they go last: they also wait while their project is in moving, the set of projects in which
// other tasks must still stop for a move.
func (g *group) stopDrained(moving map[*state.Project]bool) {
	tasks := slices.DeleteFunc(slices.Clone(g.tasks), func(t *state.Task) bool {
		// The master does not repeat its drain notice for a new subscription, so assume that older tasks got
		// one.
		hasNotice := t.DrainAnnounced || t.Launched.Before(g.store.Subscribed)
		return t.Node.State != state.Draining || !t.Version.Interruptible || !hasNotice || t.Stopping
	})
	if len(tasks) == 0 {
		return
	}
	n := tasks[0].Node
	goesDownToo := func(other *state.Slot) bool {
		return g.staysOn(other, n) && !slices.ContainsFunc(tasks, func(t *state.Task) bool {
			return volume.HasData(t) && (!g.staysOn(t.Slot, n) || volume.BelongApart(t.Slot, other))
		})
	}
	isLater := func(t *state.Task) bool { return volume.HasData(t) && moving[t.Service().Parent] }
	if g.awaitTurn(tasks, goesDownToo) != "" || slices.ContainsFunc(tasks, isLater) {
		return
	}
	for _, t := range tasks {
		t.Stop("its agent is drained")
	}
}

// forgetWaits removes the waits of the tasks that have stopped, or need not stop any more.
func (m *Mover) forgetWaits() {
	maps.DeleteFunc(m.waits, func(t *state.Task, _ wait) bool { return !m.stillWaits(t) })
}

// stillWaits reports whether a task's recorded wait still applies: the task runs on a draining agent, and the
// awaited replica is not steady.
func (m *Mover) stillWaits(t *state.Task) bool {
	w, noted := m.waits[t]
	return noted && m.store.Tasks[t.ID] == t && !t.Stopping && t.Node.State == state.Draining && m.holdsUp(w.awaited)
}

// Awaited returns the replica that must become steady before a task on a draining agent may stop, or nil if the
// task is not waiting.
func (m *Mover) Awaited(t *state.Task) *state.Slot {
	if !m.stillWaits(t) {
		return nil
	}
	return m.waits[t].awaited
}

// DrainWaits returns which replicas the drain of the agents with the given IDs is waiting for, for
// api.DrainProgress.Waits. It lists one wait for each project, up to api.MaxDrainWaits. The caller fills in the
// team.
func (m *Mover) DrainWaits(now time.Time, agents []string) (all []api.DrainWait) {
	listed := map[*state.Project]bool{}
	for _, t := range slices.SortedFunc(maps.Keys(m.waits), state.CompareTasks) {
		w, project := m.waits[t], t.Service().Parent
		if !m.stillWaits(t) || !slices.Contains(agents, t.Agent) || listed[project] || len(all) == api.MaxDrainWaits {
			continue
		}
		listed[project] = true
		out := api.DrainWait{Scope: w.awaited.Service.Scope(), AgentID: t.Agent}
		out.Name, out.Awaited = volume.ReplicaName(t.Slot), volume.ReplicaName(w.awaited)
		if !m.isUnderWay(w.awaited) {
			out.Seconds = max(now.Sub(w.since).Seconds(), 0)
		}
		all = append(all, out)
	}
	return all
}
