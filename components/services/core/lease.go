package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/services/spec"
)

// A task with a lease is killed when its agent has had no contact with the leader for that long (see labels.Lease). This
// file finds out when that has certainly happened, and the task is then "fenced".
//
// The master gives each silence of an agent a mark, which changes when the agent is heard or another master leads. If two
// answers have the same mark, nobody has renewed a lease between them. The core measures that time on its own clock, from
// after the first answer to before the second request:
//
//	agent's last renewal     first answer                 second request
//	        ├───── lease ─────────┼──────┤                      │
//	                              ├────── labels.LeaseWait ─────┤

// DefaultLease is the default of Config.Lease.
const DefaultLease = 45 * time.Second

// silence is one silence of an agent. It is zero while the agent is present.
type silence struct {
	mark int64     // from the master
	seen time.Time // when the core first got that mark
}

// noteSilences records the marks of the silent agents.
func noteSilences(c *Core, list *master.Response_GetAgents) {
	marks := map[string]int64{}
	for _, a := range list.GetSuspectAgents() {
		marks[a.GetAgentId().GetValue()] = a.GetSilentSince().GetNanoseconds()
	}
	for _, a := range list.GetUnreachableAgents() {
		marks[a.GetAgentId().GetValue()] = a.GetSilentSince().GetNanoseconds()
	}
	k := &c.cluster
	k.silent = nil
	for _, n := range k.sorted() {
		mark := marks[n.ID]
		if mark == 0 {
			n.silence = silence{}
			continue
		}
		if mark != n.silence.mark {
			n.silence = silence{mark, c.now}
		}
		k.silent = append(k.silent, n)
	}
}

// fenceTasks fences the tasks whose leases had run out when the shell asked for the last list of agents.
func fenceTasks(c *Core, asked time.Time) {
	var due []*task
	for _, n := range c.cluster.silent {
		for t := range n.tasks {
			// The agent may have returned since the request, and have got a new task.
			if at, ok := leaseEnd(t); ok && !t.fenced() && !asked.Before(at) && t.asked.Before(asked) {
				due = append(due, t)
			}
		}
	}
	slices.SortFunc(due, func(a, b *task) int { return strings.Compare(a.ID, b.ID) })
	for _, t := range due {
		fence(t)
	}
}

func fence(t *task) {
	s := t.slot.service
	const why = "its agent does not answer, and its lease has run out"
	if len(t.volumes()) == 0 { // Nothing ties it to its agent.
		if t.version.movable() {
			t.slot.Left = t.Agent
		}
		t.end(v1.TaskState_TASK_GONE, why, vanished)
		return
	}
	t.Fenced = s.core.now
	t.report("no longer runs: " + why)
	t.slot.save()
	s.unsettle()
	reviewSoon(s.core)
	for _, name := range t.volumes() {
		for _, user := range sortedServices(s.core.volumes[name].users) {
			user.unsettle()
		}
	}
}

// fenced reports whether the task's lease has certainly run out. It will not run again, even if its agent returns.
func (t *taskRecord) fenced() bool { return !t.Fenced.IsZero() }

// leaseEnd returns when the task can be fenced if its agent stays silent. ok is false if it has no lease, or its agent answers.
func leaseEnd(t *task) (at time.Time, ok bool) {
	if t.fenced() {
		return t.Fenced, true
	}
	return t.node.silence.seen.Add(labels.LeaseWait(t.Lease)), t.Lease > 0 && t.node.silence.mark != 0
}

// leaseFor returns the lease for the slot's next task, or 0.
func leaseFor(sl *slot, v *version) time.Duration {
	c := sl.service.core
	if s := sl.service; s.OneOff != nil && needsLease(oneOff{s}) {
		return c.cfg.Lease
	}
	if v.spec.Task.Failover || slices.ContainsFunc(forSlot(v.writes, sl.Number), func(name string) bool { return failsOver(c, name) }) {
		return c.cfg.Lease
	}
	return 0
}

// missingLease returns a sentence if a task of the service started before its volume opted in to failover, and otherwise "".
func missingLease(s *service) string {
	for _, sl := range s.slots {
		if t := sl.staying(); t != nil && t.Lease == 0 && leaseFor(sl, t.version) > 0 {
			return fmt.Sprintf("no failover yet, because its task on %s has no lease; `mezzo restart %s` gives it one", t.Host, s.title())
		}
	}
	return ""
}

// describeLease completes a sentence about a task on a silent agent.
func describeLease(t *task) string {
	switch _, ok := leaseEnd(t); {
	case ok:
		return "; it is replaced when its lease has run out"
	case t.version.spec.Task.WritesToShare() || followsVolumes(t):
		return fmt.Sprintf("; if that machine is off, run `mezzo recover %s`", t.Host)
	}
	return ""
}

// noteLeases adds a note to a plan that names the services that stop when their agents lose the masters.
func noteLeases(p *proposal, project *spec.Project, specs []spec.Service) {
	optsIn := func(m spec.Mount) bool {
		declares := func(v spec.Volume) bool { return v.Name == m.Source && v.Snapshots != nil && v.Snapshots.Failover }
		return writesToVolume(m) && (slices.ContainsFunc(project.Volumes, declares) || failsOver(p.core, spec.ForSlot(m.Source, 1)))
	}
	var names []string
	for i := range specs {
		if s := &specs[i]; s.Task.Failover || slices.ContainsFunc(s.Task.Mounts, optsIn) {
			names = append(names, s.Name)
		}
	}
	if len(names) > 0 {
		p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("losing the masters for %v stops %s, because failover needs a lease; "+
			"tasks start again when the masters are back", p.core.cfg.Lease, strings.Join(names, ", ")))
	}
}
