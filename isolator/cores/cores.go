// Package cores decides which physical cores a task gets for itself, and which CPUs remain for everything else. The decisions are
// pure; sysfs.go reads their input, and package cgroups2 applies them. See docs/design/isolation.md#exclusive-cores.
//
// For example, a machine has two NUMA nodes with two cores each, and each core has two threads, which Linux calls CPUs:
//
//	node 0:  core 0,4  always shared     node 1:  core 2,6
//	         core 1,5                             core 3,7
//
// Its agent offers 3 exclusive cores at a cost of 2 CPUs each. A task with one core gets 1,5, because that leaves node 1 whole. A task
// with two then gets 2-3,6-7, and all other tasks and the daemons run on 0,4.
//
//mezzo:pure file
package cores

import (
	"cmp"
	"maps"
	"slices"
)

// coresPerShared is how many cores a machine may have for each one that always stays shared.
const coresPerShared = 32

// Core is a physical core.
type Core struct {
	CPUs Set // its threads that are online; not empty
	Node int // its NUMA node
}

// Machine has the CPUs of a machine. The zero value has no core to give.
type Machine struct {
	// All has the CPUs that ordinary processes use while no core is exclusive.
	All Set
	// Usable is the part of All that containers can use.
	Usable Set
	// Cores are those that can become exclusive, by their first CPUs. They are within Usable, and have equally many threads.
	Cores []Core
}

// Describe returns a machine with some cores that are online. isolated has the CPUs between which the kernel balances no load, and
// allowed has those that the cgroups above the containers permit.
//
// A core can become exclusive only if containers can use all its threads, and no such core has more. So all cost the same, and
// no task gets an efficiency core. The first core always stays shared, because the kernel does much of its own work there.
func Describe(online []Core, isolated, allowed Set) Machine {
	online = slices.SortedFunc(slices.Values(online), func(a, b Core) int { return cmp.Compare(a.CPUs[0], b.CPUs[0]) })
	m := Machine{All: cpusOf(online).Minus(isolated)}
	m.Usable = m.All.Intersect(allowed)
	usable := slices.DeleteFunc(online, func(c Core) bool { return !c.CPUs.Overlaps(m.Usable) })
	if len(usable) == 0 {
		return m
	}
	isWhole := func(c Core) bool { return len(c.CPUs.Minus(m.Usable)) == 0 }
	threads := 0
	for _, c := range usable {
		if isWhole(c) {
			threads = max(threads, len(c.CPUs))
		}
	}
	for _, c := range usable[1:] {
		if isWhole(c) && len(c.CPUs) == threads {
			m.Cores = append(m.Cores, c)
		}
	}
	shared := (len(usable) + coresPerShared - 1) / coresPerShared
	m.Cores = m.Cores[max(0, len(m.Cores)+shared-len(usable)):]
	return m
}

func cpusOf(list []Core) Set {
	sets := make([]Set, len(list))
	for i, c := range list {
		sets[i] = c.CPUs
	}
	return Union(sets...)
}

// Offer returns how many exclusive cores an agent can offer beside cpuMilli thousandths of CPUs, and how many thousandths each costs.
//
// A core costs its threads. If the agent offers more CPUs than it has, a core costs that much more. So a reservation on the shared
// cores is worth the same, however many cores are exclusive.
func (m Machine) Offer(cpuMilli int64) (count int, costMilli int64) {
	if len(m.Cores) == 0 {
		return 0, 0
	}
	threads, usable := int64(len(m.Cores[0].CPUs)), int64(len(m.Usable))
	costMilli = max(1000*threads, (threads*cpuMilli+usable-1)/usable)
	return int(min(int64(len(m.Cores)), cpuMilli/costMilli)), costMilli
}

// Request asks for exclusive cores.
type Request struct {
	Count int   // at least 1
	Busy  Set   // CPUs that are exclusive already, or have gone offline
	Named Set   // CPUs that other containers have in a cpuset of their own
	Near  []int // the NUMA node of each device of the task
}

// Choose returns the CPUs of the cores for a request, or false if too few cores are free.
//
// It uses as few NUMA nodes as possible. Among the nodes that allow this, it prefers the one with the most of the task's devices, and
// then the one with the fewest free cores, which keeps the others for larger tasks. Within a node, it takes named CPUs last.
func (m Machine) Choose(r Request) (Set, bool) {
	free, devices := map[int][]Core{}, map[int]int{}
	for _, named := range []bool{false, true} {
		for _, c := range m.Cores {
			if !c.CPUs.Overlaps(r.Busy) && c.CPUs.Overlaps(r.Named) == named {
				free[c.Node] = append(free[c.Node], c)
			}
		}
	}
	for _, node := range r.Near {
		devices[node]++
	}
	nodes := slices.SortedFunc(maps.Keys(free), func(a, b int) int {
		return cmp.Or(cmp.Compare(devices[b], devices[a]), cmp.Compare(len(free[a]), len(free[b])), cmp.Compare(a, b))
	})
	var chosen []Core
	for missing := r.Count; missing > 0; missing = r.Count - len(chosen) {
		fewest, ok := nodesNeeded(free, nodes, missing)
		if !ok {
			return nil, false
		}
		// The largest node always passes, so the search finds one.
		i := slices.IndexFunc(nodes, func(node int) bool {
			others := slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return n == node })
			more, ok := nodesNeeded(free, others, missing-len(free[node]))
			return ok && more < fewest
		})
		own := free[nodes[i]]
		chosen = append(chosen, own[:min(len(own), missing)]...)
		nodes = slices.Delete(nodes, i, i+1)
	}
	return cpusOf(chosen), true
}

// nodesNeeded returns the least number of some nodes that have count free cores together, or false if all of them have fewer.
func nodesNeeded(free map[int][]Core, nodes []int, count int) (n int, ok bool) {
	largestFirst := slices.SortedFunc(slices.Values(nodes), func(a, b int) int { return cmp.Compare(len(free[b]), len(free[a])) })
	for ; count > 0 && n < len(nodes); n++ {
		count -= len(free[largestFirst[n]])
	}
	return n, count <= 0
}

// Shared returns the CPUs for a container or daemon without exclusive cores, while others have the CPUs taken. own is its own cpuset, or
// empty. It keeps what is left of that, unless this is less than it has reserved. Then it gets all shared CPUs instead.
func (m Machine) Shared(taken, own Set, reservedMilli int64) Set {
	left := own.Minus(taken)
	isEnough := len(left) == len(own) || 1000*int64(len(left)) >= reservedMilli
	if len(left) > 0 && isEnough {
		return left
	}
	return m.All.Minus(taken)
}
