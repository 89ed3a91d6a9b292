package allocator

import (
	"fmt"
	"time"

	"mezzo/allocator/gang"
	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/api/resources"
)

// Two gangs of 6 tasks that collect offers on 8 CPUs get 4 each, and wait forever. So a framework describes its gangs, and
// the GangScheduler offers each one whole or not at all. It wraps the allocation cycle, which knows nothing of gangs. Only one
// gang at a time has the turn: the right to hold free resources until it has enough. In a round:
//
//  1. The GangScheduler frees all holds. Step 3 takes them again, so they always reflect the current agents, quotas and loans.
//  2. It checks whether each gang would fit if only endless tasks ran. If no gang has the turn, the most entitled
//     one that fits gets it.
//  3. That gang gets its offers if all ranks fit now. Otherwise it holds the free resources in its plan. A hold is an ordinary
//     allocation, so it counts toward share and quota.
//  4. A cycle offers the rest.
//  5. Other gangs get their offers if they fit into the resources that the cycle left free.
//  6. A second cycle offers the held resources for short or preemptible tasks, which backfill them until the gang starts.
//
// round.go has the round, and hold.go the holds. Package gang has the requests and the rules for turns.
// docs/design/075-gathering.md has the reasons.

// GangScheduler makes all-or-nothing offers. Its caller runs cycles through it.
type GangScheduler struct {
	*gang.Queue[*client]
	a *Allocator
	// tasksOn returns the resources of an agent's endless tasks, and those of its backfill offers and the tasks launched on them.
	tasksOn func(ids.AgentID) (endless resources.Resources, backfill resources.Quantities)

	plan      plan      // zero if no gang gathers
	nextRound time.Time // cycles before this time only fill the holds
}

// waiter is a requested gang.
type waiter = gang.Waiter[*client]

// NewGangScheduler returns a GangScheduler without gangs. See GangScheduler.tasksOn for the function.
func NewGangScheduler(a *Allocator, tasksOn func(ids.AgentID) (resources.Resources, resources.Quantities)) *GangScheduler {
	g := &GangScheduler{a: a, tasksOn: tasksOn}
	g.Queue = gang.NewQueue[*client](g.free)
	return g
}

// Validate returns errs.Invalid if a known framework may not request these gangs.
func (g *GangScheduler) Validate(id ids.FrameworkID, list []gang.Request) error {
	fw := g.a.frameworks[id]
	for _, w := range list {
		if c := fw.clients[w.Role]; c == nil || !c.subscribed {
			return fmt.Errorf("gang %q: role %q is not one of the framework's roles: %w", w.ID, w.Role, errs.Invalid)
		}
	}
	return g.CheckSize(id, fw.account(), list)
}

// Set replaces the gangs of a known framework with a valid list. The caller sets an empty list when the framework disconnects.
func (g *GangScheduler) Set(now time.Time, id ids.FrameworkID, list []gang.Request) {
	g.Replace(now, id, g.a.frameworks[id].account(), list)
}

// Allocate is Allocator.Allocate with gangs. It also returns the statuses that have changed.
func (g *GangScheduler) Allocate(now time.Time, agents []ids.AgentID) ([]Offer, []gang.Status) {
	if !g.IsEmpty() && !now.Before(g.nextRound) {
		return g.round(now), g.Changed()
	}
	g.take()
	return g.a.Allocate(now, agents), nil
}
