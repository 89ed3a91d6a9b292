package sim

import (
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/taskinfo"
)

// This file checks that a service keeps its capacity while a replica restarts or is updated: no job gets a reservation that leaves
// too little of a machine for the replicas that have ended there. A borrower may use that capacity.

// keptFor is how long the capacity of an ended replica is kept at least. It is the longest back-off.
const keptFor = 5 * time.Minute

// slotOf returns the service and the slot of a replica, or "" for any other task.
func slotOf(t *launched) string {
	if !labels.IsTrue(t.info.GetLabels(), labels.Endless) || t.borrows {
		return ""
	}
	return t.service + "." + t.label(taskinfo.LabelSlot)
}

// awaitedOn returns the ended replicas whose capacity a machine must keep now.
func (c *checks) awaitedOn(m *machine) (all []*launched) {
	w := c.w
	running := w.runningByService()
	occupied := map[string]bool{}
	for _, one := range w.running() {
		occupied[slotOf(one.task)] = true
	}
	for _, slot := range sorted.Keys(c.replicas) {
		t := c.replicas[slot]
		if t.container == nil || t.container.host != m || occupied[slot] {
			continue
		}
		s := w.user.file[t.service]
		wanted := s != nil && (s.Global || len(running[t.service]) < s.Replicas)
		if wanted && m.disturbed < t.placed && w.log.led()-t.ended < keptFor {
			all = append(all, t)
		}
	}
	return all
}

// checkVacancies checks a task that has just started, if it is a job with a reservation.
func (c *checks) checkVacancies(started *container) {
	w, m := c.w, started.host
	if !w.contest.begun || started.task.borrows || slotOf(started.task) != "" { // Only a contest fills the machines.
		return
	}
	// A vacancy yields to its team's limit. It does not return afterwards.
	if w.contest.limited[mainTeam] {
		return
	}
	free := int64(1000 * machineCPUs)
	for _, one := range m.containers {
		if one.running && !one.task.borrows {
			free -= one.task.size.CPUMilli
		}
	}
	for _, t := range c.awaitedOn(m) {
		if free -= t.size.CPUMilli; free < 0 {
			w.fail(CapacityTaken, "%s starts on %s, and leaves too few CPUs for the successor of %s", started.task.id, m.name, t.id)
		}
	}
}

// noteDisturbances records the machines from which replicas may move away: those that are drained, or that the leader has not heard
// for so long that it may have given them up.
func (c *checks) noteDisturbances() {
	w := c.w
	for _, m := range w.machines {
		drained := w.user.draining != nil && w.user.draining.host == m
		if drained || m.faults.off > 0 || w.log.led()-c.contacts[m.index].last > w.options.Bounds.Suspect {
			m.disturbed = w.elapsed
		}
	}
}
