// Package inbox is the job queue of the agent's loop, whose goroutine owns the agent's state. Other goroutines
// access that state by posting a function (a job) for the loop to run. In the other direction, the
// loop hands slow work to worker goroutines, which post the result back:
//
//	i.Go(func() {
//		err := doSlowWork(i.Context())
//		i.PostResult(func() { /* runs on the loop, and may use err and the state */ })
//	})
//
// The loop and its parts share one Inbox. A job must not call Post, PostResult or Ask, because
// the loop could end up waiting for itself.
package inbox

import (
	"context"
	"fmt"
	"sync"

	"mezzo/api/errs"
)

// inboxSize is the capacity of the loop's job queue. When the queue is full, Post blocks.
const inboxSize = 256

// ErrStopped is returned for a job that is submitted to, or abandoned by, a loop that has stopped.
var ErrStopped = fmt.Errorf("the agent has stopped: %w", errs.Unavailable)

// Inbox has the jobs that wait for the loop, and the loop's workers.
type Inbox struct {
	jobs      chan func()
	turns     *turns // the jobs of the API's callers
	accountOf func(context.Context) (account string, ok bool)
	pings     chan struct{} // unbuffered
	done      chan struct{} // closed once the loop takes no more jobs

	ctx     context.Context
	stop    context.CancelFunc
	workers sync.WaitGroup
}

// New returns an empty Inbox. accountOf returns the account of an API request's context, and false for any other context.
func New(accountOf func(context.Context) (account string, ok bool)) *Inbox {
	i := &Inbox{jobs: make(chan func(), inboxSize), turns: newTurns(), accountOf: accountOf}
	i.pings, i.done = make(chan struct{}), make(chan struct{})
	i.ctx, i.stop = context.WithCancel(context.Background())
	return i
}

// Go runs slow work in a worker.
func (i *Inbox) Go(work func()) { i.workers.Go(work) }

// Context returns the context of the workers, which ends with Close.
func (i *Inbox) Context() context.Context { return i.ctx }

// Done is closed once the loop takes no more jobs.
func (i *Inbox) Done() <-chan struct{} { return i.done }

// Jobs delivers the jobs to the loop, except those of API requests.
func (i *Inbox) Jobs() <-chan func() { return i.jobs }

// Turns is ready when jobs of API requests may be waiting. The loop must then call RunTurns.
func (i *Inbox) Turns() <-chan struct{} { return i.turns.ready }

// RunTurns runs jobs of API requests for a short time.
func (i *Inbox) RunTurns() { i.turns.run() }

// WaitingTurns returns how many jobs of API requests are waiting.
func (i *Inbox) WaitingTurns() int {
	i.turns.mu.Lock()
	defer i.turns.mu.Unlock()
	return i.turns.queue.Len()
}

// Pings is the channel of Ping. The loop receives from it even while it takes no jobs.
func (i *Inbox) Pings() chan struct{} { return i.pings }

// Close cancels the workers' context and waits for them to return.
func (i *Inbox) Close() {
	close(i.done)
	i.stop()
	i.workers.Wait()
}

// Post queues job for the loop. It blocks while the queue is full, but does not wait for job to run. The job of an
// API request waits for its account's turn instead, and is skipped if ctx has ended by then.
//
// Errors: ErrStopped; errs.Exhausted; ctx.Err().
func (i *Inbox) Post(ctx context.Context, job func()) error {
	if account, ok := i.accountOf(ctx); ok {
		return i.turns.addWhile(ctx, account, job)
	}
	select {
	case i.jobs <- job:
		return nil
	case <-i.done:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Ping waits until the loop is between two events.
//
// Errors: ErrStopped; ctx.Err().
func (i *Inbox) Ping(ctx context.Context) error {
	select {
	case i.pings <- struct{}{}:
		return nil
	case <-i.done:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// PostResult queues a job that delivers a worker's result. The job is discarded if the loop has
// stopped.
func (i *Inbox) PostResult(job func()) { _ = i.Post(context.WithoutCancel(i.ctx), job) }

// TryPost queues job without blocking, and drops it if the queue is full.
func (i *Inbox) TryPost(job func()) {
	select {
	case i.jobs <- job:
	default:
	}
}

// Drain runs the jobs that are already queued (at most inboxSize) and does not wait for more. The
// loop calls it so that the changes of many jobs are saved to disk together.
func (i *Inbox) Drain() {
	for range inboxSize {
		select {
		case job := <-i.jobs:
			job()
		default:
			return
		}
	}
}

// Ask runs f on the loop's goroutine and returns its result.
//
// Errors: ErrStopped; ctx.Err(), in which case f may still run later.
func Ask[T any](ctx context.Context, i *Inbox, f func() T) (T, error) {
	answer := make(chan T, 1)
	var zero T
	if err := i.Post(ctx, func() { answer <- f() }); err != nil {
		return zero, err
	}
	select {
	case v := <-answer:
		return v, nil
	case <-i.done:
		return zero, ErrStopped
	case <-ctx.Done():
		return zero, ctx.Err()
	}
}
