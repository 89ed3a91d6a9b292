package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/sorted"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

// This file implements the ways in which operators take an agent out of service: deactivation,
// the whitelist, draining, and marking it gone.

// syncOperatorState copies the agent's deactivation and drain state from the roster. It also updates the
// allocator's holds (reasons not to offer an agent) from that state and the whitelist.
func (c *Core) syncOperatorState(a *agent, hostname string) {
	entry := c.roster.Get(a.ID)
	a.Deactivated = entry.Deactivated
	a.Drain = entry.Drain
	a.DrainStarted = entry.DrainStarted
	must(c.alloc.SetHold(a.ID, allocator.HoldDeactivated, a.Deactivated))
	must(c.alloc.SetHold(a.ID, allocator.HoldDraining, a.Drain != nil))
	must(c.alloc.SetHold(a.ID, allocator.HoldUnlisted, !c.whitelist.Allows(hostname)))
}

// setDeactivated performs DEACTIVATE_AGENT and REACTIVATE_AGENT. Tasks keep running.
func (c *Core) setDeactivated(ev SetDeactivated) error {
	if err := c.roster.CheckExists(ev.Agent); err != nil {
		return err
	}
	if !ev.On {
		return c.reactivate(ev.Agent, ev.CancelDrain)
	}
	c.roster.Deactivate(ev.Agent)
	c.withdrawOffers(ev.Agent)
	return nil
}

// withdrawOffers applies a deactivation that the roster has just recorded: it stops new offers for
// the agent and rescinds the outstanding ones. It does nothing if the agent is not registered.
func (c *Core) withdrawOffers(id ids.AgentID) {
	a := c.agents[id]
	if a == nil {
		return
	}
	c.syncOperatorState(a, a.Info.GetHostname())
	for _, o := range a.offers.Sorted() {
		c.rescind(o)
	}
	c.trace(Info, "agent deactivated", "agent_id", string(id))
}

// reactivate lets a deactivated or drained agent be offered again. It fails while a drain is still
// in progress, as in Mesos, unless cancelDrain is set.
func (c *Core) reactivate(id ids.AgentID, cancelDrain bool) error {
	if entry := c.roster.Get(id); entry.Draining() && !cancelDrain {
		return invalid("agent %s is still draining: %s", id, c.whyDraining(c.agents[id]))
	}
	c.roster.Reactivate(id)
	a := c.agents[id]
	if a == nil || !a.Deactivated {
		return nil
	}
	c.timers.Stop(a.drainTimer)
	c.syncOperatorState(a, a.Info.GetHostname())
	c.cycle.Request(c.now, id)
	c.trace(Info, "agent reactivated", "agent_id", string(id))
	return nil
}

// setWhitelist changes the hosts whose agents are offered. As in Mesos, it rescinds no offers.
func (c *Core) setWhitelist(ev SetWhitelist) {
	c.whitelist = nil // nil allows all hosts.
	if !ev.All {
		c.whitelist = setOf(ev.Hosts)
	}
	for _, id := range sorted.Keys(c.agents) {
		must(c.alloc.SetHold(id, allocator.HoldUnlisted, !c.whitelist.Allows(c.agents[id].Info.GetHostname())))
	}
	c.cycle.RequestAll(c.now)
}

// drainAgent performs DRAIN_AGENT: it deactivates an agent and kills its tasks. If the agent is
// not connected, the drain continues when it reregisters.
//
// Mesos differs: it refuses to drain agents on machines that are scheduled for maintenance.
func (c *Core) drainAgent(ev DrainAgent) error {
	if err := c.roster.CheckDrain(ev.Agent, ev.Config); err != nil {
		return err
	}
	c.roster.StartDrain(c.now, ev.Agent, ev.Config)
	c.withdrawOffers(ev.Agent)
	c.trace(Info, "agent draining", "agent_id", string(ev.Agent))
	if a := c.agents[ev.Agent]; a != nil {
		c.killTasksForDrain(a, true) // Repeat earlier kills too, because the grace period may now be shorter.
	}
	return nil
}

// setDrainState changes the state of an agent's drain.
func (c *Core) setDrainState(a *agent, state v1.DrainState) {
	c.roster.SetDrainState(a.ID, state)
	c.syncOperatorState(a, a.Info.GetHostname())
}

// killTasksForDrain kills the live tasks of a draining or drained agent, and does nothing for other
// agents. Tasks that already have a kill request are skipped unless repeatKills is true. For a task
// with the label labels.DrainNotice, it first notifies the framework, which may move the task.
// A job runs undisturbed until the drain's job_deadline. A task with data is killed only if the drain has a max_grace_period.
func (c *Core) killTasksForDrain(a *agent, repeatKills bool) {
	if a.Drain == nil {
		return
	}
	if a.Drain.GetState() == v1.DrainState_DRAINED && a.work.HasTasks() { // it returned with tasks the master did not know
		c.setDrainState(a, v1.DrainState_DRAINING)
	}
	var wait time.Duration // until the first notice or the job_deadline runs out; 0 if no task has one
	for _, t := range a.work.Tasks() {
		earlier, alreadyKilled := a.work.Killed(t)
		if left := c.timeToFinish(a, t); left > 0 && t.Live() {
			wait = min(left, cmp.Or(wait, left))
			continue
		}
		// A job that was killed before the deadline has not had the drain's limit on its grace period yet.
		uncapped := a.waitsFor(t) && earlier.Reason == nil
		if !t.Live() || alreadyKilled && !repeatKills && !uncapped {
			continue
		}
		asked := askedNotice(t)
		notice, config := roster.DrainNotice(a.Drain.GetConfig(), asked)
		spared := roster.SparesTask(a.Drain.GetConfig(), asked)
		left := min(notice, c.cfg.Clock.Shifted(a.DrainStarted).Add(notice).Sub(c.now))
		if (left > 0 || spared) && !alreadyKilled {
			if f := c.frameworks.Get(t.Framework); f != nil && f.Connected {
				c.send(f, updateEvent(f.Work.StateOf(c.now, t, v1.TaskStatus_REASON_AGENT_DRAINING, "Its agent is being drained")))
			}
			if !spared {
				wait = min(left, cmp.Or(wait, left))
			}
			continue
		}
		// The task keeps its grace period, capped at the drain's max_grace_period.
		c.killTask(t, workload.Kill{
			Policy: roster.DrainPolicy(config, t.Info.GetKillPolicy(), earlier.Policy),
			Reason: v1.TaskStatus_REASON_AGENT_DRAINING.Enum(), Message: "Killed because its agent was drained",
		})
	}
	c.timers.Stop(a.drainTimer)
	if wait > 0 {
		a.drainTimer = c.timers.After(c.now, wait, func() {
			if c.agents[a.ID] == a {
				c.killTasksForDrain(a, false)
			}
		})
	}
	c.queueIfDrained(a)
}

// waitsFor reports whether the job_deadline of the agent's drain applies to a task, which may be nil.
func (a *agent) waitsFor(t *workload.Task) bool {
	return t != nil && a.Drain.GetConfig().GetJobDeadline().GetNanoseconds() > 0 && labels.IsJob(t.Info.GetLabels())
}

// timeToFinish returns how much longer the agent's drain spares a task, which may be nil. The result is positive only for a job.
func (c *Core) timeToFinish(a *agent, t *workload.Task) time.Duration {
	if !a.waitsFor(t) {
		return 0
	}
	whole := time.Duration(a.Drain.GetConfig().GetJobDeadline().GetNanoseconds())
	return min(whole, c.cfg.Clock.Shifted(a.DrainStarted).Add(whole).Sub(c.now)) // An earlier leader may have had another clock.
}

// askedNotice returns the notice of a drain that a task asks for. A task that asks for any gets the longest once it has written to an
// anonymous volume. Its framework could not know that at the launch, and must now move the data too.
func askedNotice(t *workload.Task) time.Duration {
	asked := labels.DrainNoticeOf(t.Info.GetLabels())
	written := func(v labels.Volume) bool { return v.Written }
	if asked > 0 && slices.ContainsFunc(labels.VolumesOf(t.Latest().GetLabels()), written) {
		return roster.MaxDrainNotice
	}
	return asked
}

// isDrained reports whether an agent is ready to go from DRAINING to DRAINED: all its tasks and
// operations have ended, and their outcomes are acknowledged. It is false once the agent is DRAINED.
func (c *Core) isDrained(a *agent) bool {
	return a.Drain.GetState() == v1.DrainState_DRAINING && !a.work.HasTasks() && !c.operations.Has(a.ID)
}

// queueIfDrained queues the agent for finishDrains if its drain is complete. Call it after removing
// a task or an operation. Finishing a drain can remove the agent, and therefore waits until the end
// of the Step, when no caller is using the agent any more.
func (c *Core) queueIfDrained(a *agent) {
	if c.isDrained(a) {
		c.maybeDrained = append(c.maybeDrained, a.ID)
	}
}

// finishDrains marks the queued agents DRAINED, or gone if the operator set mark_gone. It runs at
// the end of every Step.
func (c *Core) finishDrains() {
	for _, id := range c.maybeDrained {
		a := c.agents[id]
		if a == nil || !c.isDrained(a) {
			continue
		}
		c.trace(Info, "agent drained", "agent_id", string(id))
		if a.Drain.GetConfig().GetMarkGone() {
			must(c.markGone(id))
			continue
		}
		c.setDrainState(a, v1.DrainState_DRAINED)
	}
	c.maybeDrained = c.maybeDrained[:0]
}

// markGone performs MARK_AGENT_GONE: it shuts the agent down, now or when it returns, and ends
// its tasks.
func (c *Core) markGone(id ids.AgentID) error {
	const why = "was marked gone"
	before := c.roster.Get(id)
	switch before.State {
	case roster.Gone:
		return nil
	case roster.Unknown:
		return fmt.Errorf("mark agent gone: agent %.300q: %w", id, errs.NotFound)
	case roster.Registered:
		c.shutDown(c.agents[id], why)
	case roster.Unreachable:
		c.endUnreachable(id, v1.TaskState_TASK_GONE_BY_OPERATOR, v1.TaskStatus_REASON_AGENT_REMOVED, "agent "+why)
	case roster.Recovered, roster.Away: // This master knows no tasks of it.
	}
	c.endedAgents.Add(string(id))
	c.roster.MarkGone(c.now, id)
	c.roster.KeepMachine(id, before)
	c.trace(Info, "agent gone", "agent_id", string(id))
	return nil
}

// whyDraining explains what an agent that is DRAINING waits for, and what to do if that takes
// too long. a is nil if the agent is not registered with this master.
func (c *Core) whyDraining(a *agent) string {
	const remedy = "start that framework, or end it with `mezzo frameworks teardown %s`"
	if a == nil {
		return "it is not connected; draining goes on once it is back"
	}
	live := 0
	for _, n := range a.work.CountLive() {
		live += n
	}
	if live > 0 {
		return fmt.Sprintf("its tasks are ending, %d of them are left", live)
	}
	// No task is live, so any remaining task has a terminal update that is not acknowledged.
	if ended := a.work.Tasks(); len(ended) > 0 {
		t := ended[0]
		return fmt.Sprintf("no tasks left; waiting for framework %s to acknowledge the end of task %s: "+remedy, t.Framework, t.ID, t.Framework)
	}
	for _, o := range c.operations.On(a.ID) {
		if o.Framework != "" { // An operator's operation has no framework.
			return fmt.Sprintf("no tasks left; waiting for framework %s to acknowledge an operation: "+remedy, o.Framework, o.Framework)
		}
	}
	return "no tasks left; an operation on its resources is in progress"
}
