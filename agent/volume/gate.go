package volume

import (
	"context"
	"slices"
	"sync"
)

// gate keeps launches, imports and removals apart from the operations that need a volume for themselves. Any number of
// launches, imports and removals may enter at once. A key is a Named.Dir, or comes from NestedKey. The zero value is open.
type gate struct {
	mu      sync.Mutex
	entered map[string]int
	closed  map[string]func() // the values are the yield functions that Close was given
	changed chan struct{}     // closed at the next change; nil while nothing waits
}

// NestedKey returns the key for the launches of a principal's nested containers, which may reach the files of their parents.
func NestedKey(principal string) string { return "nested:" + principal }

// Enter waits until none of the keys is closed, and keeps them open until the caller calls leave.
func (g *gate) Enter(ctx context.Context, keys ...string) (leave func(), err error) {
	count := func(n int) {
		for _, key := range keys {
			g.entered[key] += n
			if g.entered[key] == 0 {
				delete(g.entered, key)
			}
		}
	}
	return g.await(ctx, func() bool {
		open := true
		for _, key := range keys {
			if yield := g.closed[key]; yield != nil {
				open = false
				yield()
			}
		}
		if open {
			count(1)
		}
		return open
	}, func() { count(-1) })
}

// Close waits until all keys are free, and closes them until the caller calls open. Enter still succeeds while Close waits, so
// a slow launch delays no other launch. The gate calls yield when a caller of Enter has to wait; yield must not block, and may be nil.
func (g *gate) Close(ctx context.Context, yield func(), keys ...string) (open func(), err error) {
	if yield == nil {
		yield = func() {}
	}
	return g.await(ctx, func() bool {
		if slices.ContainsFunc(keys, func(key string) bool { return g.entered[key] > 0 || g.closed[key] != nil }) {
			return false
		}
		for _, key := range keys {
			g.closed[key] = yield
		}
		return true
	}, func() {
		for _, key := range keys {
			delete(g.closed, key)
		}
	})
}

// TryClose is like Close, but does not wait.
func (g *gate) TryClose(key string) (open func(), ok bool) {
	ended, end := context.WithCancel(context.Background())
	end()
	open, err := g.Close(ended, nil, key) // await tries once before it looks at the context
	return open, err == nil
}

// await calls try until it succeeds, and returns an idempotent function that calls undo. Both run under g.mu.
func (g *gate) await(ctx context.Context, try func() bool, undo func()) (func(), error) {
	for {
		g.mu.Lock()
		if g.entered == nil {
			g.entered, g.closed = map[string]int{}, map[string]func(){}
		}
		if try() {
			g.mu.Unlock()
			return sync.OnceFunc(func() {
				g.mu.Lock()
				defer g.mu.Unlock()
				undo()
				if g.changed != nil {
					close(g.changed)
					g.changed = nil
				}
			}), nil
		}
		if g.changed == nil {
			g.changed = make(chan struct{})
		}
		changed := g.changed
		g.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
