package core

import (
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/sorted"
)

// Two kinds of tasks can write to a volume although the master or the core has forgotten them:
//
//   - The master forgets the tasks of a framework at its teardown, while they have their grace period to stop. The
//     core keeps such an orphan in its slot for that time, so that all rules about writers apply to it.
//   - The core forgets a lost task when a user gives up its volume. If its agent returns, the task is a stray. After
//     a new subscription, an offer may arrive before the status that reveals that. So the core saves the ID of such an
//     abandoned task, and keeps new writers off its agent until it has ended.

// killTime is how long an agent may need to end a task, beyond the task's grace period.
const killTime = 5 * time.Second

// orphan handles the answer that the master does not know a task that writes. Each answer starts the wait again,
// because the agent may have learned of the teardown only now.
func (t *task) orphan() {
	s := t.slot.service
	if t.Orphaned.IsZero() {
		t.report("is unknown to the master, and gets its grace period to stop")
	}
	t.confirmed = true
	t.State = v1.TaskState_TASK_KILLING
	t.Message = "the master does not know it"
	t.Orphaned = s.core.now
	t.Ready = time.Time{}
	t.Ended = time.Time{}
	t.slot.save()
	s.unsettle()
}

// endOrphans ends the orphans of a service that have had their time on an agent that is connected.
func endOrphans(s *service) {
	for _, sl := range s.slots {
		for _, t := range sl.Tasks {
			if t.Orphaned.IsZero() || !t.confirmed || t.unknown() || t.node.state == inactive || t.node.state == away {
				continue
			}
			if s.reached(t.Orphaned.Add(t.version.spec.Task.StopGrace.D()+killTime)) && !s.postponed() {
				t.end(v1.TaskState_TASK_GONE, t.Message, taken)
			}
		}
	}
}

// updateStray handles a status of a task that the records lack. It kills the task, unless it may have to adopt it, and
// keeps new writers off its agent until it has ended.
func updateStray(c *Core, status *v1.TaskStatus) {
	ref := TaskRef{status.GetTaskId().GetValue(), status.GetAgentId().GetValue()}
	k, state := &c.cluster, status.GetState()
	isAbandoned := k.abandoned[ref.Task] != ""
	if isLive(state) {
		if state != v1.TaskState_TASK_KILLING && (!c.cfg.paused() || isAbandoned) {
			c.effects.Kill = append(c.effects.Kill, ref)
		}
		if k.strays[ref.Agent] == nil {
			k.strays[ref.Agent] = map[string]bool{}
		}
		k.strays[ref.Agent][ref.Task] = true
		return
	}
	if isAbandoned && !isLost(state) {
		forgetAbandoned(c, ref.Task)
	}
	if k.strays[ref.Agent][ref.Task] {
		k.dropStray(ref)
		c.stale = c.stale || len(k.strays[ref.Agent]) == 0
	}
}

func (k *cluster) dropStray(ref TaskRef) {
	delete(k.strays[ref.Agent], ref.Task)
	if len(k.strays[ref.Agent]) == 0 {
		delete(k.strays, ref.Agent)
	}
}

// hasStray reports whether an agent runs, or may run, a task that no slot has.
func (k *cluster) hasStray(agent string) bool {
	for _, other := range k.abandoned {
		if other == agent {
			return true
		}
	}
	return len(k.strays[agent]) > 0
}

// abandon forgets a lost task that may still write to a volume.
func abandon(t *task) {
	t.forget()
	rememberAbandoned(t)
}

func rememberAbandoned(t *task) {
	c := t.slot.service.core
	c.cluster.abandoned[t.ID] = t.Agent
	c.store.put("abandoned/"+t.ID, t.Agent)
}

// releaseAbandoned forgets all abandoned tasks if the core is empty. The framework ends then, and agents keep new writers away
// from the tasks of a removed one.
func (c *Core) releaseAbandoned() {
	if c.Empty() {
		for _, id := range sorted.Keys(c.cluster.abandoned) {
			forgetAbandoned(c, id)
		}
	}
}

func forgetAbandoned(c *Core, id string) {
	delete(c.cluster.abandoned, id)
	c.store.put("abandoned/"+id, nil)
	c.stale = true
}

// askAboutAbandoned reconciles the abandoned tasks of the selected agents.
func askAboutAbandoned(c *Core, selected func(agent string) bool) {
	for _, id := range sorted.Keys(c.cluster.abandoned) {
		if agent := c.cluster.abandoned[id]; selected(agent) {
			c.effects.Reconcile = append(c.effects.Reconcile, TaskRef{id, agent})
		}
	}
}
