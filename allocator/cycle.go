package allocator

import (
	"slices"
	"time"

	"mezzo/api/ids"
	"mezzo/internal/bitset"
	"mezzo/resources/quota"
)

// cycle is the state of one Allocate. Its slices are reused by the next one.
type cycle struct {
	offers []Offer // the offers made so far

	// parts is the largest number of parts into which an agent is split, so that every active client can
	// be offered something. 1: agents are offered whole.
	parts int

	// skipped are the clients that are not asked again in this pass: their quota
	// leaves them less than they accept. They are out of the sorters meanwhile.
	skipped []*client
	// unskipped is activeClients without skipped.
	unskipped bitset.Set

	// interested is scratch space of interestedIn: the clients that may be eligible
	// for the agent that is being offered.
	interested bitset.Set
	// allowance is scratch space of allowanceOf.
	allowance quota.Allowance
	// search is the search for the next client.
	search search
}

// Allocate offers the free resources of some agents, or of all if agents is nil, and
// returns the offers. What it offers is allocated until Release. Unknown agents are
// ignored: they may have been removed since the caller made its list.
func (a *Allocator) Allocate(now time.Time, agents []ids.AgentID) []Offer {
	a.expire(now)
	a.offers, a.parts = make([]Offer, 0, len(a.offers)), 1
	if !a.cfg.WholeAgents && a.splittable > 0 {
		a.parts = (a.activeClients.Len() + a.splittable - 1) / a.splittable
	}
	list := a.shuffled(agents)
	if !a.ledger.AllSatisfied() {
		a.pass(list, true)
	}
	a.pass(list, false)
	if a.requesting > 0 {
		for i := range a.offers {
			a.removeSatisfied(&a.offers[i])
		}
	}
	return a.offers
}

// shuffled returns the named agents, or all if agents is nil, in random order.
func (a *Allocator) shuffled(agents []ids.AgentID) []*agent {
	out := a.agentList
	if agents != nil {
		out = nil
		for _, id := range slices.Compact(slices.Sorted(slices.Values(agents))) {
			if ag := a.agents[id]; ag != nil {
				out = append(out, ag)
			}
		}
	}
	for _, ag := range out {
		ag.offerIndexes = ag.offerIndexes[:0]
	}
	a.rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

// pass offers each agent once. If guaranteedOnly is set, it serves only roles with
// unsatisfied guarantees, and offers them no more than these.
func (a *Allocator) pass(list []*agent, guaranteedOnly bool) {
	a.resetSkipped()
	for _, ag := range list {
		a.offerAgent(ag, guaranteedOnly)
	}
	a.resetSkipped()
}

// skip excludes a client from searches until resetSkipped.
func (a *Allocator) skip(c *client) {
	a.unskipped.Remove(c.index)
	a.setInOrder(c, false)
	a.skipped = append(a.skipped, c)
}

// resetSkipped lets searches find all active clients again.
func (a *Allocator) resetSkipped() {
	for _, c := range a.skipped {
		a.setInOrder(c, true)
	}
	a.skipped = a.skipped[:0]
	a.unskipped = append(a.unskipped[:0], a.activeClients...)
}

// offerAgent makes offers from an agent until no client is eligible for the rest.
func (a *Allocator) offerAgent(ag *agent, guaranteedOnly bool) {
	if len(ag.holds) > 0 || ag.skipVersion == a.eligibilityVersion || guaranteedOnly && a.ledger.AllSatisfied() {
		return
	}
	if !ag.sameForAll() && len(a.skipped) > 0 {
		// Clients were skipped because of unreserved resources. Reserved ones count
		// for quotas already, so that a skipped client may still be offered them.
		a.resetSkipped()
	}
	// Each offer takes an equal share of the remaining resources: 1/3, then 1/2 of the rest, then all.
	for parts := a.partsOf(ag, guaranteedOnly); ; parts = max(1, parts-1) {
		c, part := a.selectClient(ag, parts, guaranteedOnly)
		if c == nil {
			break
		}
		a.offer(ag, c, part)
	}
	if !guaranteedOnly {
		ag.skipVersion = a.eligibilityVersion
	}
}

// partsOf returns into how many parts an agent is split: as many as are needed to
// offer something to every client that waits, but no more than there are interested
// clients, and none smaller than Config.MinOfferShare.
func (a *Allocator) partsOf(ag *agent, guaranteedOnly bool) int {
	if guaranteedOnly || a.parts <= 1 || ag.maxParts <= 1 {
		return 1
	}
	return max(1, min(a.parts, a.interestedIn(ag).Len(), ag.maxParts))
}
