package gang

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
)

// MaxPerAccount limits the gangs of one account. A hundred listed agents count as one more gang.
const MaxPerAccount = 1000

// Request asks for an all-or-nothing offer.
type Request struct {
	Shape
	ID, Role string
	Agents   map[ids.AgentID]bool // those that it may use; empty: all
}

// size returns how much a gang counts toward MaxPerAccount.
func (r *Request) size() int { return 1 + len(r.Agents)/100 }

func (r *Request) equal(o Request) bool {
	return r.Role == o.Role && r.Count == o.Count && r.MaxPerAgent == o.MaxPerAgent && slices.Equal(r.Rank, o.Rank) &&
		maps.Equal(r.Agents, o.Agents)
}

// State is the kind of reason why a gang waits. The values are those of the scheduler API.
type State int32

// The states.
const (
	Queued State = iota + 1
	Gathering
	TooLarge
	Forbidden
)

// Status is why a gang waits.
type Status struct {
	Framework ids.FrameworkID
	ID        string
	State     State
	Detail    string // a human-readable sentence that names no other role
}

// Waiter is a requested gang. C is the caller's type for a client: a framework in one role.
type Waiter[C comparable] struct {
	Request
	Framework ids.FrameworkID
	Client    C         // as of the last Sort; zero if the framework had left the role
	Done      bool      // it was offered or withdrawn
	Stalled   time.Time // when it last stalled, or zero
	Yields    bool      // it has not tried again since then

	account  string        // its framework's key for limits and cooldowns
	since    time.Time     // when it was requested, or its framework's last turn ended
	patience time.Duration // how long it may hold resources without progress

	status, reported Status
}

// SetStatus records why w waits.
func (w *Waiter[C]) SetStatus(state State, format string, args ...any) {
	w.status = Status{Framework: w.Framework, ID: w.ID, State: state, Detail: fmt.Sprintf(format, args...)}
}

// Queue has the requested gangs, and decides which of them has the turn to gather. It knows nothing of agents.
type Queue[C comparable] struct {
	// free frees the holds of the turn, and returns their dominant share of the cluster.
	free func(turnEnds bool) float64

	lists map[ids.FrameworkID][]*Waiter[C] // in the order of preference; no list is empty
	order []*Waiter[C]                     // as of the last Sort, the most entitled first
	turn  *turn[C]                         // nil if no gang gathers
	// cooldowns has the time before which an account gets no turn. Sort removes an entry once it is overdueAfter in the past.
	cooldowns map[string]time.Time
}

// NewQueue returns an empty queue. See Queue.free for the function.
func NewQueue[C comparable](free func(turnEnds bool) float64) *Queue[C] {
	return &Queue[C]{free: free, lists: map[ids.FrameworkID][]*Waiter[C]{}, cooldowns: map[string]time.Time{}}
}

// IsEmpty reports whether no framework lists a gang.
func (q *Queue[C]) IsEmpty() bool { return len(q.lists) == 0 }

// Order returns the gangs of the last Sort, the most entitled first. Some may be done by now.
func (q *Queue[C]) Order() []*Waiter[C] { return q.order }

// CheckSize returns errs.Invalid if an account would have too many gangs with this list for one of its frameworks.
func (q *Queue[C]) CheckSize(id ids.FrameworkID, account string, list []Request) error {
	size := 0
	for _, r := range list {
		size += r.size()
	}
	for other, waiters := range q.lists { // The order does not affect the sum.
		if other != id && waiters[0].account == account {
			for _, w := range waiters {
				size += w.size()
			}
		}
	}
	if len(list) > 0 && size > MaxPerAccount {
		return fmt.Errorf("an account may request %d gangs, and 100 agent IDs count as one; request fewer: %w", MaxPerAccount, errs.Invalid)
	}
	return nil
}

// Replace replaces the gangs of a framework. An unchanged gang keeps its place, and no gang is offered twice.
func (q *Queue[C]) Replace(now time.Time, id ids.FrameworkID, account string, list []Request) {
	old := map[string]*Waiter[C]{}
	for _, w := range q.lists[id] {
		old[w.ID] = w
	}
	delete(q.lists, id)
	for _, r := range list {
		w := old[r.ID]
		if w != nil && (w.Done || w.equal(r)) {
			delete(old, r.ID)
			w.Agents = r.Agents // CheckSize has counted these, and a done gang may have had far more
		} else {
			w = &Waiter[C]{Request: r, Framework: id, account: account, since: now, patience: Patience}
		}
		q.lists[id] = append(q.lists[id], w)
	}
	for _, w := range old { // At most one has the turn, so the order does not matter.
		w.Done = true
		q.EndTurn(now, w)
	}
	if q.IsEmpty() {
		q.order = nil
	}
}

// Changed returns the statuses that have changed since its last call.
func (q *Queue[C]) Changed() (changed []Status) {
	for _, w := range q.order {
		if !w.Done && w.status != w.reported {
			changed, w.reported = append(changed, w.status), w.status
		}
	}
	return changed
}

// Statuses returns why the gangs of a framework wait in a role.
func (q *Queue[C]) Statuses(id ids.FrameworkID, role string) (all []Status) {
	for _, w := range q.lists[id] {
		if !w.Done && w.Role == role && w.status.State != 0 {
			all = append(all, w.status)
		}
	}
	return all
}
