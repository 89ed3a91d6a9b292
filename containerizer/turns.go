package containerizer

import (
	"context"
	"fmt"
	"sync"

	"mezzo/api/ids"
	"mezzo/internal/errs"
)

// turns is a set of reference-counted, per-container locks. It makes the calls that modify a
// container take turns. A call gets the container's entry with enter, locks it with acquire, and
// finally drops it with leave.
//
// The entry also lets concurrent calls communicate. Destroy uses it to cancel a Launch in progress,
// and to hand the Termination to pending Wait calls, because containerd forgets the exit status when
// the container is removed.
type turns struct {
	mu   sync.Mutex
	byID map[ids.ContainerID]*turn // containers that some call works on or waits for
}

// turn is the state that all calls for one container share. turns.mu guards all fields but token.
type turn struct {
	token        chan struct{}           // the lock: capacity 1, full while held
	refs         int                     // calls that have entered; the last one to leave removes the turn
	cancelLaunch context.CancelCauseFunc // cancels the launch in progress; nil if there is none
	waiters      int                     // number of Wait calls in progress
	end          *Termination            // set if the container was destroyed while Wait calls were pending
}

// enter returns the container's entry, creating it if necessary. It does not lock the container. The
// caller must call leave when it is done.
func (ts *turns) enter(id ids.ContainerID) *turn {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := ts.byID[id]
	if t == nil {
		t = &turn{token: make(chan struct{}, 1)}
		if ts.byID == nil {
			ts.byID = make(map[ids.ContainerID]*turn)
		}
		ts.byID[id] = t
	}
	t.refs++
	return t
}

// leave is the counterpart of enter.
func (ts *turns) leave(id ids.ContainerID, t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.refs--; t.refs == 0 {
		delete(ts.byID, id)
	}
}

// acquire locks the container, or fails if ctx is done first. The caller must call release to unlock
// it.
func (t *turn) acquire(ctx context.Context) (release func(), err error) {
	select {
	case t.token <- struct{}{}:
		return func() { <-t.token }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// beginLaunch records that a launch is in progress and that cancel aborts it.
//
// Errors: errs.Conflict if another launch is in progress.
func (ts *turns) beginLaunch(t *turn, cancel context.CancelCauseFunc) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.cancelLaunch != nil {
		return fmt.Errorf("it is being launched already: %w", errs.Conflict)
	}
	t.cancelLaunch = cancel
	return nil
}

// endLaunch records that the launch is over.
func (ts *turns) endLaunch(t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.cancelLaunch = nil
}

// abortLaunch cancels the launch in progress, if any, with the given cause.
func (ts *turns) abortLaunch(t *turn, cause error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.cancelLaunch != nil {
		t.cancelLaunch(cause)
	}
}

// addWaiters adds delta to the number of Wait calls in progress.
func (ts *turns) addWaiters(t *turn, delta int) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.waiters += delta
}

// hasWaiters reports whether a Wait call is in progress.
func (ts *turns) hasWaiters(t *turn) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return t.waiters > 0
}

// setTermination stores the result for pending Wait calls. A new launch resets it to nil.
func (ts *turns) setTermination(t *turn, end *Termination) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.end = end
}

// termination returns the value that setTermination stored.
func (ts *turns) termination(t *turn) *Termination {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return t.end
}
