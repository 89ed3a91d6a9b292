// Package gate delays the effects of the master's core, such as replies and messages, until the
// state that they depend on is durable.
//
// A leader must not reveal anything that the next leader would not know. The core therefore emits a
// Store effect with its registry changes ahead of the effects that depend on them. The gate starts
// saving the changes immediately and queues all later effects, in order, until the changes are
// durable:
//
//	emitted:   A  Store x  B  C  Store y  D
//	released:  A │ x is saved: B  C │ y is saved: D
//
// The gate also queues everything while the leader has no valid lease, because another master may
// then be the leader.
//
// As a result, individual calls need not handle durability, and the core never blocks: it goes on to
// y while x is being saved. Changes that are waiting at the same time are batched into one commit.
package gate

import (
	"context"
	"fmt"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/master/registry"
)

// Term is the subset of master.Term that a Gate uses.
type Term interface {
	// Until returns when the lease expires. Before that time, no other master can be the leader.
	Until() time.Time
	// Commit saves changes and calls done once they are durable. Commits finish in order.
	Commit(ctx context.Context, changes []registry.Change, done func(error))
}

// Gate queues items of type T, such as effects, behind registry writes. Pass, Store, HasPending, Delay and Release
// must be called from a single goroutine, while another goroutine executes Run.
type Gate[T any] struct {
	term          Term
	timeout       time.Duration
	pending       []entry[T] // the items and stores that wait, oldest first
	pendingStores int        // number of stores in pending
	durableStores int        // how many of these stores are durable; they are the oldest ones
	progressAt    time.Time  // start of the timeout: when the first store was queued, or one last became durable
	commits       commits
}

// entry is either an item or a store. A store is a barrier that blocks all later items until it is
// durable.
type entry[T any] struct {
	item    T
	isStore bool
	queued  time.Time
}

// RetryAfter is the interval at which to poll Release while HasPending is true. Polling is needed because
// there is no signal when the lease is renewed.
const RetryAfter = 10 * time.Millisecond

// New returns a gate for one term. Release fails if a store exceeds the timeout; 0
// means that there is no limit. onCommit, if not nil, is called with the time that each
// commit took.
func New[T any](t Term, timeout time.Duration, onCommit func(time.Duration)) *Gate[T] {
	return &Gate[T]{term: t, timeout: timeout, commits: commits{
		onCommit: onCommit, wake: make(chan struct{}, 1), signal: make(chan struct{}, 1),
	}}
}

// Pass reports whether the caller may act on item now. If not, the gate queues the item, and a later
// call to Release returns it.
func (g *Gate[T]) Pass(item T) bool {
	if len(g.pending) == 0 && g.leaseValid() {
		return true
	}
	g.pending = append(g.pending, entry[T]{item: item, queued: time.Now()})
	return false
}

// Store starts saving changes, which must not be empty. Later items are queued until the changes are
// durable.
func (g *Gate[T]) Store(changes []registry.Change) {
	if g.pendingStores == 0 {
		g.progressAt = time.Now()
	}
	g.pending = append(g.pending, entry[T]{isStore: true, queued: time.Now()})
	g.pendingStores++
	g.commits.add(changes)
}

// leaseValid reports whether this master is guaranteed to be the leader at this moment.
func (g *Gate[T]) leaseValid() bool { return time.Now().Before(g.term.Until()) }

// HasPending reports whether any items or stores are queued.
func (g *Gate[T]) HasPending() bool { return len(g.pending) > 0 }

// Delay returns how long the oldest item or store has been queued; 0 if there is none.
func (g *Gate[T]) Delay() time.Duration {
	if len(g.pending) == 0 {
		return 0
	}
	return time.Since(g.pending[0].queued)
}

// Release removes and returns, in order, the items that may be released now.
//
// Errors: a commit failed or timed out. The caller must then end the term.
func (g *Gate[T]) Release() (items []T, err error) {
	durable, err := g.commits.take()
	if err != nil {
		return nil, fmt.Errorf("store registry: %w", err)
	}
	g.durableStores += durable
	if durable > 0 {
		g.progressAt = time.Now()
	}
	if g.pendingStores > g.durableStores && g.timeout > 0 && time.Since(g.progressAt) > g.timeout {
		return nil, fmt.Errorf("store registry: not durable within %v (--registry_store_timeout): %w", g.timeout, errs.Unavailable)
	}
	for len(g.pending) > 0 && g.leaseValid() {
		e := g.pending[0]
		switch {
		case !e.isStore:
			items = append(items, e.item)
		case g.durableStores == 0: // this store is still being saved
			return items, nil
		default: // this store is durable
			g.durableStores, g.pendingStores = g.durableStores-1, g.pendingStores-1
		}
		g.pending = g.pending[1:]
	}
	return items, nil
}

// Signal returns a channel that becomes ready when a commit finishes. The caller should then call
// Release.
func (g *Gate[T]) Signal() <-chan struct{} { return g.commits.signal }

// Queued returns the number of stores that are not durable. It may be called from any goroutine.
func (g *Gate[T]) Queued() int {
	g.commits.mu.Lock()
	defer g.commits.mu.Unlock()
	return g.commits.unfinishedStores
}

// Run saves changes until ctx ends.
func (g *Gate[T]) Run(ctx context.Context) { g.commits.run(ctx, g.term) }

// commits passes changes from Store to the Run goroutine, and the results back to Release.
type commits struct {
	onCommit func(time.Duration)
	wake     chan struct{} // notifies run of new changes
	signal   chan struct{} // notifies the gate's owner that a commit has finished

	mu               sync.Mutex
	waitingChanges   []registry.Change // the changes of the stores whose commit has not begun
	waitingStores    int               // number of these stores
	unfinishedStores int               // stores whose commit is waiting or in flight
	finishedStores   int               // stores whose commit succeeded or failed since the last take
	failure          error             // the error of the first commit that failed
}

// signal notifies c without blocking. One pending notification is enough.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (c *commits) add(changes []registry.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waitingChanges = append(c.waitingChanges, changes...)
	c.waitingStores++
	c.unfinishedStores++
	signal(c.wake)
}

// take returns the number of stores that have finished since the last call, and the first commit
// error. The stores are durable only if err is nil.
func (c *commits) take() (durable int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	durable, c.finishedStores = c.finishedStores, 0
	return durable, c.failure
}

// run commits the waiting changes in batches. Several commits can be in flight. Counting finished
// stores is enough to identify them, because Term.Commit completes commits in order.
func (c *commits) run(ctx context.Context, t Term) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		}
		c.mu.Lock()
		changes, stores := c.waitingChanges, c.waitingStores
		c.waitingChanges, c.waitingStores = nil, 0
		c.mu.Unlock()
		if stores > 0 {
			start := time.Now()
			t.Commit(ctx, coalesce(changes), func(err error) { c.done(stores, time.Since(start), err) })
		}
	}
}

func (c *commits) done(stores int, took time.Duration, err error) {
	if c.onCommit != nil {
		c.onCommit(took)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && c.failure == nil {
		c.failure = err
	}
	c.finishedStores += stores
	c.unfinishedStores -= stores
	signal(c.signal)
}

// coalesce keeps only the last change of each variable, preserving order. A log transaction must not
// name a variable twice.
func coalesce(all []registry.Change) []registry.Change {
	last := make(map[string]int, len(all))
	for i, c := range all {
		last[c.Name] = i
	}
	out := make([]registry.Change, 0, len(last))
	for i, c := range all {
		if last[c.Name] == i {
			out = append(out, c)
		}
	}
	return out
}
