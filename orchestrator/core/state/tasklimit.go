package state

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/sizing"
)

// An agent runs only a limited number of tasks, however small they are. Each offer says how many the team may have there, once for
// tasks with a reservation and once for borrowers. The master refuses a launch beyond that.

// taskCount counts the team's tasks of one kind on an agent.
type taskCount struct {
	limited bool // the latest offer has named a limit
	most    int  // that limit
	has     int  // those in Node.Tasks
	kept    int  // places that this Flush has given to pulls, or keeps for replicas; zero while the agent has no offers
}

func (n *Node) countOf(size sizing.Size) *taskCount {
	if size.Borrows() {
		return &n.borrowers
	}
	return &n.owners
}

// noteTaskLimits takes the limits from an offer.
func (n *Node) noteTaskLimits(o *v1.Offer) {
	n.owners.limited, n.owners.most = o.MaxTasks != nil, int(o.GetMaxTasks())
	n.borrowers.limited, n.borrowers.most = o.MaxRevocableTasks != nil, int(o.GetMaxRevocableTasks())
}

// Places returns how many more tasks of a size the team may start on the agent, up to wanted, as far as only their number matters.
func (n *Node) Places(size sizing.Size, wanted int) int {
	if c := n.countOf(size); c.limited {
		return min(wanted, max(0, c.most-c.has-c.kept))
	}
	return wanted
}

// HasPlace reports whether Places allows one more task.
func (n *Node) HasPlace(size sizing.Size) bool { return n.Places(size, 1) == 1 }

// KeepPlace keeps the other tasks of this Flush from one place for a task of that size. The agent must have offers.
func (n *Node) KeepPlace(size sizing.Size) { n.countOf(size).kept++ }

// ReleasePlace undoes KeepPlace.
func (n *Node) ReleasePlace(size sizing.Size) { n.countOf(size).kept-- }

// noteCrowded updates Cluster.crowded when an agent's offers are answered.
func (k *Cluster) noteCrowded(n *Node) {
	if n.HasPlace(sizing.Size{Lent: sizing.Reserved}) && n.HasPlace(sizing.Size{Lent: sizing.Borrowed}) {
		delete(k.crowded, n)
		return
	}
	if k.crowded == nil {
		k.crowded = map[*Node]bool{}
	}
	k.crowded[n] = true
}

// AnyCrowded reports whether the team has as many tasks of a size's kind on some agent as it may have there.
func (k *Cluster) AnyCrowded(size sizing.Size) bool {
	for n := range k.crowded { // The order does not affect the result.
		if !n.HasPlace(size) {
			return true
		}
	}
	return false
}
