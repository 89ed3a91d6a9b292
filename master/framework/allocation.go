package framework

import (
	"fmt"
	"slices"

	"mezzo/allocator"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/assert"
	"mezzo/internal/sorted"
)

// allocatorCaps are the capabilities that decide what a framework can be offered.
var allocatorCaps = map[v1.FrameworkInfo_Capability_Type]allocator.Caps{
	v1.FrameworkInfo_Capability_REVOCABLE_RESOURCES:    allocator.CapRevocable,
	v1.FrameworkInfo_Capability_SHARED_RESOURCES:       allocator.CapShared,
	v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT: allocator.CapRefined,
	v1.FrameworkInfo_Capability_GPU_RESOURCES:          allocator.CapGPU,
	v1.FrameworkInfo_Capability_REGION_AWARE:           allocator.CapRegion,
	v1.FrameworkInfo_Capability_GAP_OFFERS:             allocator.CapBackfill,
	v1.FrameworkInfo_Capability_RESTART_OFFERS:         allocator.CapRestarts,
}

// ForAllocator converts the framework to the allocator's type. Its offer filters must be valid.
// With byUser, it competes together with the other frameworks of its user. A framework that is quarantined has no roles.
func (f *Member) ForAllocator(byUser bool) allocator.Framework {
	out := allocator.Framework{
		ID:                      f.ID,
		Account:                 f.Info.GetPrincipal(),
		Roles:                   slices.Clone(f.Roles()),
		Suppressed:              slices.Clone(f.Suppressed),
		MinAllocatableResources: map[string]resources.Alternatives{},
		Constraints:             map[string]allocator.Constraint{},
	}
	if byUser {
		out.Groups = f.groups()
	}
	if f.Quarantine != "" {
		out.Roles = nil
		return out
	}
	for capability, bit := range allocatorCaps {
		out.Caps.Set(bit, f.Has(capability))
	}
	for role, filter := range f.Info.GetOfferFilters() {
		minimum, err := minAllocatable(filter)
		assert.That(err == nil, "offer filter of framework %s: %v", f.ID, err)
		out.MinAllocatableResources[role] = minimum
	}
	for role, c := range f.compiled {
		out.Constraints[role] = c
	}
	return out
}

// groups returns the groups in which the framework competes. The outer one is its user: its principal or,
// if it has none, its Unix user. Within that, all frameworks of `mezzo run --group` form one group, so that a hundred
// commands don't crowd out the same user's Spark job.
func (f *Framework) groups() []string {
	user := "principal " + f.Info.GetPrincipal()
	if f.Info.GetPrincipal() == "" {
		user = "user " + f.Info.GetUser()
	}
	if labels.IsGroupRun(f.Info) {
		return []string{user, labels.GroupRun}
	}
	return []string{user}
}

// minAllocatable returns the minimum amounts that a framework wants in an offer. An offer must satisfy one of the
// alternatives.
func minAllocatable(filter *v1.OfferFilters) (resources.Alternatives, error) {
	var out resources.Alternatives
	for _, q := range filter.GetMinAllocatableResources().GetQuantities() {
		var amounts resources.Quantities
		for _, name := range sorted.Keys(q.GetQuantities()) {
			amount, err := resources.ScalarOf(q.GetQuantities()[name].GetValue())
			if err != nil {
				return nil, fmt.Errorf("quantity of %s: %w", name, err)
			}
			if amount > 0 {
				amounts = append(amounts, resources.Quantity{Name: name, Amount: amount})
			}
		}
		out = append(out, amounts)
	}
	return out, nil
}
