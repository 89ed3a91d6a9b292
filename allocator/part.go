package allocator

import (
	"slices"
	"strings"

	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
)

// limitTo divides res into equal parts and returns one part, capped by the quota allowance. It
// deducts the result from the allowance. A nil allowance permits everything. Indivisible resources,
// such as volumes, are returned whole or not at all.
func (a *Allocator) limitTo(res resources.Resources, parts int, allowance *quota.Allowance) resources.Resources {
	return res.Trim(func(item resources.Resource) resources.Scalar {
		amount := item.Part(parts)
		if allowance == nil || !underQuota(&item) { // quota covers only scalars that are not shared
			return amount
		}
		// dim is the resource's index in the quota ledger. depth is the level of the reservation's
		// role: 2 for "eng/web", 0 if unreserved. A reservation already counts as consumed by that
		// role and its ancestors, so only the limits of deeper roles apply.
		dim, depth := a.ledger.Names.Of(item.Name()), 0
		if to := item.ReservedTo(); to != "" {
			depth = 1 + strings.Count(to, "/")
		}
		amount = max(0, min(amount, allowance.Left(dim, depth)))
		if item.Indivisible() && amount < item.Scalar() {
			return 0
		}
		allowance.Use(dim, depth, amount)
		return amount
	})
}

// partFor returns the resources to offer client c when agent ag is split into the given number of
// parts. The result is empty if c is not eligible. If the part is below the client's minimum or the
// client has refused it, partFor retries with larger parts: for example 1/8, 1/4, 1/2 and finally
// the whole. If guaranteedOnly is set, each guaranteed resource is capped at the amount that the
// role still lacks of its guarantee.
func (a *Allocator) partFor(ag *agent, c *client, parts int, guaranteedOnly bool) resources.Resources {
	// v holds the agent's free resources that c's role and capabilities permit.
	v := a.view(ag, c.role.path, c.framework.Caps)
	if v.resources.IsEmpty() || !a.constraintAllows(ag, c) || a.refusesAll(v, c) {
		return resources.Resources{}
	}
	usable, withheld := v.resources, !guaranteedOnly && a.earmarks.withholds(ag, c)
	if withheld {
		usable = usable.Filter(exemptFromEarmarks)
	}
	for ; ; parts /= 2 {
		// limitTo uses up the allowance, so each attempt needs a fresh one.
		part, allowance := usable, a.allowanceOn(ag, c.role, guaranteedOnly)
		trimmed := parts > 1 || allowance != nil || withheld
		if trimmed {
			a.work += partWork + part.Len()*clientWork + len(c.minima) + min(c.refusalCount, 1)*len(ag.refusals)
			part = a.limitTo(part, parts, allowance)
		}
		if a.accepts(v, c, part, trimmed) {
			if part = a.withinPortShare(v, c, part); !part.IsEmpty() {
				return part
			}
		}
		if parts <= 1 {
			return resources.Resources{}
		}
	}
}

// accepts reports whether the given part meets the client's minimum, is no scrap, and is not covered by
// one of its refusals. Shared volumes don't count toward the minimum.
//
// If trimmed is false, the part must be all of v.resources. For those, v has cached whether they
// meet the default minimum, and the caller has checked refusesAll.
func (a *Allocator) accepts(v *view, c *client, part resources.Resources, trimmed bool) bool {
	if !trimmed {
		ok := v.meetsMinimum && (!v.scrap || a.takesScraps(v.agent, c))
		if c.minima != nil {
			ok = c.minima.MetBy(v.amount)
		}
		return ok
	}
	if a.cfg.isScrap(v.agent, part) && !a.takesScraps(v.agent, c) {
		return false
	}
	nonShared := part.NonShared()
	return !nonShared.IsEmpty() && a.minimaOf(c).MetBy(nonShared.Quantities()) && !v.agent.refuses(c, part)
}

// refusesAll reports whether the client has a refusal that covers the whole view, and so each part of it.
func (cy *cycle) refusesAll(v *view, c *client) bool {
	if c.refusalCount == 0 {
		return false
	}
	cy.work += len(v.refusals)
	return slices.ContainsFunc(v.refusals, func(r *refusal) bool { return r.clients.Has(c.index) })
}

// refuses reports whether the client has a refusal on this agent that covers all of part.
func (ag *agent) refuses(c *client, part resources.Resources) bool {
	return c.refusalCount > 0 && slices.ContainsFunc(ag.refusals, func(r *refusal) bool {
		return r.clients.Has(c.index) && r.resources.Contains(part)
	})
}

// minimaOf returns the client's own minima, or else the default ones. An offer must reach one of
// them.
func (a *Allocator) minimaOf(c *client) resources.Alternatives {
	if c.minima != nil {
		return c.minima
	}
	return a.cfg.MinAllocatableResources
}
