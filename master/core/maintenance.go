package core

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/allocator"
	api "mezzo/api/mesos/v1/maintenance"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/sorted"
	"mezzo/master/framework"
	"mezzo/master/maintenance"
	"mezzo/master/offer"
	"mezzo/master/roster"
)

// This file implements planned maintenance. An operator schedules machines, and the master sends
// inverse offers, which ask frameworks to leave the agents on them. When the operator starts the
// maintenance, these agents are shut down.

// setSchedule performs UPDATE_MAINTENANCE_SCHEDULE.
func (c *Core) setSchedule(windows *api.Schedule) error {
	agents := make([]maintenance.Agent, 0, len(c.agents))
	for _, id := range sorted.Keys(c.agents) {
		agents = append(agents, maintenance.Agent{ID: id, Host: c.agents[id].host()})
	}
	if err := c.schedule.Replace(windows, agents); err != nil {
		return fmt.Errorf("update maintenance schedule: %w", err)
	}
	c.applyScheduleToAll()
	c.trace(Info, "maintenance scheduled",
		"windows", fmt.Sprint(len(windows.GetWindows())), "machines", fmt.Sprint(len(c.schedule.Machines())))
	return nil
}

func (c *Core) applyScheduleToAll() {
	for _, id := range sorted.Keys(c.agents) {
		c.applySchedule(c.agents[id])
	}
}

// applySchedule updates an agent's Unavailability from the maintenance schedule. After a change, the
// agent's offers and inverse offers are rescinded, because they carry the old value. If maintenance
// is planned, the next allocation cycle sends new inverse offers.
func (c *Core) applySchedule(a *agent) {
	unavailability := c.schedule.Unavailability(a.host())
	if proto.Equal(unavailability, a.Unavailability) {
		return
	}
	a.Unavailability = unavailability
	c.rescindAll(a)
	if unavailability == nil {
		c.inverse.Unschedule(a.ID)
		return
	}
	c.inverse.Schedule(a.ID)
	c.cycle.Request(c.now, a.ID)
}

// moveInSchedule keeps an agent's maintenance scheduled after its host name or IP address changed.
// from is the machine's former name. The schedule stays as it is if a connected agent still has that name.
func (c *Core) moveInSchedule(a *agent, from maintenance.Host) {
	entry := c.schedule.Lookup(from)
	if entry == nil || c.schedule.Lookup(a.host()) != nil {
		return
	}
	for _, other := range c.agents {
		if other.Connected && c.schedule.Lookup(other.host()) == entry {
			return
		}
	}
	if err := c.schedule.Rename(entry, a.host()); err != nil {
		c.trace(Warn, "agent left the maintenance schedule with its new address", "agent_id", string(a.ID), "err", err.Error())
		return
	}
	c.applyScheduleToAll()
}

// startMaintenance performs START_MAINTENANCE: it shuts down the agents on the machines. No agent
// on them may register until STOP_MAINTENANCE.
//
// Mesos differs: all frameworks get TASK_LOST for the tasks. Here those with PARTITION_AWARE
// get TASK_GONE_BY_OPERATOR.
func (c *Core) startMaintenance(machines []*v1.MachineID) error {
	hosts, err := c.schedule.Start(machines)
	if err != nil {
		return fmt.Errorf("start maintenance: %w", err)
	}
	for _, h := range hosts {
		c.trace(Info, "maintenance started", "machine", h.String())
	}
	for _, id := range sorted.Keys(c.agents) {
		if m := c.schedule.Lookup(c.agents[id].host()); m != nil && m.Down {
			c.shutDown(c.agents[id], "was shut down: maintenance of its machine started")
		}
	}
	return nil
}

// stopMaintenance performs STOP_MAINTENANCE: the machines are up, and not scheduled any more.
func (c *Core) stopMaintenance(machines []*v1.MachineID) error {
	hosts, err := c.schedule.Stop(machines)
	if err != nil {
		return fmt.Errorf("stop maintenance: %w", err)
	}
	c.applyScheduleToAll()
	for _, h := range hosts {
		c.trace(Info, "maintenance stopped", "machine", h.String())
	}
	return nil
}

// whyBanned returns why an agent may not register, or "" if it may. record is the agent's entry in
// the roster from before this attempt.
func (c *Core) whyBanned(h *hello, record roster.Agent) string {
	if record.State == roster.Gone {
		return fmt.Sprintf("agent %s was marked gone", h.agentID())
	}
	if m := c.schedule.Lookup(h.host()); m != nil && m.Down {
		return fmt.Sprintf("machine %v is down for maintenance", maintenance.HostOf(m.ID))
	}
	if c.endedAgents.Has(string(h.agentID())) {
		return fmt.Sprintf("agent %s was removed while it was away, and its tasks were reported as gone", h.agentID())
	}
	return ""
}

// forgetBanned cleans up after an agent that whyBanned rejected. It removes a recovered or
// unreachable agent from the roster, or marks it as away if it has volumes, and ends its unreachable tasks.
func (c *Core) forgetBanned(h *hello, record roster.Agent) {
	if record.State != roster.Recovered && record.State != roster.Unreachable {
		return
	}
	id := h.agentID()
	c.endedAgents.Add(string(id)) // The Shutdown may not arrive.
	if h.total.Volumes().IsEmpty() {
		c.roster.Forget(id)
	} else {
		c.roster.MarkAway(c.now, id)
	}
	if record.State == roster.Unreachable {
		c.endUnreachable(id, v1.TaskState_TASK_GONE_BY_OPERATOR, v1.TaskStatus_REASON_AGENT_REMOVED,
			"the agent came back to a machine that is down for maintenance")
	}
}

// makeInverseOffers asks frameworks to leave those of the given agents (nil means all) that are
// scheduled for maintenance. A framework is asked if it uses or is offered resources there, unless
// an earlier inverse offer is still outstanding or its refusal period has not ended. Each framework
// gets its inverse offers in one event.
//
// Source: Mesos, allocator/mesos/hierarchical.cpp, generateInverseOffers.
func (c *Core) makeInverseOffers(agents []ids.AgentID) {
	if c.inverse.IsEmpty() {
		return
	}
	if agents == nil {
		agents = c.inverse.Agents()
	}
	events := map[ids.FrameworkID]*scheduler.Event_InverseOffers{}
	for _, id := range agents {
		a := c.agents[id]
		if a == nil || !a.Connected || !c.inverse.IsScheduled(id) {
			continue
		}
		for _, frameworkID := range c.alloc.FrameworksOn(id) {
			f := c.frameworks.Get(frameworkID)
			if f == nil || !f.Connected || !c.inverse.MayAsk(c.now, id, frameworkID) {
				continue
			}
			if events[frameworkID] == nil {
				events[frameworkID] = &scheduler.Event_InverseOffers{}
			}
			events[frameworkID].InverseOffers = append(events[frameworkID].InverseOffers, c.addInverseOffer(f, a).Proto())
		}
	}
	for _, id := range sorted.Keys(events) {
		c.send(c.frameworks.Get(id), inverseOffersEvent(events[id].GetInverseOffers()...))
	}
}

// addInverseOffer creates and records an inverse offer that asks the framework to leave the agent.
// The caller sends it.
func (c *Core) addInverseOffer(f *framework.Member, a *agent) *maintenance.InverseOffer {
	o := &maintenance.InverseOffer{ID: c.newID.offer(), Framework: f.ID, Agent: a.ID, URL: a.url, Unavailability: a.Unavailability}
	c.inverse.Add(c.now, o)
	c.counts[InverseOffersSent]++
	if c.cfg.OfferTimeout > 0 {
		c.timers.After(c.now, c.cfg.OfferTimeout, func() { c.rescindInverse(o) })
	}
	return o
}

// rescindInverse takes an inverse offer back, if it is still outstanding.
func (c *Core) rescindInverse(o *maintenance.InverseOffer) {
	if c.inverse.Remove(o) {
		c.counts[InverseOffersRescinded]++
		c.send(c.frameworks.Get(o.Framework), rescindInverseEvent(o.ID))
	}
}

// answerInverseOffers performs ACCEPT_INVERSE_OFFERS and DECLINE_INVERSE_OFFERS. The answer is only
// recorded for operators and does not affect any task. Inverse offers that are no longer outstanding
// are ignored.
func (c *Core) answerInverseOffers(
	f *framework.Member, answer allocator.InverseOfferStatus_Status, list []*v1.OfferID, filters *v1.Filters,
) {
	// Whether it accepts or declines, the framework is asked again after the period in its filters,
	// but at most once per allocation interval.
	refusal := max(offer.RefusalTime(filters), c.cfg.AllocationInterval)
	for _, id := range list {
		o := c.inverse.Answer(c.now, f.ID, ids.OfferID(id.GetValue()), answer, refusal)
		if o == nil {
			c.counts[DroppedMessages]++
			continue
		}
		if answer == allocator.InverseOfferStatus_ACCEPT {
			c.counts[InverseOffersAccepted]++
		} else {
			c.counts[InverseOffersDeclined]++
		}
		c.trace(Info, "inverse offer answered", "framework_id", string(f.ID), "agent_id", string(o.Agent), "answer", answer.String())
	}
}
