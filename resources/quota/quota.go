package quota

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"mezzo/internal/errs"
	"mezzo/resources"
)

// Quota is the guarantee and the limit of a role, with the roles below it. Revocable resources
// count for neither.
type Quota struct {
	// Guarantee is what the role is certain to get. As long as it consumes less, the rest
	// is held back for it.
	Guarantee resources.Quantities
	// Limit is the most that the role may consume. An amount of 0 allows none; unlisted
	// resources are unlimited. Other Quantities have no zeros.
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

// limits returns q.Limit, also for a nil q.
func (q *Quota) limits() resources.Quantities {
	if q == nil {
		return nil
	}
	return q.Limit
}

// Check returns how much all quotas together guarantee, or an error if they contradict each other.
//
// Errors: errs.Invalid, with the roles and figures, if a role and those below it are guaranteed
// more than its limit, or if a role's limit is above the limit of a role above it.
func Check(all map[string]*Quota) (resources.Quantities, error) {
	below := map[string]resources.Quantities{} // guaranteed to the roles below
	paths := slices.Sorted(maps.Keys(all))
	for _, role := range slices.Backward(paths) { // those below come first
		q := all[role]
		needs := q.Guarantee.Max(below[role])
		above := parentOf(role)
		for above != "" && all[above] == nil {
			above = parentOf(above)
		}
		below[above] = below[above].Add(needs)
		for _, l := range q.Limit {
			if n := needs.Get(l.Name); n > l.Amount {
				return nil, fmt.Errorf("role %q and those below it are guaranteed %v %s, above its limit of %v: %w",
					role, n, l.Name, l.Amount, errs.Invalid)
			}
			for up := above; up != ""; up = parentOf(up) {
				if most, ok := all[up].LimitOf(l.Name); ok && l.Amount > most {
					return nil, fmt.Errorf("limit of %v %s for role %q is above that of role %q, %v: %w", l.Amount, l.Name, role, up, most, errs.Invalid)
				}
			}
		}
	}
	return below[""], nil
}

// parentOf returns the path of the role above: "eng" for "eng/web", "" for "eng".
func parentOf(role string) string { return role[:max(0, strings.LastIndexByte(role, '/'))] }
