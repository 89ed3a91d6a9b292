package state

import (
	"maps"
	"slices"
)

// A map or a slice keeps its room when elements leave it, and Footprint counts only the elements. A team could fill and empty
// the lists of thousands of services and volumes, one after the other, and pay for none of them. So the core counts what it
// removes, and copies all its lists once about half of their elements are gone. The amortized cost per removal is constant.

// minRemovals is the least number of removals after which the core copies its lists.
const minRemovals = 500

// Compaction says when the core must copy its lists again.
type Compaction struct {
	kept    int // the elements in all lists, at the last copy
	removed int // about how many have left them since
}

// Removed counts elements that have left a list.
func (x *Compaction) Removed(n int) { x.removed += n }

// CompactIfDue frees the unused room of the core's lists. It replaces them, so callers must not keep a reference to one.
// It then calls others, which does the same for the lists of other packages.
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
	ShrinkMap(x, &st.aliases)
	ShrinkMap(x, &st.migrations)
	ShrinkMap(x, &st.restored)
	ShrinkMap(x, &st.unusedNames)
	ShrinkMap(x, &st.unreported)
	ShrinkMap(x, &st.downClaims)
	ShrinkMap(x, &st.Tasks)
	ShrinkMap(x, &st.Wanting)
	ShrinkMap(x, &st.Keeping)
	others(x)
	ShrinkSlice(x, &st.dirty)
}

// ShrinkMap replaces a map with a copy that has no unused room. maps.Clone would keep that room.
func ShrinkMap[K comparable, V any](x *Compaction, m *map[K]V) {
	x.kept += 1 + len(*m)
	if *m != nil {
		tight := make(map[K]V, len(*m))
		maps.Copy(tight, *m)
		*m = tight
	}
}

// ShrinkSlice is like ShrinkMap for a slice.
func ShrinkSlice[T any](x *Compaction, s *[]T) {
	x.kept += 1 + len(*s)
	if cap(*s) > 2*len(*s) {
		*s = slices.Concat(*s)
	}
}
