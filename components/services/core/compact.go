package core

import (
	"maps"
	"slices"
)

// A map or a slice keeps its room when elements leave it, and Footprint counts only the elements. A team could fill and empty
// the lists of thousands of services and volumes, one after the other, and pay for none of them. So the core counts what it
// removes, and copies all its lists once about half of their elements are gone. The amortized cost per removal is constant.

// minRemovals is the least number of removals after which the core copies its lists.
const minRemovals = 500

// compaction says when the core must copy its lists again.
type compaction struct {
	kept    int // the elements in all lists, at the last copy
	removed int // about how many have left them since
}

// compactIfDue frees the unused room of the core's lists. It replaces them, so callers must not keep a reference to one.
func compactIfDue(c *Core) {
	x := &c.compaction
	if x.removed < minRemovals+x.kept/2 {
		return
	}
	*x = compaction{}
	compactProject := func(p *project) {
		shrinkMap(x, &p.services)
		shrinkMap(x, &p.waiting)
		for _, s := range p.services {
			shrinkSlice(x, &s.slots)
			shrinkSlice(x, &s.runs)
			shrinkSlice(x, &s.versions)
			shrinkSlice(x, &s.binders)
		}
	}
	compactProject(c.oneOffs)
	for _, p := range c.projects {
		compactProject(p)
	}
	for _, v := range c.volumes {
		shrinkMap(x, &v.users)
		shrinkMap(x, &v.services)
		shrinkMap(x, &v.tasks)
	}
	for _, n := range c.cluster.nodes {
		shrinkMap(x, &n.tasks)
	}
	for id, waiters := range c.line.waiters {
		shrinkMap(x, &waiters)
		c.line.waiters[id] = waiters
	}
	for stem, byReplica := range c.images.anonymous {
		shrinkMap(x, &byReplica)
		c.images.anonymous[stem] = byReplica
	}
	shrinkMap(x, &c.projects)
	shrinkMap(x, &c.volumes)
	shrinkMap(x, &c.tasks)
	shrinkMap(x, &c.wanting)
	shrinkMap(x, &c.line.waiters)
	shrinkMap(x, &c.line.results.byID)
	shrinkSlice(x, &c.line.jobs)
	shrinkSlice(x, &c.unsettled)
}

// shrinkMap replaces a map with a copy that has no unused room. maps.Clone would keep that room.
func shrinkMap[K comparable, V any](x *compaction, m *map[K]V) {
	x.kept += 1 + len(*m)
	if *m != nil {
		tight := make(map[K]V, len(*m))
		maps.Copy(tight, *m)
		*m = tight
	}
}

// shrinkSlice is like shrinkMap for a slice.
func shrinkSlice[T any](x *compaction, s *[]T) {
	x.kept += 1 + len(*s)
	if cap(*s) > 2*len(*s) {
		*s = slices.Concat(*s)
	}
}
