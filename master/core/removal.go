package core

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/internal/sorted"
	"mezzo/master/framework"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

// removeFramework removes a framework with everything that belongs to it.
//
// Source: Mesos, master.cpp, removeFramework: its tasks count as killed from then on, although
// agents still need time to end them.
func (c *Core) removeFramework(f *framework.Member) {
	c.timers.Stop(f.Failover)
	c.disconnect(f, "") // No error message: the caller has closed the stream, if there was one.
	agents := c.agentsOf(f)
	concerned := map[ids.AgentID]bool{}
	for _, a := range agents {
		concerned[a.ID] = true
	}
	for _, o := range c.operations.Of(f.ID) {
		concerned[o.Agent] = true // without a ShutdownFramework, the agent would keep the operation
		c.removeOperation(o)
	}
	for _, id := range sorted.Keys(concerned) {
		c.shutDownFramework(c.agents[id], f.ID)
	}
	c.releaseTogether(func() {
		for _, a := range agents {
			for _, x := range a.work.ExecutorsOf(f.ID) {
				c.removeExecutor(x)
			}
		}
		for _, ch := range c.workload.RemoveFramework(c.now, f.Work) {
			c.taskChanged(ch)
		}
	})
	c.inverse.Forget(f.ID)
	// The list of completed frameworks is bounded, so adding f may evict the oldest one.
	if evicted := c.frameworks.Complete(c.now, f); evicted != nil {
		c.forgetFramework(evicted)
	}
	c.vacancies.Unsubscribed(c.now, f.ID, true /* removed */)
	c.routes.KeepPorts(c.now, f.Info, nil)
	must(c.alloc.RemoveFramework(f.ID))
	c.notify(FrameworkRemoved{f.Info})
	c.trace(Info, "framework removed", "framework_id", string(f.ID), "name", f.Info.GetName())
}

// forgetFramework forgets a completed framework. It keeps the ID if some agent may not have heard of the removal.
func (c *Core) forgetFramework(f *framework.Member) {
	c.workload.Forget(f.Work)
	absent := c.roster.CountRecovered() + c.roster.CountUnreachable() + len(c.roster.Suspects())
	if absent > 0 || len(c.connections) < len(c.agents) {
		c.endedFrameworks.Add(string(f.ID))
	}
}

// agentsOf returns the registered agents on which f ever had tasks or executors.
func (c *Core) agentsOf(f *framework.Member) (agents []*agent) {
	for _, id := range f.Work.Agents() {
		if a := c.agents[id]; a != nil {
			agents = append(agents, a)
		}
	}
	return agents
}

// teardownByOperator removes a framework, connected or not.
func (c *Core) teardownByOperator(id ids.FrameworkID) error {
	f := c.frameworks.Get(id)
	if f == nil {
		return invalid("framework %q is not registered", id)
	}
	if f.Connected {
		c.failStream(f.Stream, "the framework was removed by an operator")
	}
	c.removeFramework(f)
	return nil
}

// markUnreachable removes an agent that may come back with its tasks.
func (c *Core) markUnreachable(a *agent, why string) {
	c.counts[AgentsUnreachable]++
	c.counts[AgentRemovalsUnhealthy]++
	c.removeAgent(a, why, v1.TaskState_TASK_UNREACHABLE)
}

// shutDown shuts an agent down at an operator's request, and removes it.
func (c *Core) shutDown(a *agent, why string) {
	if a.Connected {
		c.sendAgent(a, &link.FromMaster{Message: &link.FromMaster_Shutdown{Shutdown: &link.Shutdown{Message: "agent " + why}}})
		c.emit(CloseAgent{a.conn, fmt.Errorf("agent %s: %w", why, errs.Conflict)})
	}
	c.counts[AgentRemovalsByOperator]++
	c.removeAgent(a, why, v1.TaskState_TASK_GONE_BY_OPERATOR)
}

// removeAgent removes an agent. state is the new state of its tasks; if it is
// TASK_UNREACHABLE, the agent may come back with them. why completes the sentence
// "agent HOSTNAME …" in their status messages.
func (c *Core) removeAgent(a *agent, why string, state v1.TaskState) {
	c.counts[AgentRemovals]++
	if state != v1.TaskState_TASK_UNREACHABLE && a.work.HasTasks() { // The agent may never get a Shutdown.
		c.endedAgents.Add(string(a.ID))
	}
	switch {
	case state == v1.TaskState_TASK_UNREACHABLE:
		c.roster.MarkUnreachable(c.now, a.ID)
	case state == v1.TaskState_TASK_GONE_BY_OPERATOR && !a.Total.Volumes().IsEmpty():
		c.roster.MarkAway(c.now, a.ID)
	default:
		c.roster.Forget(a.ID)
	}
	if a.Connected {
		c.disconnectAgent(a)
	}
	c.timers.Stop(a.timer)
	c.routes.Remove(c.now, a.ID)
	why = "agent " + a.Info.GetHostname() + " " + why
	c.releaseTogether(func() {
		for _, t := range a.work.Tasks() {
			if state == v1.TaskState_TASK_UNREACHABLE {
				c.taskChanged(c.workload.MarkUnreachable(c.now, t, why))
			} else {
				reason := c.frameworks.Get(t.Framework).Work.ReasonFor(state, v1.TaskStatus_REASON_AGENT_REMOVED)
				c.taskChanged(c.workload.End(c.now, t, workload.Outcome{State: state, Reason: reason, Message: why}))
			}
		}
		for _, x := range a.work.Executors() {
			c.removeExecutor(x)
		}
	})
	c.sendOperationStatuses(c.operations.RemoveAgent(a.ID, state, why))
	delete(c.agents, a.ID)
	c.workload.RemoveAgent(&a.work)
	c.setAddress(a, "") // Remove a from the index by address.
	c.inverse.Unschedule(a.ID)
	c.vacancies.Yield(a.ID)
	must(c.alloc.RemoveAgent(a.ID))
	c.notify(AgentRemoved{a.view()})
	c.sendFailure(a.ID)
	c.trace(Warn, "agent removed", "agent_id", string(a.ID), "hostname", a.Info.GetHostname(), "reason", why)
}

// sendFailure tells all frameworks that an agent was removed.
func (c *Core) sendFailure(id ids.AgentID) {
	for _, f := range c.frameworks.Sorted() {
		c.send(f, failureEvent(id))
	}
}

// removeMissing is called when the wait after a failover is over; see awaitAgents. Agents
// that have not reregistered by then become unreachable. If they are too large a fraction of the
// agents recovered from the registry, the fault probably lies with the network or this master, so
// the master stops leading instead.
//
// Source: Mesos, master.cpp, recoveredSlavesTimeout.
func (c *Core) removeMissing() {
	missing := c.roster.Recovered()
	if len(missing) == 0 {
		return
	}
	if limit := c.cfg.RecoveryAgentRemovalLimit; float64(len(missing)) > limit*float64(c.start.recovered) {
		c.emit(Fatal{fmt.Errorf("%d of %d agents did not come back within %v, more than --recovery_agent_removal_limit=%g%%: "+
			"check whether they can reach this master: %w",
			len(missing), c.start.recovered, c.now.Sub(c.start.at).Round(time.Second), 100*limit, errs.Exhausted)})
		return
	}
	for _, id := range missing {
		// c.removals rate-limits the removals. An agent may still reregister while it waits its
		// turn.
		c.timers.After(c.now, c.removals.delay(c.now), func() {
			c.markRecoveredUnreachable(id, "did not come back after the master failed over")
		})
	}
}

// markRecoveredUnreachable marks an agent unreachable if it is still recovered, that is, if it has
// not reregistered since the failover.
func (c *Core) markRecoveredUnreachable(id ids.AgentID, why string) {
	a := c.roster.Get(id)
	if a.State != roster.Recovered {
		return
	}
	c.counts[AgentsUnreachable]++
	c.counts[RecoveryAgentRemovals]++
	c.roster.MarkUnreachable(c.now, id)
	c.routes.Remove(c.now, id)
	c.sendFailure(id)
	c.trace(Warn, "agent removed", "agent_id", string(id), "hostname", a.Info.GetHostname(), "reason", why)
}

// endPredecessors removes for good the recovered and unreachable agents that had the certificate and the address of a new agent.
// Frameworks learn the end of the tasks that this master does not know when they reconcile them.
func (c *Core) endPredecessors(h *hello) {
	const why = "was replaced: a new agent registered at its address"
	for _, id := range c.roster.AbsentAt(h.Agent) {
		if old := c.roster.Get(id); old.IP != h.ip || old.Machine != h.machine {
			continue
		}
		c.counts[AgentRemovalsRegistered]++
		c.endedAgents.Add(string(id))
		c.roster.Forget(id)
		c.routes.Remove(c.now, id)
		c.endUnreachable(id, v1.TaskState_TASK_GONE, v1.TaskStatus_REASON_AGENT_REMOVED, "agent "+h.Agent.GetHostname()+" "+why)
		c.sendFailure(id)
		c.trace(Warn, "agent removed", "agent_id", string(id), "hostname", h.Agent.GetHostname(), "reason", why)
	}
}

// collectGarbage runs every Config.RegistryGCInterval. It forgets agents that have been unreachable
// or gone for Config.RegistryMaxAgentAge.
func (c *Core) collectGarbage() {
	c.timers.After(c.now, c.cfg.RegistryGCInterval, c.collectGarbage)
	if c.cfg.Clock.Settled(c.now) {
		c.roster.ForgetBefore(c.now.Add(-c.cfg.RegistryMaxAgentAge))
	}
}
