package placement

import (
	"cmp"
	"maps"
	"slices"

	"mezzo/api/mesos/resources"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/sizing"
)

// LimitToPlaces narrows the request of a gang, so that no agent gets more ranks than its --max_tasks allows. The allocator knows only one
// limit for all agents of a gang. LimitToPlaces chooses the limit that leaves the most capacity, and removes the agents that have fewer
// places. It reports whether the rest could hold all ranks. r.Agents must list all agents that suit the gang.
func (p *Placer) LimitToPlaces(r *effect.GangRequest, size sizing.Size) bool {
	perAgent := cmp.Or(r.PerAgent, r.Count)
	type agent struct{ fitting, places int } // the ranks that fit into its resources, and how many of them its --max_tasks allows
	kindOf := func(id string) agent {
		n := p.store.Cluster.Nodes[id]
		if n == nil { // r.Agents may be outdated.
			return agent{}
		}
		fitting := ranksIn(n.Total, r.Needs, perAgent)
		return agent{fitting, n.Places(size, fitting)}
	}
	kinds, limits := map[agent]int{}, map[int]bool{perAgent: true}
	for _, id := range r.Agents {
		a := kindOf(id)
		kinds[a]++
		limits[a.places] = true
	}
	p.store.Budget.Add(2*len(r.Agents) + len(kinds)*len(limits))
	holds := func(a agent, limit int) int {
		if ranks := min(a.fitting, limit); ranks <= a.places {
			return ranks
		}
		return 0
	}
	most := 0
	for _, limit := range slices.Sorted(maps.Keys(limits)) {
		ranks := 0
		for a, count := range kinds { // The order does not affect the sum.
			ranks += count * holds(a, limit)
		}
		if ranks >= most {
			most, r.PerAgent = ranks, limit
		}
	}
	r.Agents = slices.DeleteFunc(slices.Clone(r.Agents), func(id string) bool { return holds(kindOf(id), r.PerAgent) == 0 })
	return most >= r.Count
}

// ranksIn returns how many ranks fit into some resources, up to most.
func ranksIn(total, needs resources.Quantities, most int) int {
	for _, q := range needs {
		if q.Amount > 0 {
			most = min(most, int(total.Get(q.Name)/q.Amount))
		}
	}
	return most
}
