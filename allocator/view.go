package allocator

import (
	"slices"

	"mezzo/api/mesos/resources"
)

// Caps is a set of framework capabilities. Some resources and agents are only offered
// to frameworks that know how to handle them.
type Caps uint8

// The capabilities that decide what may be offered.
const (
	CapRevocable Caps = 1 << iota // REVOCABLE_RESOURCES: resources that can be taken back
	CapShared                     // SHARED_RESOURCES: volumes that several tasks use at once
	CapRefined                    // RESERVATION_REFINEMENT: reservations within reservations
	CapGPU                        // GPU_RESOURCES: agents with GPUs
	CapRegion                     // REGION_AWARE: agents in other regions than the master
	CapBackfill                   // GAP_OFFERS: resources that a gang has gathered
	CapRestarts                   // RESTART_OFFERS: agents that take no new work; see SetRestartsOnly
)

// wholeAgentCaps are the capabilities without which a framework is offered nothing of an agent on which they matter.
const wholeAgentCaps = CapGPU | CapRegion | CapRestarts

// Set adds bit to the set if on is true.
func (c *Caps) Set(bit Caps, on bool) {
	if on {
		*c |= bit
	}
}

// requiredCaps returns the capabilities that a framework needs to be offered item.
func requiredCaps(item resources.Resource) Caps {
	var c Caps
	c.Set(CapShared, item.Shared())
	c.Set(CapRefined, item.Depth() > 1) // reserved more than once
	return c
}

// view caches the free resources of an agent that a group of equivalent clients may use. Two
// clients are equivalent if their roles may use the same reservations on the agent, and they agree
// in all capabilities that matter on the agent. Thousands of clients share a few views.
//
// A view is valid as long as the agent's free resources and refusals are the same.
type view struct {
	agent *agent
	// reservedRole determines which reservations the clients may use. Among their role and its
	// ancestors, it is the deepest one with free reserved resources on the agent, or "" if there is
	// none. With reservations only for eng, clients in eng/web and eng/db both get "eng".
	reservedRole string
	caps         Caps // the clients' capabilities, reduced to those that matter on the agent

	resources    resources.Resources  // what these clients may use
	amount       resources.Quantities // the same as totals by name, without shared volumes
	meetsMinimum bool                 // there is enough for an offer (Config.MinAllocatableResources)
	scrap        bool                 // see Config.isScrap
	refusals     []*refusal           // the agent's refusals that cover everything in this view
}

// view returns the view of an agent for clients with the given role and capabilities.
func (a *Allocator) view(ag *agent, role string, caps Caps) *view {
	caps &= ag.relevantCaps
	var deepest string
	for path := role; len(ag.reservedRoles) > 0 && path != "" && deepest == ""; path = resources.Parent(path) {
		if _, found := slices.BinarySearch(ag.reservedRoles, path); found {
			deepest = path
		}
	}
	for i := range ag.views {
		if v := &ag.views[i]; v.caps == caps && v.reservedRole == deepest {
			a.work += i
			return v
		}
	}
	if deepest != "" { // An agent has few other views.
		a.work += len(ag.views) + ag.free.Len()*clientWork
	}
	v := view{agent: ag, reservedRole: deepest, caps: caps, resources: usableResources(ag, ag.free, deepest, caps)}
	v.amount = ag.lastOffer.amountOf(v.resources) // lastOffer is only a cache here
	v.meetsMinimum = a.cfg.MinAllocatableResources.MetBy(v.amount)
	v.scrap = a.cfg.isScrap(ag, v.resources)
	for _, r := range ag.refusals {
		if r.resources.Contains(v.resources) {
			v.refusals = append(v.refusals, r)
		}
	}
	ag.views = append(ag.views, v)
	return &ag.views[len(ag.views)-1]
}

// usableResources filters res, which must be resources of ag, down to those that a client with the
// given role and capabilities may use. The result is empty if only shared resources remain.
func usableResources(ag *agent, res resources.Resources, role string, caps Caps) resources.Resources {
	if ag.relevantCaps&^caps&wholeAgentCaps != 0 {
		return resources.Resources{}
	}
	res = res.Filter(func(item resources.Resource) bool { return item.AllocatableTo(role) && requiredCaps(item)&^caps == 0 })
	if res.NonShared().IsEmpty() {
		return resources.Resources{}
	}
	return res
}

// sameForAll reports whether all clients have the same view of this agent, which is the case if no
// free resource is reserved and no capability matters.
func (ag *agent) sameForAll() bool { return ag.relevantCaps == 0 && len(ag.reservedRoles) == 0 }
