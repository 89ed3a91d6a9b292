package store

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/api/errs"
)

// awaitTimeout is how long a login waits for a machine that has just started to learn the logins and rules.
const awaitTimeout = 10 * time.Second

// feed publishes the current View of a machine to its guard, and ends the requests whose login has
// ended. Store and Mirror embed it, for all methods of guard.Cluster except Password and Generated.
type feed struct {
	current  atomic.Pointer[directory.View] // never nil
	ready    chan struct{}                  // closed once logins may rely on current
	setReady func()                         // closes ready; idempotent

	mu       sync.Mutex // guards requests; held while current is replaced
	requests map[*request]struct{}
}

// request is a request of a logged-in caller that is being served.
type request struct {
	caller access.Caller
	cancel context.CancelCauseFunc
}

func newFeed() *feed {
	f := &feed{ready: make(chan struct{}), requests: map[*request]struct{}{}}
	f.setReady = sync.OnceFunc(func() { close(f.ready) })
	f.current.Store(&directory.View{})
	return f
}

// View implements guard.Cluster.
func (f *feed) View() *directory.View { return f.current.Load() }

// Await implements guard.Cluster.
func (f *feed) Await(ctx context.Context) error {
	if !await(ctx, f.ready) {
		return fmt.Errorf("this machine has not yet got the accounts and rules from the leading master; try again: %w", errs.Unavailable)
	}
	return nil
}

// await reports whether c is closed within awaitTimeout.
func await(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true // the usual case needs no timer
	default:
	}
	select {
	case <-c:
		return true
	case <-time.After(awaitTimeout):
	case <-ctx.Done():
	}
	return false
}

// Track implements guard.Cluster.
func (f *feed) Track(ctx context.Context, c access.Caller) (tracked context.Context, done func()) {
	tracked, cancel := context.WithCancelCause(ctx)
	r := &request{c, cancel}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.View().Check(c); err != nil { // the login has ended since the guard checked it
		cancel(err)
	}
	f.requests[r] = struct{}{}
	return tracked, func() {
		cancel(nil)
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.requests, r)
	}
}

// publish makes v the current View.
func (f *feed) publish(v *directory.View) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current.Store(v)
	for r := range f.requests {
		if err := v.Check(r.caller); err != nil {
			r.cancel(err)
		}
	}
}
