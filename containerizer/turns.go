package containerizer

import (
	"context"
	"fmt"
	"sync"

	"mezzo/api/ids"
	"mezzo/internal/errs"
)

// turns makes calls that change the same container run one after the other.
//
// It also connects calls that would otherwise miss each other: Destroy ends a Launch that is under way, and
// leaves the container's end for the callers of Wait, because containerd forgets it with the container.
type turns struct {
	mu   sync.Mutex
	byID map[ids.ContainerID]*turn // containers that some call works on or waits for
}

// turn is the state that all calls for one container share. turns.mu guards all fields but token.
type turn struct {
	token   chan struct{}           // capacity 1; full while a call has the turn
	users   int                     // calls that have entered; the last one to leave removes the turn
	launch  context.CancelCauseFunc // ends the launch under way; nil if there is none
	waiters int                     // number of Wait calls in progress
	end     *Termination            // set if the container was destroyed while calls waited for its end
}

// enter returns the container's turn. The caller must call leave at its end.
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
	t.users++
	return t
}

// leave is the counterpart of enter.
func (ts *turns) leave(id ids.ContainerID, t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.users--; t.users == 0 {
		delete(ts.byID, id)
	}
}

// take waits until no other call changes the container. The caller must call release at the end
// of its own changes.
func (t *turn) take(ctx context.Context) (release func(), err error) {
	select {
	case t.token <- struct{}{}:
		return func() { <-t.token }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// launching records how to end the launch that begins.
//
// Errors: errs.Conflict if another one is under way.
func (ts *turns) launching(t *turn, cancel context.CancelCauseFunc) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.launch != nil {
		return fmt.Errorf("it is being launched already: %w", errs.Conflict)
	}
	t.launch = cancel
	return nil
}

// launched records that the launch is over.
func (ts *turns) launched(t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.launch = nil
}

// overtake ends the launch that is under way, if there is one, with this cause.
func (ts *turns) overtake(t *turn, cause error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.launch != nil {
		t.launch(cause)
	}
}

// await adds to the number of calls that wait for the container's end.
func (ts *turns) await(t *turn, by int) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.waiters += by
}

// awaited reports whether any call waits for the container's end.
func (ts *turns) awaited(t *turn) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return t.waiters > 0
}

// ended stores the container's end for the calls that wait for it. A new launch stores nil.
func (ts *turns) ended(t *turn, end *Termination) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.end = end
}

// theEnd returns what ended stored.
func (ts *turns) theEnd(t *turn) *Termination {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return t.end
}
