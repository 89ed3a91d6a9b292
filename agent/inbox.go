package agent

import (
	"context"
	"fmt"
	"sync"

	"mezzo/internal/errs"
)

// inboxSize is how many jobs may wait for the loop. A goroutine that posts one more waits too.
const inboxSize = 256

// errEnded is the answer of a loop that has ended.
var errEnded = fmt.Errorf("the agent has ended: %w", errs.Unavailable)

// inbox connects the loop's goroutine, which owns the agent's state, with all others. Jobs that
// need the state are posted into it; work that takes time runs in workers, which post what
// they found out.
type inbox struct {
	jobs chan func()
	done chan struct{} // closed once the loop takes no more jobs

	ctx     context.Context // the workers' context
	stop    context.CancelFunc
	workers sync.WaitGroup
}

func newInbox() *inbox {
	i := &inbox{jobs: make(chan func(), inboxSize), done: make(chan struct{})}
	i.ctx, i.stop = context.WithCancel(context.Background())
	return i
}

// close ends the workers and waits for them.
func (i *inbox) close() {
	close(i.done)
	i.stop()
	i.workers.Wait()
}

// post lets the loop run job, as soon as it can.
//
// Errors: errEnded; ctx's.
func (i *inbox) post(ctx context.Context, job func()) error {
	select {
	case i.jobs <- job:
		return nil
	case <-i.done:
		return errEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

// result posts what a worker found out. A loop that has ended does not need it any more.
func (i *inbox) result(job func()) { _ = i.post(context.WithoutCancel(i.ctx), job) }

// offer posts a job that may be dropped when there is more urgent work.
func (i *inbox) offer(job func()) {
	select {
	case i.jobs <- job:
	default:
	}
}

// drain runs the jobs that wait now, so that what they change is saved together.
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
// Errors: errEnded; ctx's.
func ask[T any](ctx context.Context, i *inbox, f func() T) (T, error) {
	answer := make(chan T, 1)
	var none T
	if err := i.post(ctx, func() { answer <- f() }); err != nil {
		return none, err
	}
	select {
	case v := <-answer:
		return v, nil
	case <-i.done:
		return none, errEnded
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
