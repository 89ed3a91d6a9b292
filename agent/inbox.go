package agent

import (
	"context"
	"fmt"
	"sync"

	"mezzo/agent/httpapi"
	"mezzo/api/errs"
)

// inboxSize is the capacity of the loop's job queue. When the queue is full, post blocks.
const inboxSize = 256

// errStopped is returned for a job that is submitted to, or abandoned by, a loop that has stopped.
var errStopped = fmt.Errorf("the agent has stopped: %w", errs.Unavailable)

// inbox is the job queue of the loop, whose goroutine owns the agent's state. Other goroutines
// access that state by posting a function (a job) for the loop to run. In the other direction, the
// loop hands slow work to worker goroutines, which post the result back:
//
//	i.workers.Go(func() {
//		err := doSlowWork(i.ctx)
//		i.postResult(func() { /* runs on the loop, and may use err and the state */ })
//	})
//
// The loop and its parts embed the same inbox. A job must not call post, postResult or ask, because
// the loop could end up waiting for itself.
type inbox struct {
	jobs  chan func()
	turns *turns        // the jobs of the API's callers
	pings chan struct{} // unbuffered; the loop receives from it even while it takes no jobs
	done  chan struct{} // closed once the loop takes no more jobs

	ctx     context.Context // the workers' context
	stop    context.CancelFunc
	workers sync.WaitGroup
}

func newInbox() *inbox {
	i := &inbox{jobs: make(chan func(), inboxSize), turns: newTurns(), pings: make(chan struct{}), done: make(chan struct{})}
	i.ctx, i.stop = context.WithCancel(context.Background())
	return i
}

// close cancels the workers' context and waits for them to return.
func (i *inbox) close() {
	close(i.done)
	i.stop()
	i.workers.Wait()
}

// post queues job for the loop. It blocks while the queue is full, but does not wait for job to run. The job of an
// API request waits for its account's turn instead, and is skipped if ctx has ended by then.
//
// Errors: errStopped; errs.Exhausted; ctx.Err().
func (i *inbox) post(ctx context.Context, job func()) error {
	if account, ok := httpapi.AccountOf(ctx); ok {
		return i.turns.addWhile(ctx, account, job)
	}
	select {
	case i.jobs <- job:
		return nil
	case <-i.done:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ping waits until the loop is between two events.
//
// Errors: errStopped; ctx.Err().
func (i *inbox) ping(ctx context.Context) error {
	select {
	case i.pings <- struct{}{}:
		return nil
	case <-i.done:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// postResult queues a job that delivers a worker's result. The job is discarded if the loop has
// stopped.
func (i *inbox) postResult(job func()) { _ = i.post(context.WithoutCancel(i.ctx), job) }

// tryPost queues job without blocking, and drops it if the queue is full.
func (i *inbox) tryPost(job func()) {
	select {
	case i.jobs <- job:
	default:
	}
}

// drain runs the jobs that are already queued (at most inboxSize) and does not wait for more. The
// loop calls it so that the changes of many jobs are saved to disk together.
func (i *inbox) drain() {
	for range inboxSize {
		select {
		case job := <-i.jobs:
			job()
		default:
			return
		}
	}
}

// ask runs f on the loop's goroutine and returns its result.
//
// Errors: errStopped; ctx.Err(), in which case f may still run later.
func ask[T any](ctx context.Context, i *inbox, f func() T) (T, error) {
	answer := make(chan T, 1)
	var zero T
	if err := i.post(ctx, func() { answer <- f() }); err != nil {
		return zero, err
	}
	select {
	case v := <-answer:
		return v, nil
	case <-i.done:
		return zero, errStopped
	case <-ctx.Done():
		return zero, ctx.Err()
	}
}
