package state

import (
	"slices"
	"strings"
)

// GroupSize describes the variables of one group.
type GroupSize struct {
	Variables int64
	Bytes     int64 // of their names and values
}

// group has the variables whose longest matching prefix, of those given to State.Group, is prefix.
type group struct {
	prefix string
	nodes  map[string]*node
	bytes  int64 // of the names and values of nodes
}

// groups is sorted by the length of the prefix, the longest first.
type groups []*group

// of returns the group of a name, or nil.
func (all groups) of(name string) *group {
	for _, g := range all {
		if strings.HasPrefix(name, g.prefix) {
			return g
		}
	}
	return nil
}

func (all groups) add(n *node) {
	if g := all.of(n.name); g != nil {
		g.nodes[n.name] = n
		g.bytes += int64(len(n.name) + len(n.value))
	}
}

func (all groups) remove(n *node) {
	if g := all.of(n.name); g != nil {
		delete(g.nodes, n.name)
		g.bytes -= int64(len(n.name) + len(n.value))
	}
}

// Group divides the variables among owners: each belongs to the longest of the prefixes that its name has. Sizes then
// reports what each owner stores, and a listing below one of the prefixes no longer goes through the other variables.
func (s *State) Group(prefixes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.groups = nil
	for _, prefix := range slices.Compact(slices.Sorted(slices.Values(prefixes))) {
		s.groups = append(s.groups, &group{prefix: prefix, nodes: map[string]*node{}})
	}
	slices.SortFunc(s.groups, func(a, b *group) int { return len(b.prefix) - len(a.prefix) })
	for _, n := range s.nodes {
		s.groups.add(n)
	}
}

// GroupOf returns the prefix of a name's group, or "" if it has none.
func (s *State) GroupOf(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups.of(name); g != nil {
		return g.prefix
	}
	return ""
}

// Sizes returns the size of each group, by its prefix.
func (s *State) Sizes() map[string]GroupSize {
	s.mu.Lock()
	defer s.mu.Unlock()
	sizes := make(map[string]GroupSize, len(s.groups))
	for _, g := range s.groups {
		sizes[g.prefix] = GroupSize{int64(len(g.nodes)), g.bytes}
	}
	return sizes
}

// candidates returns disjoint sets of variables that include all whose names begin with prefix. The caller holds s.mu.
func (s *State) candidates(prefix string) (sets []map[string]*node) {
	own := s.groups.of(prefix)
	if own == nil {
		return []map[string]*node{s.nodes}
	}
	for _, g := range s.groups {
		if g == own || strings.HasPrefix(g.prefix, prefix) {
			sets = append(sets, g.nodes)
		}
	}
	return sets
}
