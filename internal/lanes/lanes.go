// Package lanes bounds how much work runs at once, separately for each key. Work that hangs then only delays
// other work with the same key.
package lanes

import (
	"context"
	"sync"
)

// Lanes has a semaphore for each key that is in use. It is safe for concurrent use.
type Lanes struct {
	width int

	mu    sync.Mutex
	byKey map[string]*lane
}

type lane struct {
	inside chan struct{} // has one token for each caller that has entered
	users  int           // callers that are inside or wait; at least 1, guarded by Lanes.mu
}

// New returns Lanes that let width callers in for each key.
func New(width int) *Lanes { return &Lanes{width: width, byKey: map[string]*lane{}} }

// Enter waits for a place in the lane of key. Unless ctx ends first, the caller must call leave, at least once.
func (l *Lanes) Enter(ctx context.Context, key string) (leave func(), err error) {
	own := l.count(key, +1)
	select {
	case own.inside <- struct{}{}:
		return sync.OnceFunc(func() { <-own.inside; l.count(key, -1) }), nil
	case <-ctx.Done():
		l.count(key, -1)
		return nil, ctx.Err()
	}
}

// count changes the number of users of a lane, and returns the lane.
func (l *Lanes) count(key string, by int) *lane {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.byKey[key]
	if own == nil {
		own = &lane{inside: make(chan struct{}, l.width)}
		l.byKey[key] = own
	}
	if own.users += by; own.users == 0 {
		delete(l.byKey, key)
	}
	return own
}
