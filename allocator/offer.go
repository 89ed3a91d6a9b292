package allocator

import (
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
)

// Offer is a set of resources on one agent that a framework may use in one of its roles. Allocate
// returns offers, and their resources stay allocated until Release.
type Offer struct {
	Framework ids.FrameworkID
	Agent     ids.AgentID
	Role      string
	Resources resources.Resources // allocated to Role
	Requests  int                 // how many of the framework's pending requests (REQUEST call) the offer satisfies
	Gang      string              // the ID of the gang that the offer is for, or ""
	Gap       bool                // the resources are held or earmarked
	Backfill  time.Duration       // for a gap offer, the longest time limit of backfill; 0 if it admits none
	Awaited   []ids.AgentID       // for the first gap offer of a cycle, the framework's agents on which the gang waits for tasks to end
}

// offer allocates part, a subset of ag.free, to client c and adds it to the cycle's offers. A client
// gets at most one offer per agent and cycle, so further parts are merged into that offer.
func (a *Allocator) offer(ag *agent, c *client, part resources.Resources) {
	existing := a.offerTo(ag, c)
	if existing != nil {
		part = part.NonShared() // the existing offer has the shared volumes already
	}
	if ag.lastOffer.role != c.role.path || !ag.lastOffer.part.Equal(part) {
		ag.lastOffer = lastOffer{role: c.role.path, part: part, allocated: part.Allocated(c.role.path), amount: ag.lastOffer.amountOf(part)}
	}
	// Update the client's share, the framework's allocation, the role's quota consumption and the
	// agent's free resources. Shared volumes stay free, because several tasks may use them at once.
	allocated := ag.lastOffer.allocated
	nonShared := part.NonShared()
	priorAllocation := ag.allocations[c.framework.ID]
	a.charge(c, ag.lastOffer.amount, priorAllocation)
	a.setAllocation(ag, c.framework.ID, priorAllocation.Add(allocated))
	a.consume(ag, c.role.path, part, 1) // 1 adds, -1 subtracts
	ag.allocated = ag.allocated.Add(nonShared)
	stillFree, _ := ag.free.Sub(nonShared) // cannot fail: part was taken from ag.free
	a.setFree(ag, stillFree)
	if existing != nil {
		existing.Resources = existing.Resources.Add(allocated)
		return
	}
	ag.offerIndexes = append(ag.offerIndexes, len(a.offers))
	a.offers = append(a.offers, Offer{Framework: c.framework.ID, Agent: ag.ID, Role: c.role.path, Resources: allocated})
}

// offerTo returns the offer of an agent that the current cycle has made to client c, or nil.
func (cy *cycle) offerTo(ag *agent, c *client) *Offer {
	for _, i := range ag.offerIndexes {
		if o := &cy.offers[i]; o.Framework == c.framework.ID && o.Role == c.role.path {
			return o
		}
	}
	return nil
}

// lastOffer caches values computed from the part of an agent that was offered most recently. The
// same part is usually offered, declined and offered again, so most offers hit this cache.
type lastOffer struct {
	role      string // the role that the part was offered to
	part      resources.Resources
	allocated resources.Resources  // the same resources, marked as allocated to that role
	amount    resources.Quantities // the quantities of part, without shared volumes
}

// amountOf returns the quantities of part, excluding shared volumes, from the cache if possible.
func (l *lastOffer) amountOf(part resources.Resources) resources.Quantities {
	if l.part.Equal(part) {
		return l.amount
	}
	return part.NonShared().Quantities()
}
