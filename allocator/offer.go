package allocator

import (
	"slices"

	"mezzo/api/ids"
	"mezzo/resources"
)

// Offer is resources of one agent that a framework may use for one of its roles.
type Offer struct {
	Framework ids.FrameworkID
	Agent     ids.AgentID
	Role      string
	Resources resources.Resources // allocated to Role
	Requests  int                 // pending requests that it satisfies
}

// offer allocates part of an agent to a client and adds it to the cycle's offers. A
// second part of the same agent for the same client is added to its first offer.
func (a *Allocator) offer(ag *agent, c *client, part resources.Resources) {
	i := slices.IndexFunc(ag.offerIndexes, func(i int) bool {
		return a.offers[i].Framework == c.framework.ID && a.offers[i].Role == c.role.path
	})
	if i >= 0 {
		part = part.NonShared() // its first offer has the shared volumes already
	}
	if ag.last.role != c.role.path || !ag.last.part.Equal(part) {
		ag.last = lastOffer{c.role.path, part, part.Allocated(c.role.path), ag.last.amountOf(part)}
	}
	allocated, nonShared, before := ag.last.allocated, part.NonShared(), ag.allocations[c.framework.ID]
	a.charge(c, ag.last.amount, before)
	a.setAllocation(ag, c.framework.ID, before.Add(allocated))
	a.consume(c.role.path, part, 1)
	ag.allocated = ag.allocated.Add(nonShared)
	left, _ := ag.free.Sub(nonShared)
	a.setFree(ag, left)
	if i >= 0 {
		o := &a.offers[ag.offerIndexes[i]]
		o.Resources = o.Resources.Add(allocated)
		return
	}
	ag.offerIndexes = append(ag.offerIndexes, len(a.offers))
	a.offers = append(a.offers, Offer{Framework: c.framework.ID, Agent: ag.ID, Role: c.role.path, Resources: allocated})
}

// lastOffer is the last part of an agent that was offered, with what was computed
// from it. An agent is mostly offered, declined and offered again as the same part,
// so that most offers find the results here.
type lastOffer struct {
	role      string
	part      resources.Resources
	allocated resources.Resources  // part, allocated to role
	amount    resources.Quantities // the quantities of part, without shared volumes
}

// amountOf returns the quantities of part, without shared volumes.
func (l *lastOffer) amountOf(part resources.Resources) resources.Quantities {
	if l.part.Equal(part) {
		return l.amount
	}
	return part.NonShared().Quantities()
}
