package core

import (
	"fmt"
	"maps"
	"slices"

	"mezzo/allocator"
	"mezzo/api/mesos/resources"
	"mezzo/internal/sorted"
	"mezzo/master/policy"
)

// QuotaView is a role's quota together with its current consumption, as shown in a Snapshot.
type QuotaView struct {
	policy.RoleQuota
	Consumed resources.Quantities // the amounts consumed by the role and those below it
}

// quotaViews lists the roles with quota, sorted by name.
func (c *Core) quotaViews() []QuotaView {
	quotas := c.policy.Quotas()
	out := make([]QuotaView, len(quotas))
	for i, q := range quotas {
		out[i] = QuotaView{RoleQuota: q, Consumed: c.alloc.Quotas().Consumed(q.Role)}
	}
	return out
}

// setWeights changes the weights of several roles atomically.
func (c *Core) setWeights(weights map[string]policy.Weight) error {
	if err := c.policy.SetWeights(weights); err != nil {
		return err
	}
	for _, role := range sorted.Keys(weights) {
		must(c.alloc.SetWeight(role, uint32(weights[role])))
		c.trace(Info, "weight set", "role", role, "weight", fmt.Sprint(weights[role].Float()))
	}
	c.cycle.RequestAll(c.now)
	return nil
}

// setQuotas changes the quota of several roles atomically. It then rescinds offers that exceed a
// limit, or whose resources are needed for another role's guarantee.
func (c *Core) setQuotas(ev SetQuotas) error {
	if err := c.policy.CheckQuotaRoles(ev.Quotas, ev.Before); err != nil {
		return err
	}
	if err := c.alloc.Quotas().CheckUnchanged(ev.Expected); err != nil {
		return err
	}
	c.gangs.Release(c.now)
	for id := range c.agents { // The order does not matter.
		c.vacancies.Yield(id)
	}
	if err := c.alloc.SetQuotas(maps.Clone(ev.Quotas), ev.Force); err != nil {
		return err
	}
	c.policy.SetQuotas(ev.Quotas)
	for _, role := range sorted.Keys(ev.Quotas) {
		q := ev.Quotas[role]
		c.trace(Info, "quota set", "role", role, "guarantee", q.Guarantee.String(), "limit", q.Limit.String())
	}
	// Go from the newest offer to the oldest. Each rescinded offer lowers its role's consumption,
	// so older ones may then be allowed to stay.
	for _, o := range slices.Backward(c.offers.All()) {
		// Count only the resources that quota would get back. Reserved ones, for example, count
		// against quota even when they are not offered, so rescinding them would not help.
		amounts := o.Resources.Unreserved().NonRevocable().NonShared().Quantities()
		if c.policy.ShouldRescind(o.Role, amounts, c.alloc.Quotas(), c.alloc.FreeUnreserved()) ||
			c.policy.ShouldRescind(o.Role, o.Resources.Revocable().Quantities(), c.alloc.Revocable().Quotas(), nil /* free */) {
			c.rescind(o)
		}
	}
	c.cycle.RequestAll(c.now)
	return nil
}

// restorePolicy gives the allocator the quota and weights that an earlier master stored.
func (c *Core) restorePolicy() error {
	quotas := map[string]allocator.Quota{}
	for _, q := range c.policy.Quotas() {
		quotas[q.Role] = q.Quota
		c.logQuarantined(quarantinedQuota(q))
	}
	if len(quotas) > 0 {
		// No agent has registered yet, so any guarantee exceeds the cluster's capacity.
		if err := c.alloc.SetQuotas(quotas, true /* force */); err != nil {
			return err
		}
	}
	weights := c.policy.Weights()
	c.logQuarantined(quarantinedWeights(weights))
	for _, role := range sorted.Keys(weights) {
		if err := c.alloc.SetWeight(role, uint32(weights[role])); err != nil {
			return err
		}
	}
	return nil
}
