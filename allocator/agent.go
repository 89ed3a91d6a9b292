package allocator

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
	"mezzo/resources"
)

// Agent describes an agent.
type Agent struct {
	ID    ids.AgentID
	Total resources.Resources // with reservations, allocated to no role

	Hostname     string
	Attributes   []*v1.Attribute
	Region, Zone string // empty: unknown
}

// Hold is a reason to offer nothing from an agent. Its value is a text for people.
type Hold string

// Holds.
const (
	HoldDisconnected Hold = "disconnected"
	HoldDeactivated  Hold = "deactivated"
	HoldDraining     Hold = "draining"
	HoldUnlisted     Hold = "not on the whitelist"
)

// agent is an Agent, the allocations on it, and what follows from them.
type agent struct {
	Agent
	holds []string // the Holds in force, sorted; nothing is offered while there is one

	// allocations has the resources that each framework has here, in outstanding offers or for its tasks,
	// allocated to roles. Frameworks need not be registered with the allocator. None is empty.
	allocations map[ids.FrameworkID]resources.Resources
	// allocated is the sum of allocations, without shared volumes, and without the roles
	// they are allocated to, so that it can be subtracted from Total.
	allocated resources.Resources
	// free is Total minus allocated. It always includes all shared volumes. setFree
	// changes it, and renews everything below that depends on it.
	free resources.Resources
	// exhausted is set if free has nothing but shared volumes.
	exhausted bool

	// reservedRoles are the roles for which something in free is reserved.
	reservedRoles []string
	// relevantCaps are the capabilities that decide which part of free a framework may use.
	relevantCaps Caps
	// views has the views of free that were needed since it changed.
	views []view
	// refusals are those in force; no two are for equal resources.
	refusals []*refusal
	// constraintResults has, for constraints that were compared with this agent, whether
	// they allow it. nil: compare again.
	constraintResults map[*constraint]bool

	// skipVersion is Allocator.eligibilityVersion at the last time when no client was
	// eligible for what is free here. While the two are equal, cycles skip the agent.
	// Each change of the agent sets it to 0, which no version equals.
	skipVersion uint64

	// unreserved is the part of free that is not reserved and that quotas apply to, in the dimensions of
	// the ledger. It is empty while the agent is on hold.
	unreserved resources.Amounts
	// maxParts is the number of parts into which unreserved can be split, each at least Config.MinOfferShare.
	maxParts int
	// counterBound is Total plus allocated at the last setInfo: no sum that includes
	// this agent can count more for it.
	counterBound resources.Quantities

	// last is the last part of the agent that was offered.
	last lastOffer
	// offerIndexes are the positions in cycle.offers of this agent's offers.
	offerIndexes []int
}

// AddAgent adds an agent, without holds, and what frameworks use on it. These frameworks
// need not be registered, and what they use may exceed the agent's total.
//
// Errors: errs.Exhausted if the cluster's sum of a resource would exceed the range of a
// resources.Scalar.
func (a *Allocator) AddAgent(info Agent, used map[ids.FrameworkID]resources.Resources) error {
	if a.agents[info.ID] != nil {
		return fmt.Errorf("add agent %s: %w", info.ID, errs.Exists)
	}
	ag := &agent{allocations: map[ids.FrameworkID]resources.Resources{}}
	err := ag.sumAllocations(used)
	if err == nil {
		err = a.setInfo(ag, info)
	}
	if err != nil {
		return fmt.Errorf("add agent %s: %w", info.ID, err)
	}
	a.agents[info.ID] = ag
	a.agentList = append(a.agentList, ag)
	for _, f := range slices.Sorted(maps.Keys(used)) {
		a.setAllocation(ag, f, used[f])
		for role, part := range used[f].Allocations() {
			a.consume(role, part, 1)
		}
		if fw := a.frameworks[f]; fw != nil {
			a.chargeAll(fw, used[f])
		}
	}
	return nil
}

// UpdateAgent replaces the description of an agent. What frameworks have there stays
// allocated, also if the new total is less: see Overallocated.
func (a *Allocator) UpdateAgent(info Agent) error {
	ag, err := a.agent(info.ID)
	if err != nil {
		return fmt.Errorf("update %w", err)
	}
	if err := a.setInfo(ag, info); err != nil {
		return fmt.Errorf("update agent %s: %w", info.ID, err)
	}
	return nil
}

// RemoveAgent removes an agent, with all allocations and refusals on it.
func (a *Allocator) RemoveAgent(id ids.AgentID) error {
	ag, err := a.agent(id)
	if err != nil {
		return fmt.Errorf("remove %w", err)
	}
	for _, f := range slices.Sorted(maps.Keys(ag.allocations)) {
		a.deallocate(ag, f, ag.allocations[f], resources.Resources{})
	}
	for _, r := range ag.refusals {
		for _, c := range a.clients.All() {
			if c != nil && r.clients.Has(c.index) {
				c.refusalCount--
			}
		}
		r.agent = nil
	}
	if err := a.setInfo(ag, Agent{}); err != nil {
		return fmt.Errorf("remove agent %s: %w", id, err)
	}
	a.agentList = slices.DeleteFunc(a.agentList, func(o *agent) bool { return o == ag })
	delete(a.agents, id)
	return nil
}

// SetHold adds a hold to an agent if on is true, and removes it otherwise.
func (a *Allocator) SetHold(id ids.AgentID, why Hold, on bool) error {
	ag, err := a.agent(id)
	if err != nil {
		return fmt.Errorf("hold %w", err)
	}
	a.countFree(ag, -1)
	if ag.holds = slices.DeleteFunc(ag.holds, func(h string) bool { return h == string(why) }); on {
		ag.holds = append(ag.holds, string(why))
		slices.Sort(ag.holds)
	}
	a.countFree(ag, 1)
	ag.skipVersion = 0
	return nil
}

// sumAllocations sets ag.allocated of a new agent to the sum of what frameworks use there.
// It returns an error if they can't all use it, such as the same port twice.
func (ag *agent) sumAllocations(used map[ids.FrameworkID]resources.Resources) error {
	for _, f := range slices.Sorted(maps.Keys(used)) {
		for item := range used[f].All() {
			if item.AllocatedTo() == "" {
				return fmt.Errorf("%v, used by framework %s, is allocated to no role: %w", item, f, errs.Invalid)
			}
		}
		part := used[f].NonShared().Unallocated()
		sum := ag.allocated.Add(part)
		if rest, ok := sum.Sub(ag.allocated); !ok || !rest.Equal(part) {
			return fmt.Errorf("%v, used by framework %s, is used by another framework too: %w", part, f, errs.Invalid)
		}
		ag.allocated = sum
	}
	return nil
}

// setInfo replaces the description of an agent, which may be new, and updates all totals.
// It changes nothing if it returns an error.
func (a *Allocator) setInfo(ag *agent, info Agent) error {
	total := info.Total
	for item := range total.All() {
		if item.AllocatedTo() != "" {
			return fmt.Errorf("total has %v, which is allocated: %w", item, errs.Invalid)
		}
	}
	bound := total.Quantities().Add(ag.allocated.Quantities())
	sum := a.counterBound.Minus(ag.counterBound).Add(bound)
	for _, q := range sum {
		if q.Amount == math.MaxInt64 { // sums end there instead of overflowing
			return fmt.Errorf("total %v: the cluster has more %q than can be counted: %w", total, q.Name, errs.Exhausted)
		}
	}
	a.counterBound, ag.counterBound = sum, bound
	a.totals.Sub(ag.Total.Quantities())
	a.totals.Add(total.Quantities())
	a.nonRevocable = a.nonRevocable.Minus(nonRevocable(ag.Total)).Add(nonRevocable(total))
	ag.Agent, ag.constraintResults = info, nil
	a.updateFree(ag)
	return nil
}

// nonRevocable returns the quantities in res that can't be taken back.
func nonRevocable(res resources.Resources) resources.Quantities {
	return res.NonRevocable().Quantities()
}

// updateFree computes the free resources of an agent after its total or allocations changed.
func (a *Allocator) updateFree(ag *agent) {
	a.setFree(ag, ag.Total.NonShared().Minus(ag.allocated).Add(ag.Total.Shared()))
}

// setFree sets ag.free and renews all that depends on it.
func (a *Allocator) setFree(ag *agent, free resources.Resources) {
	a.countFree(ag, -1)
	ag.free, ag.skipVersion = free, 0
	a.countFree(ag, 1)
	ag.views = ag.views[:0]
	ag.reservedRoles = ag.reservedRoles[:0]
	ag.relevantCaps, ag.exhausted = 0, true
	for item := range free.All() {
		ag.exhausted = ag.exhausted && item.Shared()
		if to := item.ReservedTo(); to != "" && !slices.Contains(ag.reservedRoles, to) {
			ag.reservedRoles = append(ag.reservedRoles, to)
		}
		ag.relevantCaps |= requiredCaps(item)
	}
	ag.relevantCaps.Set(CapGPU, ag.Total.Total("gpus") > 0 && !a.cfg.GPUsForAll)
	ag.relevantCaps.Set(CapRegion, ag.Region != a.cfg.Region && ag.Region != "")
}

// Overallocated returns the resources that frameworks have on an agent beyond its total. That happens
// when the total shrinks.
func (a *Allocator) Overallocated(id ids.AgentID) resources.Resources {
	if ag := a.agents[id]; ag != nil {
		return ag.allocated.Minus(ag.Total.NonShared())
	}
	return resources.Resources{}
}

// FrameworksOn returns the frameworks that use something of an agent or are offered it, sorted
// by ID. They need not be registered.
func (a *Allocator) FrameworksOn(id ids.AgentID) []ids.FrameworkID {
	if ag := a.agents[id]; ag != nil {
		return slices.Sorted(maps.Keys(ag.allocations))
	}
	return nil
}
