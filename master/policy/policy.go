package policy

import (
	"fmt"
	"maps"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
	"mezzo/master/registry"
)

// Policy holds the quota and weight of every role. The master's core updates it on operator calls
// and passes the same values to the allocator, which enforces them. Create one with New.
type Policy struct {
	// allowed lists the only roles that may be used; if it is empty, any role may.
	allowed []string
	// quotas maps roles to their quota. It contains no zero Quota, and matches the allocator's
	// quotas.
	quotas map[string]quota.Quota
	// weights holds the weight of each role whose weight is not DefaultWeight.
	weights map[string]Weight
	// changed holds the roles whose quota or weight was set since TakeChanges last collected the
	// records to save.
	changed map[string]bool
}

// Weight is how large a share a role gets compared with others, in thousandths.
type Weight uint32

// DefaultWeight is the weight of a role for which operators set none.
const DefaultWeight Weight = 1000

// Float returns the weight as the API writes it: 1 for DefaultWeight.
func (w Weight) Float() float64 { return float64(w) / float64(DefaultWeight) }

// RoleQuota is a role with its quota.
type RoleQuota struct {
	Role string
	quota.Quota
}

// New returns a policy without quotas or weights. allowed is the master's --roles: the only roles
// that may be used. An empty list allows every role.
func New(allowed []string) *Policy {
	return &Policy{
		allowed: allowed, quotas: map[string]quota.Quota{}, weights: map[string]Weight{}, changed: map[string]bool{},
	}
}

// Precondition specifies whether a role must already have quota for a change to be valid.
type Precondition int

// Preconditions of CheckQuotaRoles.
const (
	NoPrecondition   Precondition = iota // UPDATE_QUOTA has no precondition.
	MustHaveQuota                        // REMOVE_QUOTA is for roles that have quota.
	MustNotHaveQuota                     // SET_QUOTA is for roles that have none.
)

// CheckQuotaRoles checks that the roles in change are valid, are allowed and meet the precondition, and
// that the registry can store the resource names. The allocator validates the amounts.
//
// Errors: errs.Invalid.
func (p *Policy) CheckQuotaRoles(change map[string]quota.Quota, precondition Precondition) error {
	roles := slices.Sorted(maps.Keys(change))
	isRemoval := func(role string) bool {
		q := change[role]
		return q.IsZero()
	}
	if err := p.checkRoles("set quota", roles, isRemoval); err != nil {
		return err
	}
	for _, role := range roles {
		for _, q := range slices.Concat(change[role].Guarantee, change[role].Limit) {
			if err := registry.CheckText("resource name", q.Name); err != nil {
				return fmt.Errorf("set quota of role %q: %w", role, err)
			}
		}
		switch _, has := p.quotas[role]; {
		case precondition == MustNotHaveQuota && has:
			return fmt.Errorf("set quota of role %q: it has quota already, which UPDATE_QUOTA can change: %w", role, errs.Invalid)
		case precondition == MustHaveQuota && !has:
			return fmt.Errorf("remove quota of role %q: it has none: %w", role, errs.Invalid)
		}
	}
	return nil
}

// SetQuotas sets the quotas of the given roles without validating them. A zero Quota removes the
// role's quota.
func (p *Policy) SetQuotas(change map[string]quota.Quota) {
	for role, q := range change {
		p.changed[role] = true
		if q.IsZero() {
			delete(p.quotas, role)
		} else {
			p.quotas[role] = q
		}
	}
}

// SetWeights sets the weights of the given roles. If it fails, no weight is changed.
//
// Errors: errs.Invalid.
func (p *Policy) SetWeights(change map[string]Weight) error {
	roles := slices.Sorted(maps.Keys(change))
	if err := p.checkRoles("set weight", roles, func(role string) bool { return change[role] == DefaultWeight }); err != nil {
		return err
	}
	for _, role := range roles {
		if change[role] == 0 {
			return fmt.Errorf("set weight of role %q: it must be above 0: %w", role, errs.Invalid)
		}
	}
	for role, w := range change {
		p.changed[role] = true
		if w == DefaultWeight {
			delete(p.weights, role)
		} else {
			p.weights[role] = w
		}
	}
	return nil
}

// checkRoles returns an error unless all roles are valid and allowed. isReset reports whether the action only
// restores a role's default. That is always allowed, so that a role can be cleaned up after it was dropped from --roles
// or has become too long.
func (p *Policy) checkRoles(action string, roles []string, isReset func(role string) bool) error {
	if len(roles) == 0 {
		return fmt.Errorf("%s: no role specified: %w", action, errs.Invalid)
	}
	for _, role := range roles {
		if err := resources.ValidateRole(role); err != nil {
			return fmt.Errorf("%s: %w", action, err)
		}
		if err := registry.CheckText("role", role); err != nil {
			return fmt.Errorf("%s: %w", action, err)
		}
		if err := bounds.Role.Check(role); err != nil && !isReset(role) {
			return fmt.Errorf("%s: role %w", action, err)
		}
		if !p.Allows(role) && !isReset(role) {
			return fmt.Errorf("%s: role %q is not one of the master's --roles: %w", action, role, errs.Invalid)
		}
	}
	return nil
}

// Allows reports whether role may be used in this cluster.
func (p *Policy) Allows(role string) bool {
	return len(p.allowed) == 0 || slices.Contains(p.allowed, role)
}

// HasQuotas reports whether any role has quota.
func (p *Policy) HasQuotas() bool { return len(p.quotas) > 0 }

// HasQuota reports whether a role, or one above it, has a quota.
func (p *Policy) HasQuota(role string) bool {
	for ; role != ""; role = resources.Parent(role) {
		if _, ok := p.quotas[role]; ok {
			return true
		}
	}
	return false
}

// HasLimit reports whether a role, or one above it, has a limit.
func (p *Policy) HasLimit(role string) bool {
	for ; role != ""; role = resources.Parent(role) {
		if len(p.quotas[role].Limit) > 0 {
			return true
		}
	}
	return false
}

// Quotas returns the roles that have quota, sorted by name.
func (p *Policy) Quotas() []RoleQuota {
	all := make([]RoleQuota, 0, len(p.quotas))
	for _, role := range slices.Sorted(maps.Keys(p.quotas)) {
		all = append(all, RoleQuota{role, p.quotas[role]})
	}
	return all
}

// Weights returns the weights that are not DefaultWeight, by role. The caller owns the map.
func (p *Policy) Weights() map[string]Weight { return maps.Clone(p.weights) }
