package core

import (
	"mezzo/allocator"
	"mezzo/api/condition"
)

// setConditions replaces the conditions of an agent, which is not offered while it has any. The
// master neither interprets nor saves them: the agent repeats them in each Hello.
func (c *Core) setConditions(a *agent, reported []*condition.Condition) {
	before := condition.Types(a.Conditions)
	a.Conditions = condition.Bound(reported)
	after := condition.Types(a.Conditions)
	if after == before {
		return
	}
	must(c.alloc.SetHold(a.ID, allocator.HoldSick(before), false))
	if after != "" {
		must(c.alloc.SetHold(a.ID, allocator.HoldSick(after), true))
		for _, o := range a.offers.Sorted() {
			c.rescind(o)
		}
		c.trace(Warn, "agent is sick", "agent_id", string(a.ID), "hostname", a.Info.GetHostname(), "err", condition.Messages(a.Conditions))
	} else if a.Connected {
		c.cycle.Request(c.now, a.ID)
		c.trace(Info, "agent is healthy again", "agent_id", string(a.ID), "hostname", a.Info.GetHostname())
	}
}
