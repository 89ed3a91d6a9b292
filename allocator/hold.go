package allocator

import (
	"iter"
	"time"

	"mezzo/allocator/gang"
	"mezzo/allocator/internal/bitset"
	"mezzo/allocator/reclaim"
	"mezzo/api/ids"
	"mezzo/api/resources"
)

// plan is where the gang that has the turn wants its ranks. list and byAgent have the same holdings.
type plan struct {
	framework *framework
	list      []*Holding
	byAgent   map[*agent]*Holding
}

// Holding is the part of a gang's plan on one agent.
type Holding struct {
	Role       string
	Need, Held resources.Quantities
	agent      *agent
	ranks      int
}

// Holds yields the plan of the gang that has the turn, by agent.
func (g *GangScheduler) Holds() iter.Seq2[ids.AgentID, *Holding] {
	return func(yield func(ids.AgentID, *Holding) bool) {
		for _, h := range g.plan.list {
			if g.a.agents[h.agent.ID] == h.agent && !yield(h.agent.ID, h) { // a removed agent holds nothing
				return
			}
		}
	}
}

// HoldOn returns the part of the plan on one agent, which may be zero.
func (g *GangScheduler) HoldOn(id ids.AgentID) Holding {
	if h := g.plan.byAgent[g.a.agents[id]]; h != nil {
		return *h
	}
	return Holding{}
}

// take adds the free resources that the plan needs to the holds, as far as quotas allow.
func (g *GangScheduler) take() {
	for _, h := range g.Holds() {
		c, part := g.plan.framework.clients[h.Role], reclaim.Least(h.Need.Minus(h.Held), reclaim.Amount(h.agent.free))
		if c != nil && len(part) > 0 {
			taken := g.a.limitTo(part.Resources(), 1 /* parts */, g.a.allowanceOf(c.role, false /* guaranteedOnly */))
			g.give(h.agent, c, taken)
			h.Held = h.Held.Add(taken.Quantities())
		}
	}
}

// give allocates resources of an agent to a client, and returns them as an offer.
func (g *GangScheduler) give(ag *agent, c *client, res resources.Resources) Offer {
	o := Offer{Framework: c.framework.ID, Agent: ag.ID, Role: c.role.path, Resources: res.Allocated(c.role.path)}
	g.a.allocate(ag, o.Framework, ag.allocations[o.Framework], o.Resources)
	g.a.updateFree(ag)
	return o
}

// free frees the holds, and returns their share of the cluster. If the turn ends, it also drops the plan.
func (g *GangScheduler) free(turnEnds bool) float64 {
	var sum resources.Quantities
	for _, h := range g.Holds() {
		f, held := g.plan.framework.ID, h.Held.Resources().Allocated(h.Role)
		g.a.deallocate(h.agent, f, held, h.agent.allocations[f].MustSub(held))
		g.a.updateFree(h.agent)
		sum, h.Held = sum.Add(h.Held), nil
	}
	if turnEnds {
		g.plan = plan{}
	}
	return g.shareOf(sum)
}

// shareOf returns the dominant share of the cluster that an amount has.
func (g *GangScheduler) shareOf(amount resources.Quantities) (share float64) {
	for _, q := range amount {
		share = max(share, q.Amount.Float()/max(q.Amount, g.a.nonRevocable.Get(q.Name)).Float())
	}
	return share
}

// offerBackfill runs a cycle over the holds, for the clients with CapBackfill.
func (g *GangScheduler) offerBackfill(now time.Time) []Offer {
	a := g.a
	var candidates bitset.Set
	for index := range a.activeClients.Common(a.activeClients) {
		if c := a.clients.All()[index]; c.framework.Caps&CapBackfill != 0 && !now.Before(c.noBackfillUntil) {
			candidates.Add(int32(index))
		}
	}
	var agents []ids.AgentID
	for id, h := range g.Holds() {
		if len(h.Held) > 0 {
			agents = append(agents, id)
		}
	}
	if len(agents) == 0 || candidates.IsEmpty() || g.Due() {
		return nil
	}
	g.Yield(now)
	offers := a.runCycle(now, agents, candidates)
	for _, id := range agents {
		a.agents[id].skipVersion = 0 // the cycle has not considered all clients
	}
	for i := range offers {
		offers[i].Backfill = gang.MaxBackfill
	}
	g.take()
	return offers
}
