package core

import (
	"fmt"
	"maps"
	"slices"

	"mezzo/api/mesos/ids"
)

// follower knows the endpoints of a core as the router does: all of them at first, and then those of the changed containers.
type follower struct {
	core      *Core
	endpoints map[ids.ContainerID][]Endpoint
}

// check returns an error if the follower has missed a change of c.
func (f *follower) check(c *Core) error {
	all := map[ids.ContainerID][]Endpoint{}
	for e := range c.Endpoints() {
		all[e.Container] = append(all[e.Container], e)
	}
	if f.core != c {
		f.core, f.endpoints = c, maps.Clone(all)
	}
	for _, id := range c.TakeChangedContainers() {
		f.endpoints[id] = c.EndpointsIn(id)
		if len(f.endpoints[id]) == 0 {
			delete(f.endpoints, id)
		}
	}
	isSame := func(a, b []Endpoint) bool {
		return len(a) == len(b) && !slices.ContainsFunc(a, func(e Endpoint) bool { return !slices.Contains(b, e) })
	}
	if !maps.EqualFunc(f.endpoints, all, isSame) {
		return fmt.Errorf("the changed containers give the endpoints %v, want %v", f.endpoints, all)
	}
	return nil
}
