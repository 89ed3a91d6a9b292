package catalog

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
	api "mezzo/api/mezzo/views"
)

// QuotaPlan reports whether the master would give role q.ID the quota of q.Guarantees and q.Limits. It runs the allocator's own
// checks, on a copy of the quotas.
//
// Errors: errs.Forbidden, because the answer tells as much about other roles as the change would; errs.Invalid.
func (c *Catalog) QuotaPlan(vis *Visibility, q *Query) (api.QuotaPlan, error) {
	if d := vis.policy.Decide(vis.caller, access.Need{Action: access.UpdateQuotas, Object: access.Object{Value: q.ID}}); !d.Allowed {
		return api.QuotaPlan{}, fmt.Errorf("%s: %w", d.Refusal(), errs.Forbidden)
	}
	guarantee, err := parseAmounts(q.Guarantees)
	if err != nil {
		return api.QuotaPlan{}, fmt.Errorf("guarantees: %w", err)
	}
	limit, err := parseAmounts(q.Limits)
	if err != nil {
		return api.QuotaPlan{}, fmt.Errorf("limits: %w", err)
	}
	ledger, present := quota.NewLedger(), make(map[string]quota.Quota, len(c.quotas))
	for role, one := range c.quotas {
		present[role] = one.Quota
	}
	vis.Work += len(present)
	if err := ledger.Replace(present, nil, true /* force */); err != nil {
		return api.QuotaPlan{}, err
	}
	for _, used := range c.consumed[q.ID] {
		ledger.Consume(q.ID, ledger.Names.Of(used.Name), used.Amount)
	}
	guarantee = slices.DeleteFunc(guarantee, func(g resources.Quantity) bool { return g.Amount == 0 })
	err = ledger.Replace(map[string]quota.Quota{q.ID: {Guarantee: guarantee, Limit: limit}}, c.guaranteeable, false /* force */)
	if err != nil {
		return api.QuotaPlan{Refusal: errs.Text(err), NeedsForce: errors.Is(err, errs.Conflict)}, nil
	}
	return api.QuotaPlan{}, nil
}

// parseAmounts parses a text such as "mem:512;cpus:0". Unlike resources.ParseQuantities it keeps a zero, which is a valid limit.
func parseAmounts(text string) (all resources.Quantities, err error) {
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ';' }) {
		name, number, _ := strings.Cut(part, ":")
		amount, err := resources.ParseScalar(number)
		i, repeated := slices.BinarySearchFunc(all, name, func(q resources.Quantity, name string) int { return strings.Compare(q.Name, name) })
		if err != nil || name == "" || repeated {
			return nil, fmt.Errorf("%.100q is not NAME:NUMBER, or repeats a name: %w", part, errs.Invalid)
		}
		all = slices.Insert(all, i, resources.Quantity{Name: name, Amount: amount})
	}
	return all, nil
}
