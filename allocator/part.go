package allocator

import (
	"slices"
	"strings"

	"mezzo/resources"
	"mezzo/resources/quota"
)

// limitTo divides res into equal parts and returns one of them, as far as the allowance permits. A nil
// allowance permits everything. Resources that can't be divided, such as volumes, are returned whole
// or not at all.
func (a *Allocator) limitTo(res resources.Resources, parts int, allowance *quota.Allowance) resources.Resources {
	return res.Trim(func(item resources.Resource) resources.Scalar {
		x := item.Part(parts)
		if allowance == nil || !underQuota(&item) {
			return x
		}
		d, depth := a.ledger.Names.Of(item.Name()), 0
		if to := item.ReservedTo(); to != "" {
			depth = 1 + strings.Count(to, "/")
		}
		x = max(0, min(x, allowance.Left(d, depth)))
		if item.Indivisible() && x < item.Scalar() {
			return 0
		}
		allowance.Use(d, depth, x)
		return x
	})
}

// partFor returns what client c is offered of agent ag when the agent is split into the given number
// of parts; nothing if c is not eligible. If one part is too small for the client, or refused by it,
// partFor tries larger ones: 1/8, 1/4, 1/2, and at last everything.
func (a *Allocator) partFor(ag *agent, c *client, parts int, guaranteedOnly bool) resources.Resources {
	v := a.view(ag, c.role.path, c.framework.Caps)
	if v.resources.IsEmpty() || !a.constraintAllows(ag, c) {
		return resources.Resources{}
	}
	for ; ; parts /= 2 {
		part, allowance := v.resources, a.allowanceOf(c.role, guaranteedOnly)
		partial := parts > 1 || allowance != nil
		if partial {
			part = a.limitTo(part, parts, allowance)
		}
		if a.accepts(v, c, part, partial) {
			return part
		}
		if parts <= 1 {
			return resources.Resources{}
		}
	}
}

// accepts reports whether part reaches the client's minimum and is not refused by it.
// If partial is false, part is all of the view, and the answer is mostly known already.
func (a *Allocator) accepts(v *view, c *client, part resources.Resources, partial bool) bool {
	if !partial {
		ok := v.enough
		if c.minima != nil {
			ok = c.minima.MetBy(v.amount)
		}
		return ok && !slices.ContainsFunc(v.refusals, func(r *refusal) bool { return r.clients.Has(c.index) })
	}
	nonShared := part.NonShared()
	return !nonShared.IsEmpty() && a.minimaOf(c).MetBy(nonShared.Quantities()) && !v.agent.refuses(c, part)
}

// refuses reports whether the client has refused these resources of the agent, alone or
// together with others.
func (ag *agent) refuses(c *client, part resources.Resources) bool {
	return slices.ContainsFunc(ag.refusals, func(r *refusal) bool {
		return r.clients.Has(c.index) && r.resources.Contains(part)
	})
}

// minimaOf returns the smallest amounts that the client accepts.
func (a *Allocator) minimaOf(c *client) resources.Alternatives {
	if c.minima != nil {
		return c.minima
	}
	return a.cfg.MinAllocatableResources
}
