// Package traffic decides what an agent reports about its endpoints in the cluster network, and when it may signal
// a task that gets traffic. It is pure.
//
// A task leaves routing before it is signalled, whatever the cause of the kill:
//
//	the core decides to kill      the task is no longer ready; the agent holds the signal, and reports
//	the master confirms           no agent sends it new connections any more; at most Patience after the report
//	Drain later                   the requests that were under way have arrived; the agent sends the signal
//
// Later signals of the same kill are delayed by the same time, so the task keeps its whole grace period.
//
//mezzo:pure package
package traffic

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/routes"
	"mezzo/network/view"
)

const (
	// Patience is how long the agent waits for the confirmation of a report. The master itself waits a shorter time
	// for silent agents.
	Patience = 5 * time.Second
	// Drain is the time between the last new connection to a task and its first signal.
	Drain = time.Second
	// cooldown is the shortest time for which a task stays withdrawn. Each report costs the masters a write.
	cooldown = time.Second
)

// Endpoint is the state of a task or an executor that has an address.
type Endpoint struct {
	Owner     view.Owner
	Container ids.ContainerID // the container that it runs in
	view.Local
	Backend bool // it has a service or a published port
	// Routes has its host names. A change causes a report, whose confirmation shows that all agents have the new names.
	Routes sites.RouteList
}

// entry is an Endpoint as it was last reported.
type entry struct {
	Endpoint
	seen     uint64 // the last call of Sync that listed it
	reported uint64 // the number of the report that has its state
	// withdrawal is the number of the report that made it unready, until that is confirmed; otherwise 0.
	withdrawal uint64
	// servesUntil is when it has had its last connection, if it is not ready.
	servesUntil time.Time
	// cooldownEnd is when it may be ready again, and coolingDown is true if it waits only for that.
	cooldownEnd time.Time
	coolingDown bool
}

// Tracker has the agent's endpoints, and the signals of type T that wait for them. The zero value is ready to use.
type Tracker[T any] struct {
	entries map[view.Owner]*entry
	syncs   uint64 // the number of calls of Sync

	// number is that of the last report, and confirmed the highest that a master has confirmed.
	number, confirmed uint64

	held   []held[T]                // oldest first
	delays map[Target]time.Duration // how long the first signal of each target was held
}

// Sync takes the current endpoints. It returns the report to send, or nil if there is nothing to say. Its locals are the
// endpoints that changed.
func (t *Tracker[T]) Sync(now time.Time, endpoints []Endpoint) *routes.Report {
	if t.entries == nil {
		t.entries = map[view.Owner]*entry{}
	}
	t.syncs++
	var changed []*routes.Local
	for _, current := range endpoints {
		e := t.entries[current.Owner]
		if e == nil {
			e = &entry{}
			t.entries[current.Owner] = e
		}
		if e.Ready && !current.Ready {
			e.cooldownEnd = now.Add(cooldown)
		}
		e.coolingDown = current.Ready && now.Before(e.cooldownEnd)
		if e.coolingDown {
			current.Ready, current.Fallback = false, e.Fallback
		}
		if e.Local != current.Local || e.Routes != current.Routes {
			changed = append(changed, local(current))
			e.reported = t.number + 1
		}
		current.Backend = current.Backend || e.Backend
		if e.Serves() && !current.Serves() && current.Backend {
			e.withdrawal = t.number + 1
			e.servesUntil = now.Add(Patience + Drain)
		}
		e.Endpoint = current
		e.seen = t.syncs
	}
	if len(t.entries) > len(endpoints) {
		changed = append(changed, t.removeMissing()...)
	}
	if len(changed) == 0 {
		return nil
	}
	t.number++
	return &routes.Report{Number: t.number, Locals: changed}
}

func (t *Tracker[T]) removeMissing() (removed []*routes.Local) {
	for _, e := range t.sorted() {
		if e.seen != t.syncs {
			delete(t.entries, e.Owner)
			removed = append(removed, &routes.Local{Owner: e.Owner.Proto()})
		}
	}
	maps.DeleteFunc(t.delays, func(target Target, _ time.Duration) bool { return !t.covers(target) })
	return removed
}

func local(e Endpoint) *routes.Local {
	return &routes.Local{Owner: e.Owner.Proto(), Address: routes.Number(e.Address), Ready: e.Ready, Fallback: e.Fallback}
}

func (t *Tracker[T]) sorted() []*entry {
	return slices.SortedFunc(maps.Values(t.entries), func(a, b *entry) int {
		x, y := a.Owner, b.Owner
		return cmp.Or(cmp.Compare(a.Container, b.Container), cmp.Compare(x.Framework, y.Framework), cmp.Compare(x.ID, y.ID))
	})
}

// All returns all endpoints.
func (t *Tracker[T]) All() (all []*routes.Local) {
	for _, e := range t.sorted() {
		all = append(all, local(e.Endpoint))
	}
	return all
}

// Len returns the number of endpoints.
func (t *Tracker[T]) Len() int { return len(t.entries) }

// Number returns the number of the last report.
func (t *Tracker[T]) Number() uint64 { return t.number }

// IsConfirmed reports whether a master has confirmed the report with this number.
func (t *Tracker[T]) IsConfirmed(number uint64) bool { return number <= t.confirmed }

// IsRouted reports whether an endpoint in a container is ready, and all agents are confirmed to know that.
func (t *Tracker[T]) IsRouted(container ids.ContainerID) bool {
	for _, e := range t.entries {
		if e.Container == container && e.Ready && t.IsConfirmed(e.reported) {
			return true
		}
	}
	return false
}

// OwnerIn returns the owner of an endpoint in a container, or the zero value.
func (t *Tracker[T]) OwnerIn(container ids.ContainerID) view.Owner {
	for _, e := range t.entries {
		if e.Container == container {
			return e.Owner
		}
	}
	return view.Owner{}
}

// Confirm records that all agents have the reports up to this number.
func (t *Tracker[T]) Confirm(now time.Time, number uint64) {
	t.confirmed = max(t.confirmed, min(number, t.number))
	for _, e := range t.entries {
		if e.withdrawal == 0 || e.withdrawal > t.confirmed {
			continue
		}
		e.withdrawal = 0
		if drained := now.Add(Drain); drained.Before(e.servesUntil) {
			e.servesUntil = drained
		}
	}
}

// NextWake returns when Sync or Release has work to do, or false if they have none.
func (t *Tracker[T]) NextWake() (at time.Time, ok bool) {
	for _, e := range t.entries {
		if e.coolingDown && (!ok || e.cooldownEnd.Before(at)) {
			at, ok = e.cooldownEnd, true
		}
	}
	for _, h := range t.held {
		if due := t.due(h); !ok || due.Before(at) {
			at, ok = due, true
		}
	}
	return at, ok
}
