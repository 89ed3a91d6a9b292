package state

import (
	"maps"
	"slices"
)

// Go's maps and slices keep their capacity when elements are removed, but Footprint counts only the elements. A
// team could fill and empty the maps and slices of thousands of services and volumes, one after another, and hold
// memory that it is not charged for. The store therefore counts removals, and copies all these collections once
// about half of their elements are gone. The amortized cost per removal is constant.

// minRemovals is the minimum number of removals between two compactions.
const minRemovals = 500

// Compaction counts removals, to decide when the model's maps and slices must be copied again.
type Compaction struct {
	kept    int // the number of collections and their elements at the last compaction
	removed int // about how many elements were removed since then
}

// Removed records that n elements were removed from the model's maps or slices.
func (x *Compaction) Removed(n int) { x.removed += n }

// CompactIfDue frees the unused capacity of the model's maps and slices, if enough elements were removed since the
// last time. It replaces the collections with copies, so no caller may keep a reference to one across the call. It
// also calls others, which must do the same for the collections of other packages.
func (st *Store) CompactIfDue(others func(*Compaction)) {
	x := &st.Compaction
	if x.removed < minRemovals+x.kept/2 {
		return
	}
	*x = Compaction{}
	compactProject := func(p *Project) {
		ShrinkMap(x, &p.Services)
		ShrinkMap(x, &p.Waiting)
		for _, s := range p.Services {
			ShrinkSlice(x, &s.Slots)
			ShrinkSlice(x, &s.Runs)
			ShrinkSlice(x, &s.Versions)
			ShrinkSlice(x, &s.Binders)
		}
	}
	compactProject(st.OneOffs)
	for _, p := range st.Projects {
		compactProject(p)
	}
	for _, v := range st.Volumes {
		ShrinkMap(x, &v.Users)
		ShrinkMap(x, &v.Services)
		ShrinkMap(x, &v.Tasks)
	}
	for _, n := range st.Cluster.Nodes {
		ShrinkMap(x, &n.Tasks)
	}
	for stem, byReplica := range st.anonymous {
		ShrinkMap(x, &byReplica)
		st.anonymous[stem] = byReplica
	}
	ShrinkMap(x, &st.Projects)
	ShrinkMap(x, &st.Volumes)
	ShrinkMap(x, &st.Trash)
	ShrinkMap(x, &st.trash.byName)
	ShrinkMap(x, &st.trash.ofProject)
	ShrinkMap(x, &st.aliases)
	ShrinkMap(x, &st.migrations)
	ShrinkMap(x, &st.restored)
	ShrinkMap(x, &st.unusedNames)
	ShrinkMap(x, &st.unreported)
	ShrinkMap(x, &st.downClaims)
	ShrinkMap(x, &st.Tasks)
	ShrinkMap(x, &st.Wanting)
	ShrinkMap(x, &st.wantingServices)
	ShrinkMap(x, &st.wantingRegular)
	st.oneOffVersions.Compact(x)
	ShrinkMap(x, &st.Keeping)
	others(x)
	ShrinkSlice(x, &st.dirty)
}

// ShrinkMap replaces *m with a copy without unused capacity, and counts its elements in x. maps.Clone would keep
// the capacity.
func ShrinkMap[K comparable, V any](x *Compaction, m *map[K]V) {
	x.kept += 1 + len(*m)
	if *m != nil {
		tight := make(map[K]V, len(*m))
		maps.Copy(tight, *m)
		*m = tight
	}
}

// ShrinkSlice is like ShrinkMap for a slice, but copies the slice only if more than half of its capacity is unused.
func ShrinkSlice[T any](x *Compaction, s *[]T) {
	x.kept += 1 + len(*s)
	if cap(*s) > 2*len(*s) {
		*s = slices.Concat(*s)
	}
}
