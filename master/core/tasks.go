package core

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/master/framework"
	"mezzo/master/roster"
	"mezzo/master/validation"
	"mezzo/master/workload"
)

// This file passes the calls and messages about tasks to package workload, and sends the results to
// frameworks and agents.

// taskChanged acts on a change of a task: it informs watchers, releases the resources of a task that
// ended, and sends the status to the framework if the master generated it.
func (c *Core) taskChanged(ch workload.Change) {
	// a is nil if the task was already unreachable. Such a task is not live (it uses no resources),
	// so the branches that read a.ID do not apply to it.
	f, a := c.frameworks.Get(ch.After.Framework), c.agents[ch.After.Agent]
	if ch.ShouldNotify() {
		c.notify(TaskUpdated{ch.After, f.Info})
	}
	if ch.Frees() {
		c.releaseUsed(f.ID, a.ID, ch.After.Resources)
		c.vacancies.Ended(c.now, ownerOf(f), ch.After, !ch.Send)
		c.countEnd(f, ch.Status)
		c.routes.EndTask(c.now, a.ID, f.ID, ch.After.ID)
	}
	if ch.Before.Live() && ch.Before.State != ch.After.State {
		level := Info
		if ch.After.Live() { // The agent logs these steps. The master logs the launch and the end.
			level = Debug
		}
		c.trace(level, "task state changed", "task_id", string(ch.After.ID), "framework_id", string(f.ID), "agent_id", string(a.ID),
			"from", ch.Before.State.String(), "to", ch.After.State.String(), "reason", reasonText(ch.Status))
	}
	if a != nil {
		c.queueIfDrained(a)
	}
	if ch.Send {
		c.send(f, updateEvent(ch.Status))
	}
}

func reasonText(s *v1.TaskStatus) string {
	if s.Reason == nil {
		return ""
	}
	return s.GetReason().String()
}

// endUnreachable ends the unreachable tasks of an agent once it is certain that they will not return.
func (c *Core) endUnreachable(id ids.AgentID, state v1.TaskState, reason v1.TaskStatus_Reason, why string) {
	for _, ch := range c.workload.EndUnreachable(c.now, id, workload.Outcome{State: state, Reason: reason, Message: why}) {
		f := c.frameworks.Get(ch.After.Framework)
		if ch.ShouldNotify() {
			c.notify(TaskUpdated{ch.After, f.Info})
		}
		if ch.Send {
			if !ch.Before.Ended() { // A task that ended before its agent became unreachable is already counted.
				c.countEnd(f, ch.Status)
			}
			c.send(f, updateEvent(ch.Status))
		}
	}
}

// statusUpdate applies a status update from an agent and forwards it to the framework. The
// agent repeats the update until the framework acknowledges it, so an update that can't be
// forwarded now is dropped.
func (c *Core) statusUpdate(a *agent, u *link.StatusUpdate) {
	c.counts[MessagesStatusUpdate]++
	// status is the oldest update that is not acknowledged. newest is the task's current status,
	// which can be ahead of it.
	status, newest := u.GetStatus(), u.GetLatest()
	if newest == nil {
		newest = status
	}
	if len(status.GetUuid()) != validation.UUIDBytes || !workload.IsReportable(status.GetState()) ||
		!workload.IsReportable(newest.GetState()) {
		c.counts[InvalidStatusUpdates]++
		c.trace(Warn, "invalid status update ignored", "agent_id", string(a.ID), "task_id", status.GetTaskId().GetValue())
		return
	}
	id := ids.FrameworkID(u.GetFrameworkId().GetValue())
	t := a.work.Task(id, ids.TaskID(status.GetTaskId().GetValue()))
	if c.timeToFinish(a, t) <= 0 { // Before that, the drain is not why a job was killed.
		status, newest = a.withDrainReason(status), a.withDrainReason(newest)
	}
	// The master itself acknowledges the updates of a removed framework. A new framework may have
	// reused the ID: if the agent registered with the removed one (a.endedFrameworks), any task that
	// the master does not know belongs to the removed one.
	if c.frameworks.IsCompleted(id) || t == nil && a.endedFrameworks[id] {
		c.sendAgent(a, acknowledgeMessage(id, status.GetTaskId(), status.GetUuid()))
		return
	}
	f := c.frameworks.Get(id)
	if f == nil {
		c.counts[InvalidStatusUpdates]++
		return
	}
	if t != nil && a.work.IsOfPredecessor(t, status.GetUuid()) {
		c.counts[InvalidStatusUpdates]++
		return
	}
	if t != nil {
		c.taskChanged(c.workload.Update(t, status, newest))
		c.announceIfOutdated(f, status)
	} else if f.Work.Task(ids.TaskID(status.GetTaskId().GetValue())) != nil {
		c.counts[InvalidStatusUpdates]++ // The task runs on another agent. This update could make the framework start it twice.
		return
	} else if c.signer != nil { // The agent has invented the task, or repeats an update that was acknowledged.
		c.counts[InvalidStatusUpdates]++
		c.sendAgent(a, acknowledgeMessage(id, status.GetTaskId(), status.GetUuid()))
		return
	}
	alreadySent := u.GetKnown() // The agent repeats this update only to report the task's newest status.
	switch {
	case alreadySent: // It was counted the first time.
	case !f.Connected || t == nil:
		c.counts[InvalidStatusUpdates]++
	default:
		c.counts[ValidStatusUpdates]++
	}
	if f.Connected && !alreadySent {
		c.send(f, updateEvent(c.workload.Forward(c.now, f.Work, &a.work, status)))
	}
}

// withDrainReason returns the status with REASON_AGENT_DRAINING if a task was killed by the
// drain of its agent. The agent names no reason if the framework asked for the kill first.
//
// Source: Mesos, slave/slave.cpp, where the agent sets the reason.
func (a *agent) withDrainReason(s *v1.TaskStatus) *v1.TaskStatus {
	if a.Drain.GetState() != v1.DrainState_DRAINING || s.GetState() != v1.TaskState_TASK_KILLED || s.Reason != nil {
		return s
	}
	s = proto.CloneOf(s)
	s.Reason = v1.TaskStatus_REASON_AGENT_DRAINING.Enum()
	return s
}

// acknowledge performs ACKNOWLEDGE: it completes the task if the update was terminal, and forwards
// the acknowledgement to the agent. The call is dropped if the agent is not connected, or if this
// master knows the task but has forwarded no update of it. The agent then resends the update.
func (c *Core) acknowledge(f *framework.Member, call *scheduler.Call_Acknowledge) {
	a := c.agents[ids.AgentID(call.GetAgentId().GetValue())]
	if a == nil || !a.Connected || !c.workload.Acknowledge(&a.work, f.ID, ids.TaskID(call.GetTaskId().GetValue()), call.GetUuid()) {
		c.counts[InvalidStatusUpdateAcknowledgements]++
		return
	}
	c.counts[ValidStatusUpdateAcknowledgements]++
	c.queueIfDrained(a)
	if c.vacancies.Has(a.ID) {
		c.cycle.Request(c.now, a.ID)
	}
	c.sendAgent(a, acknowledgeMessage(f.ID, call.GetTaskId(), call.GetUuid()))
}

// reconcile performs RECONCILE: it sends the states of the tasks that the call names, or of all.
func (c *Core) reconcile(f *framework.Member, tasks []*scheduler.Call_Reconcile_Task) {
	for _, s := range f.Work.Reconcile(c.now, tasks, c.agentFinder(f)) {
		c.announceIfOutdated(f, s)
		c.send(f, updateEvent(s))
	}
}

// agentFinder returns the agent lookup that is used to reconcile f's tasks. The lookup also decides
// whether an agent may still report a task that the master does not know.
//
// Normally only a recovered agent may do so: one that is in the registry but has not reregistered
// yet. But if the registry was empty at the start of this term, or comes from a backup, it may lack agents.
// Then any agent may report tasks until the agent timeout has passed. The exception is a framework
// or agent that got its ID from this master, and so cannot have tasks from an earlier term.
func (c *Core) agentFinder(f *framework.Member) workload.FindAgent {
	return func(agentID ids.AgentID) (a roster.Agent, mayReport, ended bool) {
		a, ended = c.roster.Get(agentID), c.endedAgents.Has(string(agentID))
		// An empty agentID means that the framework named no agent, so any agent could have the task.
		awaited := a.State == roster.Recovered || agentID == "" && c.roster.CountRecovered() > 0
		if awaited || !c.start.incomplete {
			return a, awaited, ended
		}
		return a, c.now.Before(c.start.at.Add(c.cfg.agentTimeout())) && !c.newID.isOwn(string(f.ID)) && !c.newID.isOwn(string(agentID)), ended
	}
}

// kill performs KILL. If the master does not know the task, it answers as reconciliation does.
func (c *Core) kill(f *framework.Member, call *scheduler.Call_Kill) {
	t := f.Work.Task(ids.TaskID(call.GetTaskId().GetValue()))
	if t == nil {
		c.reconcile(f, []*scheduler.Call_Reconcile_Task{{TaskId: call.TaskId, AgentId: call.AgentId}})
		return
	}
	if call.AgentId != nil && call.GetAgentId().GetValue() != string(t.Agent) {
		c.dropCall(Warn, f, "kill names the wrong agent", "task_id", string(t.ID), "agent_id", call.GetAgentId().GetValue())
		return
	}
	// The message names no scheduler, because the owner of a service or a run reads it too and knows of none.
	c.killTask(t, workload.Kill{Policy: call.GetKillPolicy(), Message: "Killed to stop or replace it"})
}

// NameOfTask returns the name of a task, and its project if it belongs to a service. Both are empty if there is no such task.
func (c *Core) NameOfTask(owner ids.FrameworkID, id ids.TaskID) (name, project string) {
	if f := c.frameworks.Get(owner); f != nil {
		if t := f.Work.Task(id); t != nil {
			name = t.Info.GetName()
			project, _ = labels.ServiceOf(name, t.Info.GetLabels())
		}
	}
	return name, project
}

func (c *Core) killByOperator(ev KillTask) error {
	if f := c.frameworks.Get(ev.Framework); f != nil {
		if t := f.Work.Task(ev.Task); t != nil {
			c.killTask(t, workload.Kill{Policy: ev.Policy, Message: "Killed by a user"})
			return nil
		}
	}
	return fmt.Errorf("task %q of framework %q: %w", ev.Task, ev.Framework, errs.NotFound)
}

// killTask asks the agent to kill t. The request is resent if the agent reregisters
// while the task is live.
func (c *Core) killTask(t *workload.Task, k workload.Kill) {
	a := c.agents[t.Agent]
	a.work.Kill(t, k)
	c.sendAgent(a, killMessage(t, k))
}
