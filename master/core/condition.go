package core

import (
	"slices"

	"mezzo/allocator"
	"mezzo/api/wire/condition"
	"mezzo/api/wire/link"
)

// DiskUser is the tenant that uses most of an agent's full disk. Show it only to callers who may see that tenant's volumes.
type DiskUser struct {
	Principal string
	Message   string // names the tenant and its largest volume, in one line
}

func diskUserOf(u *link.DiskUser) DiskUser {
	return DiskUser{condition.Line(u.GetPrincipal()), condition.Line(u.GetMessage())}
}

// conditionsReported handles an agent's report of its conditions. That its machine shuts down is saved, because it explains the
// silence that follows.
func (c *Core) conditionsReported(a *agent, reported []*condition.Condition) {
	c.setConditions(a, reported)
	c.roster.SetShutDown(a.ID, slices.ContainsFunc(a.Conditions, func(x *condition.Condition) bool {
		return x.GetType() == condition.ShuttingDown
	}))
}

// setConditions replaces the conditions of an agent, which is not offered for new work while it has any. The
// master does not save them: the agent repeats them in each Hello.
func (c *Core) setConditions(a *agent, reported []*condition.Condition) {
	before := condition.Types(a.Conditions)
	a.Conditions, a.DiskUser = condition.Bound(reported), DiskUser{}
	after, restartsOnly := condition.Types(a.Conditions), condition.RestartsOnly(a.Conditions)
	if after == before {
		return
	}
	must(c.alloc.SetHold(a.ID, allocator.HoldSick(before), false))
	must(c.alloc.SetHold(a.ID, allocator.HoldSick(after), after != "" && !restartsOnly))
	must(c.alloc.SetRestartsOnly(a.ID, restartsOnly))
	for _, o := range a.offers.Sorted() { // They were made on other terms.
		c.rescind(o)
	}
	if a.Connected && (after == "" || restartsOnly) {
		c.cycle.Request(c.now, a.ID)
	}
	if after != "" {
		c.trace(Warn, "agent is sick", "agent_id", string(a.ID), "hostname", a.Info.GetHostname(), "err", condition.Messages(a.Conditions))
	} else if a.Connected {
		c.trace(Info, "agent is healthy again", "agent_id", string(a.ID), "hostname", a.Info.GetHostname())
	}
}
