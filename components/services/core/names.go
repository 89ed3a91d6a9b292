package core

import (
	"slices"
	"strings"

	"mezzo/api/network/request"
	"mezzo/api/services/spec"
)

// namesFor returns Launch.ProjectNames for a task of p. The cluster network knows a service only from its first task on. Until
// then, its name must not lead to a service of another project in a shared network.
func (p *project) namesFor(t *spec.Task) (names []string) {
	isShared := func(n spec.Network) bool { return !strings.HasPrefix(n.Name, p.Name+"_") }
	if p.Name == "" || !slices.ContainsFunc(t.Networks, isShared) {
		return nil
	}
	for _, s := range p.services {
		if s.Removed {
			continue
		}
		for _, theirs := range s.current.spec.Task.Networks {
			if slices.ContainsFunc(t.Networks, func(n spec.Network) bool { return n.Name == theirs.Name }) {
				names = append(names, theirs.Aliases...)
			}
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return slices.Clone(names[:min(len(names), request.MaxProjectNames)]) // A launch must not keep the rest in memory.
}
