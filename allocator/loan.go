package allocator

import (
	"time"

	"mezzo/allocator/reclaim"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
)

// DefaultReclaimAfter is the value of Quota.ReclaimAfter if an operator sets none.
const DefaultReclaimAfter = 30 * time.Second

// This file has the allocator's part in lending guarantees. Package reclaim makes the decisions, and cycles know
// nothing of them.

// Keep sets how much is kept free for a role that has a guarantee, including what it consumes. It reports
// whether that changed anything.
func (a *Allocator) Keep(role string, amount resources.Quantities) bool {
	changed := a.ledger.Keep(role, amount)
	if changed {
		a.eligibilityVersion++
	}
	return changed
}

// WantedRoles returns the roles in which a framework wants offers, and the roles above them.
func (a *Allocator) WantedRoles() map[string]bool {
	wanted := map[string]bool{}
	for path, r := range a.roles {
		for ; r.activeCount > 0 && path != "" && !wanted[path]; path = resources.Parent(path) {
			wanted[path] = true
		}
	}
	return wanted
}

// IsOffered reports whether an agent is known and not on hold.
func (a *Allocator) IsOffered(id ids.AgentID) bool {
	return a.agents[id] != nil && len(a.agents[id].holds) == 0
}

// BeginLoanRound starts a round of loan offers. It returns a function that reports whether constraints or capabilities exclude
// a known agent for some framework that wants offers in the role owner or below it. It is valid until frameworks change.
//
// Once the round has cost maxClusterWork, all agents count as excluded, and OfferLoan makes no offer.
func (a *Allocator) BeginLoanRound(owner string) func(ids.AgentID) bool {
	a.loanWork = 0
	missing := CapRestarts // no borrower must end for work that its agent won't take
	var constraints []*constraint
	listed := map[*constraint]bool{nil: true}
	for _, c := range a.clients.All() {
		if c != nil && c.active && resources.Within(c.role.path, owner) {
			missing |= ^c.framework.Caps & wholeAgentCaps
			if !listed[c.constraint] {
				listed[c.constraint], constraints = true, append(constraints, c.constraint)
			}
		}
	}
	return func(id ids.AgentID) bool {
		ag := a.agents[id]
		defer a.countLoanWork(a.work)
		for _, con := range constraints {
			if a.loanWork > maxClusterWork || !a.meets(ag, con) {
				return true
			}
		}
		return ag.relevantCaps&missing != 0
	}
}

// countLoanWork charges the current round for the work done since Allocator.work had the value before.
func (a *Allocator) countLoanWork(before int) { a.loanWork += a.work - before }

// OfferLoan makes a loan offer to the first eligible client in the role owner or below it. The offer has the
// given unreserved amount, whether that is free or not, and the agent's other free resources, such as
// ports. The agent may therefore be Overallocated afterwards. Limits, minima, constraints, refusals and
// MaxUnanswered apply as in a cycle. It returns false if no client is eligible.
func (a *Allocator) OfferLoan(now time.Time, owner string, id ids.AgentID, amount resources.Quantities) (Offer, bool) {
	ag := a.agents[id]
	if a.loanWork > maxClusterWork {
		return Offer{}, false
	}
	defer a.countLoanWork(a.work)
	a.expire(now)
	for r := range a.roleOrder.Order() {
		if !resources.Within(r.path, owner) {
			continue
		}
		for c := range r.order.Order() {
			if part := a.loanPartFor(ag, c, amount); !part.IsEmpty() {
				o := a.give(ag, c, part) // That changes the sorters, but their iterations end here.
				o.Owner = owner
				return o, true
			}
		}
	}
	return Offer{}, false
}

// loanPartFor returns the resources of a loan offer to c, or nothing if c is not eligible.
func (a *Allocator) loanPartFor(ag *agent, c *client, amount resources.Quantities) resources.Resources {
	a.work += partWork + ag.free.Len()*clientWork + len(c.minima) + min(c.refusalCount, 1)*len(ag.refusals)
	others := ag.free.Filter(func(item resources.Resource) bool {
		// Reserved scalars other than volumes are left to cycles, which apply limits to them.
		return !reclaim.Lendable(item) && (item.Kind() != resources.KindScalar || item.PersistenceID() != "") && !item.Shared()
	})
	others = a.portShareOf(ag, c.framework).trim(others, false /* highest */)
	amount = a.underLimits(c, amount)
	part := usableResources(ag, amount.Resources().Add(others), c.role.path, c.framework.Caps)
	if !reclaim.Usable(amount) || !a.minimaOf(c).MetBy(amount) || !a.constraintAllows(ag, c) || ag.refuses(c, part) ||
		a.budget.owesAnswers(c.framework) {
		return resources.Resources{}
	}
	return part
}
