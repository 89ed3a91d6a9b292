package allocator

import (
	"fmt"
	"time"

	"mezzo/allocator/gang"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
)

// Two gangs of 6 tasks that collect offers on 8 CPUs get 4 each, and wait forever. So a framework describes its gangs, and
// the GangScheduler offers each one whole or not at all. It wraps the allocation cycle, which knows nothing of gangs. Only one
// gang at a time has the turn: the right to hold free resources until it has enough. In a round:
//
//  1. The GangScheduler frees all holds. Step 3 takes them again, so they always reflect the current agents and quotas.
//  2. It checks whether each gang would fit if only endless tasks ran. If no gang has the turn, the most entitled
//     one that fits gets it.
//  3. That gang gets its offers if all ranks fit now. Otherwise it holds the free resources in its plan. A hold is an ordinary
//     allocation, so it counts toward share and quota.
//  4. A cycle offers the rest.
//  5. Other gangs get their offers if they fit into the resources that the cycle left free.
//  6. If the gang has stalled, steps 4 and 5 are repeated over its holds, for the roles below their fair share.
//  7. One client gets what is still held or earmarked, in gap offers: for services, for the workers of drivers, and for backfill.
//
// round.go has the round, and hold.go the holds. Package gang has the requests and the rules for turns.
// docs/design/allocation.md#capacity-for-gangs has the reasons.

// Workload tells a GangScheduler about the tasks on an agent.
type Workload interface {
	// TasksOn returns the resources of the endless tasks and their vacancies, and those of gap offers and backfill.
	TasksOn(ids.AgentID) (endless resources.Resources, backfill resources.Quantities)
	// LaunchedBefore returns the resources of the tasks that are older than a time and not endless, the part of these that is backfill,
	// and how many tasks it has looked at.
	LaunchedBefore(ids.AgentID, time.Time) (older resources.Resources, backfill resources.Quantities, tasks int)
}

// GangScheduler makes all-or-nothing offers. Its caller runs cycles through it.
type GangScheduler struct {
	*gang.Queue[*client]
	a     *Allocator
	tasks Workload

	plan      plan      // zero if no gang gathers
	nextRound time.Time // cycles before this time only fill the holds
	inGaps    float64   // the share of the cluster that the holds had before the gap offers that may be outstanding; it is idle too
	// gapAt has the time at which each account last had its turn for gap offers, if that was in the last hour.
	gapAt map[string]time.Time
}

// waiter is a requested gang.
type waiter = gang.Waiter[*client]

// NewGangScheduler returns a GangScheduler without gangs.
func NewGangScheduler(a *Allocator, tasks Workload) *GangScheduler {
	g := &GangScheduler{a: a, tasks: tasks, gapAt: map[string]time.Time{}}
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

// Allocate is Allocator.Allocate with gangs. It also returns the statuses that have changed. It makes gap offers only if all earlier ones
// are answered, so that some round finds the holds complete.
func (g *GangScheduler) Allocate(now time.Time, agents []ids.AgentID, gapsAnswered bool) (offers []Offer, changed []gang.Status) {
	if !g.IsEmpty() && !now.Before(g.nextRound) {
		offers, changed = g.round(now), g.Changed()
	} else {
		g.take()
		offers, gapsAnswered = g.a.Allocate(now, agents), gapsAnswered && g.IsEmpty()
	}
	if gapsAnswered {
		offers = append(offers, g.offerGaps(now)...)
	}
	return offers, changed
}
