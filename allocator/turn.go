package allocator

import (
	"iter"
	"time"

	"mezzo/allocator/internal/bitset"
	"mezzo/allocator/reclaim"
	"mezzo/api/ids"
	"mezzo/api/resources"
)

// Holds are idle, and a gang may wait for a task that never ends, or never use its offers. So turns are limited:
//
//   - A turn expires after firstTurn. The gang's next one is twice as long, so that some turn eventually outlasts the tasks in its way.
//   - After any turn the account rests: restFactor times as long as the turn has kept the whole cluster idle. Half of the
//     cluster for two minutes costs three minutes. One account thus wastes at most a quarter of the cluster.
//   - A gang whose turn has expired goes behind all others, for as long as that turn lasted.
const (
	firstTurn = 5 * time.Minute
	// MaxGap is the longest time limit of a task in a gap. A turn does not expire while it waits only for such tasks.
	MaxGap = 5 * time.Minute
	// AnswerTime is how long a framework has to answer the offers for a gang, or an offer that a gang waits for. A
	// gang's offers count as idle for that long, even if the framework accepts them at once.
	AnswerTime = 10 * time.Second
)

// turn is the time in which one gang gathers.
type turn struct {
	gang  *waiter
	until time.Time
	// plan and byAgent have the same holdings.
	plan    []*Holding
	byAgent map[*agent]*Holding
	// idle is the time for which the holds have kept the whole cluster idle, up to the time measured.
	idle     time.Duration
	measured time.Time
	// due is set if only the offers and tasks in its gaps are in the gang's way.
	due bool
}

// Holding is the part of a gang's plan on one agent.
type Holding struct {
	Role       string
	Need, Held resources.Quantities
	agent      *agent
	ranks      int
}

// Holds yields the plan of the gang that has the turn, by agent.
func (g *Gatherer) Holds() iter.Seq2[ids.AgentID, *Holding] {
	return func(yield func(ids.AgentID, *Holding) bool) {
		for i := 0; g.turn != nil && i < len(g.turn.plan); i++ {
			if h := g.turn.plan[i]; g.a.agents[h.agent.ID] == h.agent && !yield(h.agent.ID, h) { // a removed agent holds nothing
				return
			}
		}
	}
}

// HoldOn returns the part of the plan on one agent, which may be zero.
func (g *Gatherer) HoldOn(id ids.AgentID) Holding {
	if g.turn != nil && g.turn.byAgent[g.a.agents[id]] != nil {
		return *g.turn.byAgent[g.a.agents[id]]
	}
	return Holding{}
}

// Due reports whether a gang waits only for the offers and tasks in its gaps. No new gap offers are made then.
func (g *Gatherer) Due() bool { return g.turn != nil && g.turn.due }

// hasTurn reports whether w gathers.
func (g *Gatherer) hasTurn(w *waiter) bool { return g.turn != nil && g.turn.gang == w }

// take adds the free resources that the plan needs to the holds, as far as quotas allow.
func (g *Gatherer) take() {
	for _, h := range g.Holds() {
		c, part := g.turn.gang.framework.clients[h.Role], reclaim.Least(h.Need.Minus(h.Held), reclaim.Amount(h.agent.free))
		if c != nil && len(part) > 0 {
			taken := g.a.limitTo(part.Resources(), 1 /* parts */, g.a.allowanceOf(c.role, false /* guaranteedOnly */))
			g.give(h.agent, c, taken)
			h.Held = h.Held.Add(taken.Quantities())
		}
	}
}

// give allocates resources of an agent to a client, and returns them as an offer.
func (g *Gatherer) give(ag *agent, c *client, res resources.Resources) Offer {
	o := Offer{Framework: c.framework.ID, Agent: ag.ID, Role: c.role.path, Resources: res.Allocated(c.role.path)}
	g.a.allocate(ag, o.Framework, ag.allocations[o.Framework], o.Resources)
	g.a.updateFree(ag)
	return o
}

// Yield frees the holds until the next cycle. The caller uses it before a change that held resources must not block, such as a new quota.
func (g *Gatherer) Yield(now time.Time) {
	if g.turn == nil {
		return
	}
	var sum resources.Quantities
	for _, h := range g.Holds() {
		f, held := g.turn.gang.framework.ID, h.Held.Resources().Allocated(h.Role)
		g.a.deallocate(h.agent, f, held, h.agent.allocations[f].MustSub(held))
		g.a.updateFree(h.agent)
		sum, h.Held = sum.Add(h.Held), nil
	}
	g.addIdle(sum, now.Sub(g.turn.measured))
	g.turn.measured = now
}

// addIdle charges the turn for an amount that is idle for the time d, by its dominant share of the cluster.
func (g *Gatherer) addIdle(amount resources.Quantities, d time.Duration) {
	share := 0.0
	for _, q := range amount {
		share = max(share, q.Amount.Float()/max(q.Amount, g.a.nonRevocable.Get(q.Name)).Float())
	}
	g.turn.idle += time.Duration(share * float64(d))
}

// endTurn ends the turn of w, if w has it, and makes its account rest.
func (g *Gatherer) endTurn(now time.Time, w *waiter) {
	if g.hasTurn(w) {
		g.Yield(now)
		g.rests[w.framework.account()] = now.Add(restFactor * g.turn.idle)
		g.turn = nil
		for _, sibling := range g.lists[w.framework.ID] {
			sibling.since = now
		}
	}
}

// offerGaps runs a cycle over the holds, for the clients with CapGap.
func (g *Gatherer) offerGaps(now time.Time) []Offer {
	a := g.a
	var fillers bitset.Set
	for index := range a.activeClients.Common(a.activeClients) {
		if c := a.clients.All()[index]; c.framework.Caps&CapGap != 0 && !now.Before(c.noGapsUntil) {
			fillers.Add(int32(index))
		}
	}
	var agents []ids.AgentID
	for id, h := range g.Holds() {
		if len(h.Held) > 0 {
			agents = append(agents, id)
		}
	}
	if len(agents) == 0 || fillers.IsEmpty() || g.turn.due {
		return nil
	}
	g.Yield(now)
	a.activeClients, fillers = fillers, a.activeClients
	offers := a.Allocate(now, agents)
	a.activeClients = fillers
	for _, id := range agents {
		a.agents[id].skipVersion = 0 // the cycle has not considered all clients
	}
	for i := range offers {
		offers[i].Gap = MaxGap
	}
	g.take()
	return offers
}
