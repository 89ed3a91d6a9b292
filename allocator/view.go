package allocator

import "mezzo/resources"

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
)

// Set adds bit to the set if on is true.
func (c *Caps) Set(bit Caps, on bool) {
	if on {
		*c |= bit
	}
}

// requiredCaps returns the capabilities that a framework needs to be offered item.
func requiredCaps(item resources.Resource) Caps {
	var c Caps
	c.Set(CapRevocable, item.Revocable())
	c.Set(CapShared, item.Shared())
	c.Set(CapRefined, item.Depth() > 1)
	return c
}

// view is what clients of one kind may use of an agent. Two clients are of the same kind
// if the same reservations of the agent include their roles, and if they agree in all
// capabilities that matter on the agent. Thousands of clients share a few views.
//
// A view is valid as long as the agent's free resources and refusals are the same.
type view struct {
	agent *agent
	// reservedRole is the deepest of agent.reservedRoles that includes the clients'
	// roles; "" if none does.
	reservedRole string
	caps         Caps // the clients' capabilities among agent.relevantCaps

	resources resources.Resources  // what these clients may use
	amount    resources.Quantities // the quantities of resources, without shared volumes
	enough    bool                 // amount reaches Config.MinAllocatableResources
	refusals  []*refusal           // those of the agent that cover all of resources
}

// view returns the view of an agent for clients in role with these capabilities.
func (a *Allocator) view(ag *agent, role string, has Caps) *view {
	has &= ag.relevantCaps
	var deepest string
	for _, r := range ag.reservedRoles {
		if len(r) > len(deepest) && resources.Within(role, r) {
			deepest = r
		}
	}
	for i := range ag.views {
		if v := &ag.views[i]; v.caps == has && v.reservedRole == deepest {
			return v
		}
	}
	v := view{agent: ag, reservedRole: deepest, caps: has, resources: usable(ag, ag.free, deepest, has)}
	v.amount = ag.last.amountOf(v.resources)
	v.enough = a.cfg.MinAllocatableResources.MetBy(v.amount)
	for _, r := range ag.refusals {
		if r.resources.Contains(v.resources) {
			v.refusals = append(v.refusals, r)
		}
	}
	ag.views = append(ag.views, v)
	return &ag.views[len(ag.views)-1]
}

// usable returns the subset of agent ag's resources res that a framework with these
// capabilities may use in role. It is empty if only shared resources remain.
func usable(ag *agent, res resources.Resources, role string, has Caps) resources.Resources {
	if ag.relevantCaps&^has&(CapGPU|CapRegion) != 0 {
		return resources.Resources{}
	}
	res = res.Filter(func(item resources.Resource) bool { return item.AllocatableTo(role) && requiredCaps(item)&^has == 0 })
	if res.NonShared().IsEmpty() {
		return resources.Resources{}
	}
	return res
}

// sameForAll reports whether all clients may use the same of this agent: nothing free is
// reserved, and no capability matters.
func (ag *agent) sameForAll() bool { return ag.relevantCaps == 0 && len(ag.reservedRoles) == 0 }
