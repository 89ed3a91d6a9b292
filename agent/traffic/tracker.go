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
	"net/netip"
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
	seen     uint64 // the last of Tracker.syncs that listed it
	reported uint64 // the number of the report that has its state
	// withdrawal is the number of the report that made it unready, until that is confirmed; otherwise 0.
	withdrawal uint64
	// servesUntil is when it has had its last connection, if it is not ready.
	servesUntil time.Time
	// cooldownEnd is when it may be ready again.
	cooldownEnd time.Time
}

// Tracker has the agent's endpoints, and the signals of type T that wait for them. The zero value is ready to use.
type Tracker[T any] struct {
	entries map[view.Owner]*entry
	syncs   uint64 // the number of calls of Sync and SyncChanged

	// These list some of the entries, so that no event needs to visit all.
	byContainer          index[ids.ContainerID]
	byAddress            index[netip.Addr]
	withdrawing, cooling map[*entry]bool // those with a withdrawal, and those that wait only for their cooldownEnd

	// number is that of the last report, and confirmed the highest that a master has confirmed.
	number, confirmed uint64

	held   []held[T]                // oldest first
	delays map[Target]time.Duration // how long the first signal of each target was held
}

// index lists entries by one of their fields. No list is empty.
type index[K comparable] map[K][]*entry

func (x index[K]) remove(key K, e *entry) {
	x[key] = slices.DeleteFunc(x[key], func(other *entry) bool { return other == e })
	if len(x[key]) == 0 {
		delete(x, key)
	}
}

// move lists e under another key.
func (x index[K]) move(from, to K, e *entry) {
	x.remove(from, e)
	x[to] = append(x[to], e)
}

// in returns the entries of one container.
func (t *Tracker[T]) in(container ids.ContainerID) []*entry { return t.byContainer[container] }

// Sync takes all current endpoints. It returns the report to send, or nil if there is nothing to say. Its locals are the
// endpoints that changed.
func (t *Tracker[T]) Sync(now time.Time, endpoints []Endpoint) *routes.Report {
	return t.replace(now, t.sorted(), endpoints)
}

// SyncChanged is like Sync, but asks endpointsIn only about the containers that may have changed. To these it adds those whose
// cooldown has ended, and those whose address another container has now: the master must learn of both in one report.
func (t *Tracker[T]) SyncChanged(now time.Time, changed []ids.ContainerID, endpointsIn func(ids.ContainerID) []Endpoint) *routes.Report {
	for e := range t.cooling {
		if !now.Before(e.cooldownEnd) {
			changed = append(changed, e.Container)
		}
	}
	slices.Sort(changed)
	var old []*entry
	var endpoints []Endpoint
	visited := map[ids.ContainerID]bool{}
	for ; len(changed) > 0; changed = changed[1:] {
		if visited[changed[0]] {
			continue
		}
		visited[changed[0]] = true
		old = append(old, t.in(changed[0])...)
		for _, current := range endpointsIn(changed[0]) {
			endpoints = append(endpoints, current)
			if e := t.entries[current.Owner]; e != nil && e.Address == current.Address {
				continue
			}
			for _, other := range t.byAddress[current.Address] {
				changed = append(changed, other.Container)
			}
		}
	}
	return t.replace(now, old, endpoints)
}

// replace notes the state of some endpoints, and removes those of the old entries that are not among them.
func (t *Tracker[T]) replace(now time.Time, old []*entry, endpoints []Endpoint) *routes.Report {
	if t.entries == nil {
		t.entries = map[view.Owner]*entry{}
		t.byContainer, t.byAddress = index[ids.ContainerID]{}, index[netip.Addr]{}
		t.withdrawing, t.cooling = map[*entry]bool{}, map[*entry]bool{}
	}
	t.syncs++
	var changed []*routes.Local
	for _, current := range endpoints {
		if l := t.set(now, current); l != nil {
			changed = append(changed, l)
		}
	}
	count := len(t.entries)
	for _, e := range old {
		if e.seen != t.syncs {
			t.remove(e)
			changed = append(changed, &routes.Local{Owner: e.Owner.Proto()})
		}
	}
	if len(t.entries) < count {
		maps.DeleteFunc(t.delays, func(target Target, _ time.Duration) bool { return !t.covers(target) })
	}
	if len(changed) == 0 {
		return nil
	}
	t.number++
	return &routes.Report{Number: t.number, Locals: changed}
}

// set notes the state of an endpoint. It returns what the next report must say about it, or nil.
func (t *Tracker[T]) set(now time.Time, current Endpoint) (changed *routes.Local) {
	e, exists := t.entries[current.Owner]
	if !exists {
		e = &entry{}
		t.entries[current.Owner] = e
	}
	if !exists || e.Container != current.Container || e.Address != current.Address {
		t.byContainer.move(e.Container, current.Container, e)
		t.byAddress.move(e.Address, current.Address, e)
	}
	if e.Ready && !current.Ready {
		e.cooldownEnd = now.Add(cooldown)
	}
	delete(t.cooling, e)
	if current.Ready && now.Before(e.cooldownEnd) {
		t.cooling[e] = true
		current.Ready, current.Fallback = false, e.Fallback
	}
	if e.Local != current.Local || e.Routes != current.Routes {
		changed = local(current)
		e.reported = t.number + 1
	}
	current.Backend = current.Backend || e.Backend
	if e.Serves() && !current.Serves() && current.Backend {
		t.withdrawing[e] = true
		e.withdrawal = t.number + 1
		e.servesUntil = now.Add(Patience + Drain)
	}
	e.Endpoint = current
	e.seen = t.syncs
	return changed
}

func (t *Tracker[T]) remove(e *entry) {
	delete(t.entries, e.Owner)
	t.byContainer.remove(e.Container, e)
	t.byAddress.remove(e.Address, e)
	delete(t.withdrawing, e)
	delete(t.cooling, e)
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
	return slices.ContainsFunc(t.in(container), func(e *entry) bool { return e.Ready && t.IsConfirmed(e.reported) })
}

// OwnerIn returns the owner of an endpoint in a container, or the zero value.
func (t *Tracker[T]) OwnerIn(container ids.ContainerID) view.Owner {
	if entries := t.in(container); len(entries) > 0 {
		return entries[0].Owner
	}
	return view.Owner{}
}

// ContainersOf returns the containers of those of the owners that have an endpoint.
func (t *Tracker[T]) ContainersOf(owners []view.Owner) (all []ids.ContainerID) {
	for _, o := range owners {
		if e := t.entries[o]; e != nil {
			all = append(all, e.Container)
		}
	}
	return all
}

// Confirm records that all agents have the reports up to this number.
func (t *Tracker[T]) Confirm(now time.Time, number uint64) {
	t.confirmed = max(t.confirmed, min(number, t.number))
	for e := range t.withdrawing {
		if e.withdrawal > t.confirmed {
			continue
		}
		delete(t.withdrawing, e)
		e.withdrawal = 0
		if drained := now.Add(Drain); drained.Before(e.servesUntil) {
			e.servesUntil = drained
		}
	}
}

// NextWake returns when Sync or Release has work to do, or false if they have none.
func (t *Tracker[T]) NextWake() (at time.Time, ok bool) {
	for e := range t.cooling {
		if !ok || e.cooldownEnd.Before(at) {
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
