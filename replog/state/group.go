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

// group counts the variables whose longest matching prefix, of those given to State.Group, is prefix.
type group struct {
	prefix string
	size   GroupSize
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
		g.size.Variables++
		g.size.Bytes += int64(len(n.name) + len(n.value))
	}
}

func (all groups) remove(n *node) {
	if g := all.of(n.name); g != nil {
		g.size.Variables--
		g.size.Bytes -= int64(len(n.name) + len(n.value))
	}
}

// Group divides the variables among owners: each belongs to the longest of the prefixes that its name has. Sizes then
// reports what each owner stores.
func (s *State) Group(prefixes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.groups = nil
	for _, prefix := range slices.Compact(slices.Sorted(slices.Values(prefixes))) {
		s.groups = append(s.groups, &group{prefix: prefix})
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
		sizes[g.prefix] = g.size
	}
	return sizes
}
