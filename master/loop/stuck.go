package loop

import (
	"context"
	"fmt"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/cadence"
	"mezzo/internal/liveness"
)

// errStuck is the result of a loop that has resumed after Abandon.
var errStuck = fmt.Errorf("the master's loop was stuck: %w", errs.Unavailable)

// lifetime lets other goroutines see whether a loop is stuck, has been abandoned or has exited.
type lifetime struct {
	done          chan struct{}      // closed when run has returned or the loop is abandoned; requests then fail
	markDone      func()             // closes done; idempotent
	abandoned     context.Context    // ends with the call of Abandon
	markAbandoned context.CancelFunc // ends abandoned
	exited        chan struct{}      // closed when run has returned
	pulse         liveness.Pulse     // when the current step began
}

func newLifetime() lifetime {
	done := make(chan struct{})
	abandoned, markAbandoned := context.WithCancel(context.Background())
	return lifetime{
		done: done, markDone: sync.OnceFunc(func() { close(done) }), abandoned: abandoned, markAbandoned: markAbandoned,
		exited: make(chan struct{}),
	}
}

// stuckChecks is the number of consecutive checks without progress after which a loop is stuck. AwaitStuck counts
// checks instead of time, so a pause of the whole process counts only once.
const stuckChecks = 10

// AwaitStuck blocks until the loop has made no progress for the given time. A loop makes progress if it applies events or
// waits for work, however many requests are queued.
//
// Errors: ctx.Err().
func (l *Loop) AwaitStuck(ctx context.Context, limit time.Duration) error {
	for missed := 0; missed < stuckChecks; {
		steps := l.steps.Load()
		check, cancel := context.WithTimeout(ctx, limit/stuckChecks)
		answered := l.Ping(check) == nil
		if answered {
			_ = cadence.Wait(ctx, limit/stuckChecks) // the switch handles the end of ctx
		} else {
			<-check.Done()
		}
		cancel()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case answered || l.steps.Load() != steps:
			missed = 0
		default:
			missed++
		}
	}
	return nil
}

// CheckPulse returns an error if the loop's current step has taken longer than limit. It does not wait.
//
// Errors: errs.Unavailable.
func (l *Loop) CheckPulse(limit time.Duration) error { return l.pulse.Check(limit) }

// Abandon does what a stuck loop can't do itself: it fails all requests and ends the streams, so that frameworks and
// agents look for the next leader. Status then describes a follower. If the loop resumes, Run returns errs.Unavailable.
func (l *Loop) Abandon() {
	l.markAbandoned()
	l.markDone()
}

// AfterAbandon calls f in a goroutine of its own if the loop is abandoned before stop is called. The callers of Attach use it
// to end their streams.
func (l *Loop) AfterAbandon(f func()) (stop func() bool) { return context.AfterFunc(l.abandoned, f) }
