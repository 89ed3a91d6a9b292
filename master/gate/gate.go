// Package gate holds back what the master's core decided until it can't be undone.
//
// A leader may show nothing that the next leader would not know. The core therefore says, by
// a Store effect, which changes of the registry the effects behind it depend on. The gate
// starts to save the changes at once, and keeps everything behind them, in order, until they
// are durable:
//
//	core:  A  Store x  B  C  Store y  D
//	seen:  A │ x is saved: B  C │ y is saved: D
//
// The gate also holds back everything while this master can't be certain that it still
// leads, because the term's lease has not been renewed in time.
//
// So no call needs care of its own, and the core never waits: while x is saved it goes on
// to y, and changes that wait together are saved together.
package gate

import (
	"context"
	"fmt"
	"sync"
	"time"

	"mezzo/internal/errs"
	"mezzo/master/registry"
)

// Term is what a gate needs of the term in which the master leads: see master.Term.
type Term interface {
	Until() time.Time
	Commit(ctx context.Context, changes []registry.Change, done func(error))
}

// Gate holds back items of type T: effects, for example. One goroutine calls Pass, Store,
// Holds and Free; another one is in Run.
type Gate[T any] struct {
	term    Term
	timeout time.Duration
	pending []entry[T] // the items and stores that wait, oldest first
	stores  int        // number of stores in pending
	durable int        // how many of these stores are durable; they are the oldest ones
	since   time.Time  // when the oldest store that is not durable began to wait for its turn
	commits commits
}

// entry is an item, or a store, which is a barrier for the items behind it.
type entry[T any] struct {
	item  T
	store bool
}

// RetryAfter is when to call Free again while the gate holds something: nothing signals that
// the lease has been renewed.
const RetryAfter = 10 * time.Millisecond

// New returns a gate for one term. A store that takes longer than timeout ends the term; 0
// means that there is no limit. committed, if not nil, is called with the time that each
// commit took.
func New[T any](t Term, timeout time.Duration, committed func(time.Duration)) *Gate[T] {
	return &Gate[T]{term: t, timeout: timeout, commits: commits{
		committed: committed, wake: make(chan struct{}, 1), signal: make(chan struct{}, 1),
	}}
}

// Pass reports whether item may be seen now. If not, the gate keeps it until Free returns it.
func (g *Gate[T]) Pass(item T) bool {
	if len(g.pending) == 0 && g.leads() {
		return true
	}
	g.pending = append(g.pending, entry[T]{item: item})
	return false
}

// Store begins to save changes. Items that follow are kept until the changes are durable.
func (g *Gate[T]) Store(changes []registry.Change) {
	if g.stores == 0 {
		g.since = time.Now()
	}
	g.pending = append(g.pending, entry[T]{store: true})
	g.stores++
	g.commits.add(changes)
}

// leads reports whether this master is certain to lead at this moment.
func (g *Gate[T]) leads() bool { return time.Now().Before(g.term.Until()) }

// Holds reports whether the gate keeps anything.
func (g *Gate[T]) Holds() bool { return len(g.pending) > 0 }

// Free removes and returns, in order, the items that may be seen now.
//
// Errors: changes could not be saved, or not within the timeout: the term is over.
func (g *Gate[T]) Free() (items []T, err error) {
	durable, err := g.commits.take()
	if err != nil {
		return nil, fmt.Errorf("store registry: %w", err)
	}
	if g.durable += durable; durable > 0 {
		g.since = time.Now()
	}
	if g.stores > g.durable && g.timeout > 0 && time.Since(g.since) > g.timeout {
		return nil, fmt.Errorf("store registry: not durable within %v (--registry_store_timeout): %w", g.timeout, errs.Unavailable)
	}
	for len(g.pending) > 0 && g.leads() {
		e := g.pending[0]
		switch {
		case !e.store:
			items = append(items, e.item)
		case g.durable == 0:
			return items, nil
		default:
			g.durable, g.stores = g.durable-1, g.stores-1
		}
		g.pending = g.pending[1:]
	}
	return items, nil
}

// Signal returns a channel that has a value when Free has something new to return.
func (g *Gate[T]) Signal() <-chan struct{} { return g.commits.signal }

// Queued returns the number of stores that are not durable. It may be called from anywhere.
func (g *Gate[T]) Queued() int {
	g.commits.mu.Lock()
	defer g.commits.mu.Unlock()
	return g.commits.queued
}

// Run saves changes until ctx ends.
func (g *Gate[T]) Run(ctx context.Context) { g.commits.run(ctx, g.term) }

// commits are the changes on their way to the registry. The gate's two goroutines share it.
type commits struct {
	committed func(time.Duration)
	wake      chan struct{} // holds a token while something waits
	signal    chan struct{} // holds a token while take has something new

	mu      sync.Mutex
	waiting []registry.Change // the changes of the stores whose commit has not begun
	stores  int               // number of these stores
	queued  int               // number of all stores that are not durable
	durable int               // stores that became durable since the last take
	failure error             // the error of the first commit that failed
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (c *commits) add(changes []registry.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, changes...)
	c.stores++
	c.queued++
	signal(c.wake)
}

func (c *commits) take() (durable int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	durable, c.durable = c.durable, 0
	return durable, c.failure
}

func (c *commits) run(ctx context.Context, t Term) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		}
		c.mu.Lock()
		changes, stores := c.waiting, c.stores
		c.waiting, c.stores = nil, 0
		c.mu.Unlock()
		if stores > 0 {
			start := time.Now()
			t.Commit(ctx, newest(changes), func(err error) { c.done(stores, time.Since(start), err) })
		}
	}
}

func (c *commits) done(stores int, took time.Duration, err error) {
	if c.committed != nil {
		c.committed(took)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && c.failure == nil {
		c.failure = err
	}
	c.durable += stores
	c.queued -= stores
	signal(c.signal)
}

// newest returns the last change of each variable, in order.
func newest(all []registry.Change) []registry.Change {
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
