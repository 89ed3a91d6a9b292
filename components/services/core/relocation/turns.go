package relocation

import (
	"maps"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/transfer"
	"mezzo/components/services/core/volume"
	"mezzo/internal/timers"
)

// Drains, maintenance and rebalances stop a task with data only while all other replicas with data of its project are steady. A
// replica is not steady from the moment when the core stops its task, so the tasks take turns without a lock. That moment is
// saved before the kill is sent, so a new leader goes on with the same turn. Volumes are still copied side by side.
//
//	tasks that share volumes                          stop together
//	a task that can't leave its agent                 stops last, because it stays down
//	several such tasks on one agent                   stop together, unless they belong apart: no wait would help them
//	a replica that fails, or is on a lost machine     holds up the others until it is ready, or until a user stops its service
//
// The core waits without a limit. `mezzo drain` cancels the drain at its deadline, and the master kills a task with data only if
// the drain has a grace period.

// wait records that a task with data keeps running for the sake of another replica.
type wait struct {
	awaited *state.Slot
	since   time.Time // not before the end of that replica's last pass
}

func (w wait) text() string {
	return "waits until " + volume.ReplicaName(w.awaited) + " is ready, because replicas with data stop one at a time"
}

// steadyFrom returns when a replica has been ready for Update.Monitor, and for its probation after a crash. It returns false unless this
// leader knows that the replica is ready.
func steadyFrom(sl *state.Slot) (at time.Time, ready bool) {
	i := slices.IndexFunc(sl.Tasks, (*state.Task).ConfirmedReady)
	if i < 0 {
		return at, false
	}
	return sl.Tasks[i].Ready.Add(max(sl.Tasks[i].Spec().Update.Monitor.D(), sl.Probation)), true
}

// holdsUp reports whether a replica is a member of its project that is not steady.
func (m *Mover) holdsUp(sl *state.Slot) bool {
	at, ready := steadyFrom(sl)
	return (!ready || at.After(m.store.Now)) && volume.IsMember(sl)
}

// firstUnsteady returns a member of some services that is not steady, or nil. It leaves out the group's own and the excused ones.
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

// awaitTurn returns why some tasks of the group must not stop yet, or "". It records the wait for DrainWaits.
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
		w := g.waits[t]
		if found[project] == nil {
			delete(g.waits, t)
			continue
		}
		if w.awaited != found[project] || g.isUnderWay(w.awaited) {
			w = wait{found[project], g.store.Now}
		}
		g.waits[t], why = w, w.text()
	}
	return why
}

// isUnderWay reports whether a replica is down for the last pass of a transfer.
func (m *Mover) isUnderWay(sl *state.Slot) bool {
	return slices.ContainsFunc(volume.DataOf(sl), func(v *state.Volume) bool {
		t := m.volumes.Transfers.Open(v.Name)
		return t != nil && t.Halts()
	})
}

// whyOutOfTurn returns why a transfer must not stop its tasks yet for the sake of other replicas, or "". One that a user has chosen
// waits only for the replicas of its own services, and never with a task that is not ready: it may be the repair.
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

// boundGroups returns a group for each task with data on a draining agent that no transfer can move, such as one with paths of the host.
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

// stopDrained stops the tasks of a group that can't leave a draining agent, when it is their turn. moving has the projects in
// which other tasks with data go first.
func (g *group) stopDrained(moving map[*state.Project]bool) {
	tasks := slices.DeleteFunc(slices.Clone(g.tasks), func(t *state.Task) bool {
		// The master does not repeat its notice for a new subscription.
		hasNotice := t.Drained || t.Launched.Before(g.store.Subscribed)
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

func (m *Mover) stillWaits(t *state.Task) bool {
	w, noted := m.waits[t]
	return noted && m.store.Tasks[t.ID] == t && !t.Stopping && t.Node.State == state.Draining && m.holdsUp(w.awaited)
}

// Awaited returns the replica for whose sake a task keeps running on a draining agent, or nil.
func (m *Mover) Awaited(t *state.Task) *state.Slot {
	if !m.stillWaits(t) {
		return nil
	}
	return m.waits[t].awaited
}

// DrainWaits returns api.DrainProgress.Waits for some agents, without the team.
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
