package quota

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
)

// Replace atomically replaces the quotas of the given roles. A zero Quota removes a role's quota.
// Unless force is set, Replace rejects quotas that cannot currently be honored: guarantees that add
// up to more than the cluster's capacity, and limits below current consumption.
//
// Ownership: the ledger retains the quantities in quotas.
// Errors: errs.Invalid if a role name is invalid or the quotas contradict each other (see Check);
// errs.Conflict, stating the amounts, if the quotas would be accepted only with force.
func (l *Ledger) Replace(quotas map[string]Quota, capacity resources.Quantities, force bool) error {
	// Validate the changes on a copy, so that an error leaves the ledger unchanged.
	proposed, roles := maps.Clone(l.quotas), slices.Sorted(maps.Keys(quotas))
	for _, role := range roles {
		if err := resources.ValidateRole(role); err != nil {
			return err
		}
		q := quotas[role]
		proposed[role] = &q
		if q.IsZero() {
			delete(proposed, role)
		}
	}
	guaranteed, err := Check(proposed)
	if err != nil {
		return err
	}
	for _, role := range roles {
		q := quotas[role]
		if err := l.checkFeasible(role, &q, guaranteed, capacity); err != nil && !force {
			return err
		}
	}
	for _, role := range roles {
		l.set(role, proposed[role])
	}
	return nil
}

// CheckUnchanged returns errs.Conflict unless the roles have the expected quotas. A zero Quota expects none.
func (l *Ledger) CheckUnchanged(expected map[string]Quota) error {
	for _, role := range slices.Sorted(maps.Keys(expected)) {
		want, have := expected[role], cmp.Or(l.quotas[role], &Quota{})
		if !slices.Equal(want.Guarantee, have.Guarantee) || !slices.Equal(want.Limit, have.Limit) {
			return fmt.Errorf("the quota of role %q has changed meanwhile; check it, and try again: %w", role, errs.Conflict)
		}
	}
	return nil
}

// checkFeasible returns errs.Conflict if q cannot currently be honored. guaranteed is what all
// quotas together guarantee, including q, and total is the cluster's capacity.
func (l *Ledger) checkFeasible(role string, q *Quota, guaranteed, total resources.Quantities) error {
	for _, g := range q.Guarantee {
		if sum, capacity := guaranteed.Get(g.Name), total.Get(g.Name); sum > capacity {
			return fmt.Errorf("all guarantees together would be %v %s, the agents have %v: %w", sum, g.Name, capacity, errs.Conflict)
		}
	}
	for _, limit := range q.Limit {
		if used := l.Consumed(role).Get(limit.Name); used > limit.Amount {
			return fmt.Errorf("role %q consumes %v %s, above the limit of %v: %w", role, used, limit.Name, limit.Amount, errs.Conflict)
		}
	}
	return nil
}

// Quotas returns all quotas by role. The caller must not change them.
func (l *Ledger) Quotas() map[string]*Quota { return l.quotas }

// Exceeded looks at the given role and then at its ancestors, and returns the first that consumes
// more than its limit. It returns "" if there is none.
func (l *Ledger) Exceeded(role string) string {
	for path := role; path != ""; path = resources.Parent(path) {
		consumed := l.Consumed(path)
		for _, limit := range l.quotas[path].limits() {
			if consumed.Get(limit.Name) > limit.Amount {
				return path
			}
		}
	}
	return ""
}

// DescribeUnsatisfied returns a human-readable entry for each role with an unsatisfied guarantee,
// stating the missing amount: `"prod" (cpus:8)`.
func (l *Ledger) DescribeUnsatisfied() []string {
	var out []string
	for _, role := range slices.Sorted(maps.Keys(l.quotas)) {
		if unmet := l.Unsatisfied(role); len(unmet) > 0 {
			out = append(out, fmt.Sprintf("%q (%v)", role, unmet))
		}
	}
	return out
}
