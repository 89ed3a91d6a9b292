package cmdutil

import (
	"context"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/client"
	"mezzo/internal/pause"
)

// maxQuietWait is how long a Waiter waits without a change. Messages such as "waiting for …" depend on the time alone.
const maxQuietWait = SlowEnd

// Waiter tells a command when to read the state again, while the command waits for something in a team. The leader reports each change
// of the team. As long as the leader does not, as during a failover, the Waiter lets the command poll. It is not safe for concurrent use.
type Waiter struct {
	client *client.Client // nil if the leader can't report the changes
	team   string
	began  time.Time

	changed chan struct{}      // has a value if the team has changed since the last wait
	ended   chan error         // gets the error of the watch; nil while no watch runs
	cancel  context.CancelFunc // ends the watch
}

// NewWaiter returns a Waiter for a team, which is empty for the caller's default team. It sends no request until the first wait. The
// caller must call Close.
func (o *Operator) NewWaiter(team string) *Waiter {
	return &Waiter{client: o.Client.Quiet(), team: team, began: time.Now(), changed: make(chan struct{}, 1)}
}

// NewPoller returns a Waiter for something that belongs to no team's scheduler, such as the task of another framework.
func NewPoller() *Waiter { return &Waiter{began: time.Now()} }

// Wait returns when the state may have changed since the previous wait.
//
// Errors: the cause of ctx.
func (w *Waiter) Wait(ctx context.Context) error { return w.WaitAtMost(ctx, maxQuietWait) }

// WaitAtMost is like Wait, and also returns soon after limit has passed.
func (w *Waiter) WaitAtMost(ctx context.Context, limit time.Duration) error {
	over := time.After(min(limit, maxQuietWait))
	if w.client != nil && w.ended == nil {
		w.watch(ctx)
	}
	rest := min(services.WatchRest(time.Since(w.began)), max(limit, services.WatchRest(0)))
	if err := pause.For(ctx, rest); err != nil || w.client == nil {
		return err
	}
	select {
	case <-w.changed:
	case <-over:
	case err := <-w.ended:
		w.Close()
		if w.ended = nil; client.StatusOf(err) != 0 && !client.IsTransient(err) {
			w.client = nil
		}
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// watch opens a watch in the background. Its first line counts as a change, so no change between a read and the watch is missed.
func (w *Waiter) watch(ctx context.Context) {
	ctx, w.cancel = context.WithCancel(ctx)
	api, ended := w.client.Services(), make(chan error, 1)
	w.ended = ended
	go func() {
		ended <- api.WatchTeam(ctx, w.team, func() {
			select {
			case w.changed <- struct{}{}:
			default:
			}
		})
	}()
}

// Close ends the watch.
func (w *Waiter) Close() {
	if w.cancel != nil {
		w.cancel()
	}
}
