// Package lanes provides a semaphore per key, called a lane. Work that hangs then only delays other
// work with the same key. For example, the agent limits concurrent launches per principal, and image
// pulls per registry.
package lanes

import (
	"context"
	"sync"
)

// Lanes has a semaphore for each key that is in use. It is safe for concurrent use.
type Lanes struct {
	width int // capacity of each semaphore

	mu    sync.Mutex
	byKey map[string]*lane
}

type lane struct {
	sem  chan struct{} // has one token for each caller that has entered
	refs int           // callers that hold or wait for a token; at least 1, guarded by Lanes.mu
}

// New returns Lanes that admit up to width concurrent callers per key.
func New(width int) *Lanes { return &Lanes{width: width, byKey: map[string]*lane{}} }

// Enter acquires the semaphore for key, or fails if ctx is done first. On success, the caller must
// call leave to release it. leave is idempotent.
func (l *Lanes) Enter(ctx context.Context, key string) (leave func(), err error) {
	ln := l.addRef(key, +1)
	select {
	case ln.sem <- struct{}{}:
		return sync.OnceFunc(func() { <-ln.sem; l.addRef(key, -1) }), nil
	case <-ctx.Done():
		l.addRef(key, -1)
		return nil, ctx.Err()
	}
}

// Len returns how many callers hold or wait for the semaphore for key.
func (l *Lanes) Len(key string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ln := l.byKey[key]; ln != nil {
		return ln.refs
	}
	return 0
}

// addRef adds delta to the reference count of key's lane and returns the lane. It creates the lane
// on first use and deletes it when the count reaches zero.
func (l *Lanes) addRef(key string, delta int) *lane {
	l.mu.Lock()
	defer l.mu.Unlock()
	ln := l.byKey[key]
	if ln == nil {
		ln = &lane{sem: make(chan struct{}, l.width)}
		l.byKey[key] = ln
	}
	ln.refs += delta
	if ln.refs == 0 {
		delete(l.byKey, key)
	}
	return ln
}
