package allocator

import (
	"mezzo/internal/bitset"
	"mezzo/resources"
)

// search looks for the client that is offered an agent next. It is a struct, and its
// visitors are made once, because closures made for each search took a third of a cycle.
type search struct {
	agent          *agent
	parts          int // number of parts into which the agent is still to be split
	guaranteedOnly bool

	// overQuota are the clients found without an allowance; they are skipped for the
	// rest of the pass. That waits for the end of the search, which walks the sorters.
	overQuota []*client

	// client is the result, nil as long as none was found, and part what it is offered.
	client *client
	part   resources.Resources
}

// selectClient returns the client that is to be offered something of an agent, and
// what; nil if no client is eligible. It is the eligible client with the smallest
// share, unless one with an equal share has a request that the agent satisfies.
func (a *Allocator) selectClient(ag *agent, parts int, guaranteedOnly bool) (*client, resources.Resources) {
	if ag.exhausted || a.interestedIn(ag).IsEmpty() {
		return nil, resources.Resources{}
	}
	a.search = search{agent: ag, parts: parts, guaranteedOnly: guaranteedOnly, overQuota: a.search.overQuota[:0]}
	a.roleOrder.Order()(a.visitRole)
	for _, c := range a.search.overQuota {
		a.skip(c)
	}
	if a.requesting > 0 && !guaranteedOnly && a.search.client != nil {
		return a.prefer(ag, a.search.client, a.search.part)
	}
	return a.search.client, a.search.part
}

// visit ends the search with c if c is eligible. It reports whether to go on.
func (a *Allocator) visit(c *client) bool {
	s := &a.search
	switch {
	case !a.interested.Has(c.index):
	case s.guaranteedOnly && !a.ledger.HasUnsatisfied(c.role.account) || !a.quotaAllows(s.agent, c, s.guaranteedOnly):
		s.overQuota = append(s.overQuota, c)
	default:
		if s.part = a.partFor(s.agent, c, s.parts, s.guaranteedOnly); !s.part.IsEmpty() {
			s.client = c
			return false
		}
	}
	return true
}

// interestedIn returns the clients that may be eligible for an agent. Every eligible
// client is among them, but not all of them are eligible: this is the quick check
// with bit sets that spares most clients the exact one in partFor.
func (a *Allocator) interestedIn(ag *agent) bitset.Set {
	if !ag.sameForAll() {
		a.interested = append(a.interested[:0], a.activeClients...)
	} else if v := a.view(ag, "", 0); v.resources.IsEmpty() {
		return nil
	} else {
		a.interested = append(a.interested[:0], a.unskipped...)
		for _, r := range v.refusals {
			a.interested.RemoveAll(r.clients)
		}
	}
	for _, con := range a.constraints {
		if !ag.meets(con) {
			a.interested.RemoveAll(con.clients)
		}
	}
	return a.interested
}
