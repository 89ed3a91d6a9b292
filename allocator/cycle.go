package allocator

import (
	"slices"
	"time"

	"mezzo/allocator/internal/bitset"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources/quota"
)

// cycle is the state of one call to Allocate. Allocator embeds it, so that the next call can reuse
// the buffers. Only the list of offers is new each time, because the caller keeps it.
//
// A cycle makes one or two passes over the agents. For each agent, it searches the sorters, which
// order the clients by fairness, for a client to receive the next offer. A client is a framework in
// one of its roles, and is active if it wants offers.
type cycle struct {
	offers []Offer // the offers made so far

	// parts is the largest number of parts into which an agent is split, so that every active client can
	// be offered something. 1: agents are offered whole.
	parts int

	// remaining holds the indexes of the active clients that can still get an offer in this pass. dropped lists those that
	// can't, because they have no guarantee to satisfy or their account is over budget. They are paused until the pass ends.
	remaining bitset.Set
	dropped   []*client
	// unskipped is remaining without the clients whose quota allowance is below their minimum offer. skipped lists those of
	// them that are paused, until resetSkipped.
	unskipped bitset.Set
	skipped   []*client
	// resumed is set once resetSkipped has resumed clients in this pass. Skipped clients are then no longer paused: in a
	// cluster with two kinds of agents, that would change the sorters for each client and agent.
	resumed bool

	// candidates holds the indexes of the clients that may be eligible for the agent being offered.
	candidates bitset.Set
	// withoutMinima has the index of an active client if and only if client.minima is nil. Such clients are
	// no candidates for scraps. Allocator.update maintains it between cycles.
	withoutMinima bitset.Set
	// allowance is a buffer for computing how much more a role may receive under quota.
	allowance quota.Allowance
	// search is the state of the current search for a client.
	search search
	// work counts what the allocator does; see work.go. budget limits it in a pass. workSinceCycle is for
	// surelyAllows.
	work, workSinceCycle int
	budget               budget
}

// Allocate runs one cycle over the given agents, or over all agents if the list is nil, and returns
// the resulting offers. Offered resources stay allocated until Release. Unknown agents are ignored,
// because they may have been removed since the caller built its list.
func (a *Allocator) Allocate(now time.Time, agents []ids.AgentID) []Offer {
	return a.addRevocable(now, agents, a.runCycle(now, agents, a.activeClients))
}

// runCycle is Allocate for one kind of resources, and for some of the active clients.
func (a *Allocator) runCycle(now time.Time, agents []ids.AgentID, clients bitset.Set) []Offer {
	a.expire(now)
	a.offers = make([]Offer, 0, len(a.offers)) // expect as many offers as in the last cycle
	a.parts, a.workSinceCycle = 1, 0
	if !a.cfg.WholeAgents && a.splittableAgents > 0 {
		// Active clients per agent, rounded up. Only agents with enough free resources for a part count.
		a.parts = (clients.Len() + a.splittableAgents - 1) / a.splittableAgents
	}
	list := a.shuffleAgents(agents)
	if !a.ledger.AllSatisfied() {
		a.pass(list, clients, true) // satisfy guarantees first
	}
	a.pass(list, clients, false) // offer the rest by fair share
	for _, ag := range list {
		ag.offerIndexes = ag.offerIndexes[:0]
	}
	if a.frameworksWithRequests > 0 {
		for i := range a.offers {
			a.removeSatisfied(&a.offers[i]) // drops the framework's requests that this offer covers
		}
	}
	return a.offers
}

// shuffleAgents returns the named agents, or all agents if the list is nil, in random order.
func (a *Allocator) shuffleAgents(agents []ids.AgentID) []*agent {
	out := a.agentList
	if agents != nil {
		out = nil
		for _, id := range slices.Compact(slices.Sorted(slices.Values(agents))) {
			if ag := a.agents[id]; ag != nil {
				out = append(out, ag)
			}
		}
	}
	a.rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

// pass offers each agent in list once to the clients, within a budget. If guaranteedOnly is set, it serves only roles with
// unsatisfied guarantees, and caps each guaranteed resource at the unsatisfied amount.
func (a *Allocator) pass(list []*agent, clients bitset.Set, guaranteedOnly bool) {
	a.remaining, a.resumed = append(a.remaining[:0], clients...), false
	a.resetSkipped()
	a.budget.begin(len(list))
	for _, ag := range list {
		a.offerAgent(ag, guaranteedOnly)
	}
	a.resetSkipped()
	for _, c := range a.dropped {
		a.pause(c, false)
	}
	a.dropped = a.dropped[:0]
}

// pause hides an active client from the sorters, or shows it again.
func (a *Allocator) pause(c *client, on bool) {
	if c.paused != on {
		c.paused = on
		a.setActiveInSorters(c, !on)
	}
}

// drop excludes a client from searches until the pass ends.
func (a *Allocator) drop(c *client) {
	a.remaining.Remove(c.index)
	a.unskipped.Remove(c.index)
	a.pause(c, true)
	a.dropped = append(a.dropped, c)
}

// skip excludes a client from searches until resetSkipped.
func (a *Allocator) skip(c *client) {
	a.unskipped.Remove(c.index)
	if !a.resumed {
		a.pause(c, true)
		a.skipped = append(a.skipped, c)
	}
}

// resetSkipped lets searches find all remaining clients again.
func (a *Allocator) resetSkipped() {
	for _, c := range a.skipped {
		a.pause(c, !a.remaining.Has(c.index))
		a.resumed = true
	}
	a.skipped = a.skipped[:0]
	a.unskipped = append(a.unskipped[:0], a.remaining...)
}

// offerAgent makes offers from an agent until no client is eligible for its remaining resources.
func (a *Allocator) offerAgent(ag *agent, guaranteedOnly bool) {
	// Equal versions mean that no client was eligible for the agent last time, and that nothing
	// relevant has changed since.
	if len(ag.holds) > 0 || ag.skipVersion == a.eligibilityVersion || guaranteedOnly && a.ledger.AllSatisfied() {
		return
	}
	if !ag.sameForAll() {
		// Clients were skipped for lack of allowance for unreserved resources. This agent has resources
		// that only some clients can use, and those may need no allowance: reservations, for example,
		// already count toward quota. So the skipped clients must be considered again.
		a.resetSkipped()
	}
	// Each offer takes an equal share of the remaining resources: 1/3, then 1/2 of the rest, then all.
	for parts := a.partsOf(ag, guaranteedOnly); ; parts = max(1, parts-1) {
		c, part := a.selectClient(ag, parts, guaranteedOnly)
		if c == nil {
			break
		}
		a.offer(ag, c, part)
		// Charge c for the offer, and for the next search, which compares each of the agent's refusals with the resources that
		// are still free.
		a.budget.spend(c, (offerSize(ag, c.framework.ID)-minOfferSize)*sizeWork+len(ag.refusals)*clientWork/2)
	}
	if !guaranteedOnly && ag.earmark == nil && !a.budget.cut {
		// All clients were considered, so later cycles can skip the agent until something changes. With an
		// earmark they can't, because any change of a share may exempt a client from it.
		ag.skipVersion = a.eligibilityVersion
	}
}

// maxPartsOfAgent limits the parts of one agent. Each offer copies the list of what is allocated there, so a framework with
// thousands of roles would cost the square of their number.
const maxPartsOfAgent = 256

// partsOf returns the number of parts to split an agent into. It aims for enough parts to give every
// waiting client an offer, but there are never more parts than candidates, and no part is smaller
// than Config.MinOfferShare.
func (a *Allocator) partsOf(ag *agent, guaranteedOnly bool) int {
	if guaranteedOnly || a.parts <= 1 || ag.maxParts <= 1 || ag.earmark != nil {
		return 1
	}
	return max(1, a.countAllowed(ag, a.candidatesFor(ag), min(a.parts, ag.maxParts, maxPartsOfAgent)))
}
