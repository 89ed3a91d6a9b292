package quota

import (
	"fmt"
	"maps"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
)

// Quota is a role's guarantee and limit. Both apply to the role and its descendants together.
// The limit applies to revocable resources separately, in a second Ledger. The guarantee does not apply to them.
type Quota struct {
	// Guarantee is what the role is certain to get. While the role consumes less, the
	// allocator withholds the difference from other roles.
	Guarantee resources.Quantities
	// Limit is the most that the role may consume. An amount of 0 allows none; unlisted
	// resources are unlimited. Unlike other Quantities, Limit may therefore contain zeros.
	Limit resources.Quantities
}

// IsZero reports whether q has neither a guarantee nor a limit.
func (q *Quota) IsZero() bool { return q == nil || len(q.Guarantee) == 0 && len(q.Limit) == 0 }

// LimitOf returns the limit for a resource, and false if it is unlimited.
func (q *Quota) LimitOf(name string) (resources.Scalar, bool) {
	for _, l := range q.limits() {
		if l.Name == name {
			return l.Amount, true
		}
	}
	return 0, false
}

// limits returns q.Limit, or nil if q is nil.
func (q *Quota) limits() resources.Quantities {
	if q == nil {
		return nil
	}
	return q.Limit
}

// Check verifies that the quotas, keyed by role, are consistent with each other. It returns the
// total that they guarantee across the cluster.
//
// Errors: errs.Invalid, naming the roles and amounts, if a role and its descendants are guaranteed
// more than the role's limit, or if a role's limit exceeds an ancestor's limit.
func Check(all map[string]*Quota) (resources.Quantities, error) {
	descendantGuarantees := map[string]resources.Quantities{} // by role, the total guaranteed to its descendants
	roles := slices.Sorted(maps.Keys(all))
	for _, role := range slices.Backward(roles) { // visits descendants before their ancestors
		q := all[role]
		// A role's guarantee covers those of its descendants, so take the maximum, not the sum.
		guaranteed := q.Guarantee.Max(descendantGuarantees[role])
		// Find the nearest ancestor that has a quota, or "" for the root.
		nearestAncestor := resources.Parent(role)
		for nearestAncestor != "" && all[nearestAncestor] == nil {
			nearestAncestor = resources.Parent(nearestAncestor)
		}
		descendantGuarantees[nearestAncestor] = descendantGuarantees[nearestAncestor].Add(guaranteed)
		for _, l := range q.Limit {
			if n := guaranteed.Get(l.Name); n > l.Amount {
				return nil, fmt.Errorf("role %q and those below it are guaranteed %v %s, above its limit of %v: %w",
					role, n, l.Name, l.Amount, errs.Invalid)
			}
			for ancestor := nearestAncestor; ancestor != ""; ancestor = resources.Parent(ancestor) {
				if ancestorLimit, ok := all[ancestor].LimitOf(l.Name); ok && l.Amount > ancestorLimit {
					return nil, fmt.Errorf("limit of %v %s for role %q is above that of role %q, %v: %w",
						l.Amount, l.Name, role, ancestor, ancestorLimit, errs.Invalid)
				}
			}
		}
	}
	return descendantGuarantees[""], nil
}
