package resources

import (
	"cmp"
	"slices"
)

// Find selects resources from r for a task in role that needs the amounts in want. Reservations in
// want are ignored; the selected items keep the reservations that they have in r. Find prefers
// resources reserved to role, then those reserved to its ancestors, then unreserved ones. It never
// selects shared resources or disks with a source or volume, and selects revocable resources only
// for revocable items of want.
//
// It returns false if r does not have enough.
func (r Resources) Find(want Resources, role string) (Resources, bool) {
	var found []Resource
	for i := range want.items {
		needed, available := want.items[i], r
		if i > 0 && want.items[i-1].name == needed.name { // Only items of the same name compete, and they are adjacent.
			available = r.Minus(collect(slices.Clone(found)))
		}
		for _, have := range available.candidates(&needed, role) {
			taken := needed.intersect(&have)
			if taken.empty() {
				continue
			}
			// The selected part has the identity of have and the amount of taken.
			part := have
			part.scalar, part.list = taken.scalar, taken.list
			found = append(found, part)
			if !needed.sub(&taken) { // nothing more is needed
				break
			}
		}
		if !needed.empty() {
			return Resources{}, false
		}
	}
	return collect(found), true
}

// candidates returns the items of r that role may use to satisfy want, deepest reservation first.
func (r Resources) candidates(want *Resource, role string) []Resource {
	var out []Resource
	for _, item := range r.items {
		if item.name == want.name && item.kind == want.kind && item.diskInfo() == nil &&
			item.Revocable() == want.Revocable() && item.AllocatableTo(role) {
			out = append(out, item)
		}
	}
	// Every reservation here is for role or an ancestor, so a longer path means a deeper role.
	slices.SortStableFunc(out, func(a, b Resource) int {
		return cmp.Compare(len(b.ReservedTo()), len(a.ReservedTo()))
	})
	return out
}

// intersect returns a copy of r reduced to the amount that both r and have contain.
func (r Resource) intersect(have *Resource) Resource {
	r.scalar = min(r.scalar, have.scalar)
	ranges, set := have.ranges(), have.set()
	// The intersection of a and b is a - (a - b).
	r.setList(ranges.Minus(ranges.Minus(r.ranges())), set.Minus(set.Minus(r.set())))
	return r
}
