package core

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/routes"
	"mezzo/internal/sorted"
	"mezzo/master/roster"
)

// Check verifies the invariants listed in the package comment, and those of the allocator and the
// trackers. It scans the entire state, so it is meant for tests only.
func (c *Core) Check() error {
	problems := []error{c.workload.Check(), c.offers.Check(), c.frameworks.Check(), c.checkConnections(), c.alloc.Check()}
	problems = append(problems, c.routes.Verify(func(id ids.AgentID, o *routes.Owner) bool { return c.agents[id].runs(o) }))
	for _, id := range sorted.Keys(c.agents) {
		problems = append(problems, c.checkAgent(c.agents[id]), c.checkMaintenance(c.agents[id]))
	}
	for _, o := range c.offers.All() {
		f, a := c.frameworks.Get(o.Framework), c.agents[o.Agent]
		frameworkOK := f != nil && f.Connected && f.Offers.Get(o.ID) == o
		agentOK := a != nil && a.Connected && a.offers.Get(o.ID) == o
		if !frameworkOK || !agentOK {
			problems = append(problems, fmt.Errorf("offer %s must belong to a connected framework and a connected agent", o.ID))
		}
	}
	for _, o := range c.inverse.All() {
		f, a := c.frameworks.Get(o.Framework), c.agents[o.Agent]
		if f == nil || a == nil || !f.Connected || !a.Connected {
			problems = append(problems, fmt.Errorf("inverse offer %s lacks a connected framework or agent", o.ID))
		}
	}
	for _, o := range c.operations.All() {
		if c.agents[o.Agent] == nil {
			problems = append(problems, fmt.Errorf("an operation is on agent %s, which is not registered", o.Agent))
		}
	}
	return errors.Join(problems...)
}

// checkConnections verifies that the indexes c.connections and c.addresses agree with c.agents.
func (c *Core) checkConnections() error {
	for n, a := range c.connections {
		if a.conn != n || !a.Connected || c.agents[a.ID] != a {
			return fmt.Errorf("connection %d is not that of agent %s", n, a.ID)
		}
	}
	found := 0
	for address, agents := range c.addresses {
		for id := range agents {
			if a := c.agents[id]; a == nil || a.Address != address {
				return fmt.Errorf("agent %s does not listen at %q", id, address)
			}
			found++
		}
	}
	if found != len(c.agents) {
		return fmt.Errorf("%d of %d agents can be found by their address", found, len(c.agents))
	}
	return nil
}

// checkAgent verifies that a registered agent agrees with its connection and with its entry in the
// roster, the list of all known agents. The agent must also have no offers or tasks that its state
// rules out.
func (c *Core) checkAgent(a *agent) error {
	entry := c.roster.Get(a.ID)
	switch {
	// After an agent's total has shrunk, its tasks may use more than the total. But no offer may
	// contain any of the excess, unless that is revocable.
	case a.offers.NewestWith(c.alloc.Overallocated(a.ID).Minus(c.gangs.HoldOn(a.ID).Held.Resources())) != nil:
		return fmt.Errorf("agent %s has %v, but %v is used and %v offered", a.ID, a.Total, a.work.Used(), a.offers.Resources)
	case entry.State != roster.Registered || !a.Registered.Equal(entry.Since):
		return fmt.Errorf("agent %s is registered since %v, but the roster has %v", a.ID, a.Registered, entry)
	case a.Deactivated != entry.Deactivated || a.Drain != entry.Drain || !a.DrainStarted.Equal(entry.DrainStarted):
		return fmt.Errorf("agent %s and its roster entry differ in deactivation or drain state", a.ID)
	case !a.isOffered() && a.offers.Len() > 0:
		return fmt.Errorf("agent %s is not active, but has offers", a.ID)
	case a.Drain.GetState() == v1.DrainState_DRAINED && a.work.HasTasks():
		return fmt.Errorf("agent %s is drained, but has tasks", a.ID)
	case a.Connected != (c.connections[a.conn] == a):
		return fmt.Errorf("agent %s is connected=%t, but its connection says otherwise", a.ID, a.Connected)
	}
	return nil
}

// checkMaintenance verifies that an agent, its offers and its inverse offers agree with the
// maintenance schedule. The agent and its offers must carry the machine's unavailability if it is
// scheduled, and none otherwise.
func (c *Core) checkMaintenance(a *agent) error {
	m := c.schedule.Lookup(a.host()) // nil if a's machine is not scheduled
	switch {
	case m != nil && m.Down:
		return fmt.Errorf("agent %s is registered, but its machine is down", a.ID)
	case (m != nil) != (a.Unavailability != nil) || m != nil && !proto.Equal(m.Unavailability, a.Unavailability):
		return fmt.Errorf("agent %s and its machine differ in unavailability", a.ID)
	case c.inverse.IsScheduled(a.ID) != (m != nil):
		return fmt.Errorf("agent %s: scheduled for inverse offers is %t, but scheduled for maintenance is %t",
			a.ID, c.inverse.IsScheduled(a.ID), m != nil)
	}
	for o := range a.offers.All() {
		if u := o.Unavailability; u != a.Unavailability && !proto.Equal(u, a.Unavailability) {
			return fmt.Errorf("offer %s and agent %s differ in unavailability", o.ID, a.ID)
		}
	}
	for _, answer := range c.inverse.Answers(a.ID) {
		if c.frameworks.Get(answer.Framework) == nil {
			return fmt.Errorf("agent %s has an answer of framework %s, which was removed", a.ID, answer.Framework)
		}
	}
	return nil
}
