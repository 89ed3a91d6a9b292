package policy

import (
	"slices"
	"strings"

	"mezzo/resources"
	"mezzo/resources/quota"
)

// ShouldRescind reports whether an outstanding offer of amounts to role conflicts with quota and should
// be rescinded. That is the case if the offer contributes to exceeding a limit, or holds resources
// needed for the guarantees of other roles.
//
// ledger holds each role's current consumption, including the offer. free is the cluster's
// unreserved, unused resources. The caller excludes reserved resources from amounts, because they
// count against quota even when they are unused.
func (p *Policy) ShouldRescind(role string, amounts resources.Quantities, ledger *quota.Ledger, free resources.Quantities) bool {
	return p.exceedsLimit(role, amounts, ledger) || p.usesHeadroom(role, amounts, ledger, free)
}

// exceedsLimit reports whether role or one of its ancestors exceeds its limit for a resource in the
// offer.
func (p *Policy) exceedsLimit(role string, amounts resources.Quantities, ledger *quota.Ledger) bool {
	// Exceeded returns the nearest role, going up the tree, that is over any of its limits.
	for exceeded := ledger.Exceeded(role); exceeded != ""; exceeded = ledger.Exceeded(parent(exceeded)) {
		consumed := ledger.Consumed(exceeded)
		if slices.ContainsFunc(p.quotas[exceeded].Limit, func(limit resources.Quantity) bool {
			return consumed.Get(limit.Name) > limit.Amount && amounts.Get(limit.Name) > 0
		}) {
			return true
		}
	}
	return false
}

// usesHeadroom reports whether the offer contains a resource of which too little is free to cover
// all unmet guarantees, and which role does not need for its own guarantee.
func (p *Policy) usesHeadroom(role string, amounts resources.Quantities, ledger *quota.Ledger, free resources.Quantities) bool {
	// Unsatisfied("") is the sum of the unmet guarantees of all roles.
	for _, missing := range ledger.Unsatisfied("").Minus(free) {
		if amounts.Get(missing.Name) > 0 && p.exceedsGuarantee(role, missing.Name, ledger) {
			return true
		}
	}
	return false
}

// exceedsGuarantee reports whether role and all of its ancestors either have no guarantee for a
// resource or consume more than their guarantee.
func (p *Policy) exceedsGuarantee(role, resource string, ledger *quota.Ledger) bool {
	for r := role; r != ""; r = parent(r) {
		if g := p.quotas[r].Guarantee.Get(resource); g > 0 && ledger.Consumed(r).Get(resource) <= g {
			return false
		}
	}
	return true
}

// parent returns the role above a role: eng for eng/web, and "" for eng.
func parent(role string) string { return role[:max(0, strings.LastIndexByte(role, '/'))] }
