package state

import (
	"math"
	"slices"
	"strconv"

	"mezzo/api/resources"
	"mezzo/components/services/core/sizing"
)

// A task with exclusive cores also takes the CPUs that these cores are, and agents differ in how many that is. So the size of a task
// that has no agent yet counts sizing.CoreMilli for each core, which is the least that one costs. Node.Charge adds the rest for an agent.
// The size of a launched task has the whole amount.

// maxCoreCost bounds what an agent may claim, so that no product overflows.
const maxCoreCost = 1000 * sizing.CoreMilli

// CoreCost returns the CPUs that one exclusive core of the agent costs.
func (n *Node) CoreCost() resources.Scalar {
	cpus, err := strconv.ParseFloat(n.Attributes[resources.CoreCostAttribute], 64)
	if err != nil || math.IsNaN(cpus) {
		return sizing.CoreMilli
	}
	return resources.Scalar(min(max(math.Round(1000*cpus), sizing.CoreMilli), maxCoreCost))
}

// Charge returns what tasks that have no agent yet would take on this one.
func (n *Node) Charge(needs resources.Quantities) resources.Quantities {
	if needs.Get(resources.ExclusiveCores) == 0 {
		return needs
	}
	return WithCoreCost(needs, n.CoreCost())
}

// LeastCharge is like Charge, for an agent with the cheapest cores.
func (k *Cluster) LeastCharge(needs resources.Quantities) resources.Quantities {
	if len(k.CoreCosts) == 0 {
		return needs
	}
	return WithCoreCost(needs, k.CoreCosts[0])
}

// WithCoreCost is like Charge, for any agent whose cores have that cost.
func WithCoreCost(needs resources.Quantities, cost resources.Scalar) resources.Quantities {
	more := needs.Get(resources.ExclusiveCores) / 1000 * (cost - sizing.CoreMilli)
	if more == 0 {
		return needs
	}
	return needs.Add(resources.Quantities{{Name: "cpus", Amount: more}})
}

// noteCoreCost adds the cost of an agent's cores to CoreCosts, if it has any.
func (k *Cluster) noteCoreCost(n *Node) {
	if n.Total.Get(resources.ExclusiveCores) == 0 {
		return
	}
	cost := n.CoreCost()
	if i, found := slices.BinarySearch(k.CoreCosts, cost); !found {
		k.CoreCosts = slices.Insert(k.CoreCosts, i, cost)
	}
}
