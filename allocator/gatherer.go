package allocator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"mezzo/allocator/gang"
	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/api/resources"
)

// Two gangs of 6 tasks that collect offers on 8 CPUs get 4 each, and wait forever. So a framework describes its gangs, and
// the Gatherer offers each one whole or not at all. It wraps the allocation cycle, which knows nothing of gangs. Only one
// gang at a time has the turn: the right to hold free resources until it has enough. In a round:
//
//  1. The Gatherer frees all holds. Step 3 takes them again, so they always reflect the current agents, quotas and loans.
//  2. It checks whether each gang would fit if only endless tasks ran. If no gang has the turn, the most entitled
//     one that fits gets it.
//  3. That gang gets its offers if all ranks fit now. Otherwise it holds the free resources in its plan. A hold is an ordinary
//     allocation, so it counts toward share and quota.
//  4. A cycle offers the rest.
//  5. Other gangs get their offers if they fit into the resources that the cycle left free.
//  6. A second cycle offers the held resources for short or preemptible tasks, which fill the gap until the gang starts.
//
// This file has the requests, round.go the round, and turn.go the holds. docs/design/075-gathering.md has the reasons.

// maxGangs limits the gangs of one account. A hundred listed agents count as one more gang.
const maxGangs = 1000

// Gang is a request for an all-or-nothing offer.
type Gang struct {
	gang.Shape
	ID, Role string
	Agents   map[ids.AgentID]bool // those that it may use; empty: all
}

// size returns how much a gang counts toward maxGangs.
func (w *Gang) size() int { return 1 + len(w.Agents)/100 }

// GangState is the kind of reason why a gang waits. The values are those of the scheduler API.
type GangState int32

// The states.
const (
	GangQueued GangState = iota + 1
	GangGathering
	GangTooLarge
	GangForbidden
)

// GangStatus is why a gang waits.
type GangStatus struct {
	Framework ids.FrameworkID
	ID        string
	State     GangState
	Detail    string // a human-readable sentence that names no other role
}

// Gatherer makes all-or-nothing offers. Its caller runs cycles through it.
type Gatherer struct {
	a *Allocator
	// tasksOn returns the resources of an agent's endless tasks, and those of its gap offers and the tasks launched on them.
	tasksOn func(ids.AgentID) (endless resources.Resources, gaps resources.Quantities)

	lists map[ids.FrameworkID][]*waiter // in the order of preference; no list is empty
	queue []*waiter                     // the waiters of the last round, the most entitled first
	turn  *turn                         // nil if no gang gathers
	// rests has the time before which an account gets no turn. An entry is removed firstTurn after that.
	rests     map[string]time.Time
	nextRound time.Time // cycles before this time only fill the holds
}

// waiter is a requested gang.
type waiter struct {
	Gang
	framework *framework
	client    *client   // as of the last round; nil if the framework had left the role
	since     time.Time // when it was requested, or its framework's last turn ended
	done      bool      // it was offered or withdrawn

	patience    time.Duration // the length of its next turn
	behindUntil time.Time     // until then all other gangs go first, because its last turn expired

	status, reported GangStatus
}

// NewGatherer returns a Gatherer without gangs. See Gatherer.tasksOn for the function.
func NewGatherer(a *Allocator, tasksOn func(ids.AgentID) (resources.Resources, resources.Quantities)) *Gatherer {
	return &Gatherer{a: a, tasksOn: tasksOn, lists: map[ids.FrameworkID][]*waiter{}, rests: map[string]time.Time{}}
}

// account returns the key of a framework for limits and rests.
func (f *framework) account() string { return cmp.Or(f.Account, " "+string(f.ID)) }

// Validate returns errs.Invalid if a known framework may not request these gangs.
func (g *Gatherer) Validate(id ids.FrameworkID, list []Gang) error {
	fw, size := g.a.frameworks[id], 0
	for _, w := range list {
		size += w.size()
		if c := fw.clients[w.Role]; c == nil || !c.subscribed {
			return fmt.Errorf("gang %q: role %q is not one of the framework's roles: %w", w.ID, w.Role, errs.Invalid)
		}
	}
	for _, others := range g.lists { // The order does not affect the sum.
		if other := others[0].framework; other != fw && other.account() == fw.account() {
			for _, w := range others {
				size += w.size()
			}
		}
	}
	if len(list) > 0 && size > maxGangs {
		return fmt.Errorf("an account may request %d gangs, and 100 agent IDs count as one; request fewer: %w", maxGangs, errs.Invalid)
	}
	return nil
}

// Set replaces the gangs of a framework with a valid list. An unchanged gang keeps its place, and no gang is offered twice. The caller
// sets an empty list when the framework disconnects.
func (g *Gatherer) Set(now time.Time, id ids.FrameworkID, list []Gang) {
	old := map[string]*waiter{}
	for _, w := range g.lists[id] {
		old[w.ID] = w
	}
	delete(g.lists, id)
	for _, n := range list {
		w := old[n.ID]
		if w != nil && (w.done || w.equal(n)) {
			delete(old, n.ID)
			w.Agents = n.Agents // Validate has counted these, and a done gang may have had far more
		} else {
			w = &waiter{Gang: n, framework: g.a.frameworks[id], since: now, patience: firstTurn}
		}
		g.lists[id] = append(g.lists[id], w)
	}
	for _, w := range old { // At most one has the turn, so the order does not matter.
		w.done = true
		g.endTurn(now, w)
	}
}

func (w *Gang) equal(o Gang) bool {
	return w.Role == o.Role && w.Count == o.Count && w.MaxPerAgent == o.MaxPerAgent && slices.Equal(w.Rank, o.Rank) &&
		maps.Equal(w.Agents, o.Agents)
}

// Allocate is Allocator.Allocate with gangs. It also returns the statuses that have changed.
func (g *Gatherer) Allocate(now time.Time, agents []ids.AgentID) ([]Offer, []GangStatus) {
	if len(g.lists) == 0 {
		g.queue = nil
	} else if !now.Before(g.nextRound) {
		return g.round(now)
	}
	g.take()
	return g.a.Allocate(now, agents), nil
}

// Explain puts the gangs of e's framework and role, and the agents on which a gang gathers, before the other reasons of e.
func (g *Gatherer) Explain(e *Explanation, onlyAgent ids.AgentID) {
	var reasons []Reason
	holds := Reason{Why: WhyGathered, Detail: "what becomes free is kept for a gang"}
	for id := range g.Holds() {
		if onlyAgent == "" || id == onlyAgent {
			holds.Agents, holds.Example = holds.Agents+1, min(id, cmp.Or(holds.Example, id))
		}
	}
	for _, w := range g.lists[e.Framework] {
		if !w.done && w.Role == e.Role && w.status.State != 0 {
			reasons = append(reasons, Reason{Why: WhyGang, Detail: fmt.Sprintf("gang %q: %s", w.ID, w.status.Detail)})
		}
	}
	reasons = reasons[:min(len(reasons), maxGangsExplained)]
	if holds.Agents > 0 {
		reasons = append(reasons, holds)
	}
	e.Reasons = append(reasons, e.Reasons...)
}

// maxGangsExplained leaves room in an Explanation for the reasons that concern agents.
const maxGangsExplained = 10
