package replog

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
)

// Term is one period in which this replica leads the log, and the right to append to it. It ends
// when the caller resigns, when another replica is elected, or when no majority answers for several
// lease periods. An ended term never resumes. All methods may be called by any goroutine.
type Term struct {
	log      *Log
	ballot   paxos.Ballot // identifies the term: no other term of any replica has it
	start    uint64       // position: everything below was chosen before the term
	done     chan struct{}
	resigned atomic.Bool               // Resign was called, and the loop has not acted on it yet
	leaseEnd atomic.Pointer[time.Time] // end of the lease; written by the loop, never nil
}

// Elect makes this replica a candidate, and returns once it leads. If ctx ends first, the candidacy
// is withdrawn.
//
// Errors: errs.Conflict if this replica is a candidate or leads already; ErrClosed; the
// context's error.
func (l *Log) Elect(ctx context.Context) (*Term, error) {
	won := make(chan *Term, 1)
	busy := false
	err := l.do(ctx, func(lp *loop) {
		busy = lp.electing != nil || lp.term != nil
		if !busy {
			lp.electing = won
			lp.core.Contend(true)
		}
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("contend for log: %w", err)
	case busy:
		return nil, fmt.Errorf("contend for log: this replica is already a candidate or the leader: %w", errs.Conflict)
	}
	select {
	case t := <-won:
		return t, nil
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-l.ended:
		err = ErrClosed
	}
	// Withdraw. The replica may have been elected in the meantime; then it resigns.
	_ = l.do(context.WithoutCancel(ctx), func(lp *loop) { // fails only after Close
		lp.electing = nil
		lp.core.Contend(false)
		if lp.term != nil {
			lp.core.Resign()
		}
	})
	return nil, fmt.Errorf("contend for log: %w", err)
}

// settle brings lp.term up to date with the core: it begins a Term after an election, and ends the
// Term once this replica no longer leads. It also reports the outcome of appends to their callers.
func (lp *loop) settle() {
	ballot, start := lp.core.Elected()
	// If the term has ended, acknowledge the appends that were chosen during it and fail the rest.
	if t := lp.term; t != nil && t.ballot != ballot {
		if endedBallot, chosen := lp.core.Ended(); endedBallot == t.ballot {
			lp.acknowledge(chosen)
		}
		waiting := lp.waiting
		lp.waiting, lp.term = nil, nil
		lp.core.Contend(lp.electing != nil) // remain a candidate only if a caller waits in Elect
		t.leaseEnd.Store(&time.Time{})      // no lease
		close(t.done)
		for _, p := range waiting {
			p.done(p.position, ErrDemoted)
		}
	}
	switch {
	case ballot == 0: // this replica does not lead
		return
	case lp.term == nil && lp.electing == nil: // the caller of Elect has given up
		lp.core.Resign()
		return
	case lp.term == nil: // just elected
		lp.term = &Term{log: lp.log, ballot: ballot, start: start, done: make(chan struct{})}
		lp.term.leaseEnd.Store(&time.Time{})
		lp.log.deps.Log.Info("replica leads the log", "addr", lp.log.cfg.Addr, "ballot", uint64(ballot), "start", start)
		lp.electing <- lp.term
		lp.electing = nil
	}
	lp.acknowledge(lp.core.State().Chosen)
	// Publish the end of the lease, and wake the callers of Confirm.
	end := lp.started.Add(time.Duration(lp.core.LeaseEnd()) * lp.log.cfg.Tick)
	if !lp.term.Until().Equal(end) {
		lp.term.leaseEnd.Store(&end)
		lp.log.mu.Lock()
		lp.log.notify()
		lp.log.mu.Unlock()
	}
}

// acknowledge reports success for the waiting appends below the given position. Those appends must
// have been chosen during this term.
func (lp *loop) acknowledge(below uint64) {
	n := 0
	for ; n < len(lp.waiting) && lp.waiting[n].position < below; n++ {
		p := &lp.waiting[n]
		p.done(p.position, nil)
		lp.acknowledged = true
		*p = proposal{}
	}
	lp.waiting = lp.waiting[n:]
}

// Start returns the position at which the term began. Every entry below it was chosen in earlier
// terms, and can be read here once Log.End has reached it. Every append of this term is at Start or
// above.
func (t *Term) Start() uint64 { return t.start }

// Done returns a channel that is closed when the term has ended.
func (t *Term) Done() <-chan struct{} { return t.done }

// Until returns the time before which no other replica can lead. It advances as the lease is
// renewed. It is in the past while the leader has no valid lease.
func (t *Term) Until() time.Time { return *t.leaseEnd.Load() }

// Confirm returns nil once it is certain that no other replica leads at this moment. That proves
// that anything the caller read from this replica before the call was not stale. Confirm returns at
// once while the lease is valid.
//
// Errors: ErrDemoted if the term ends first; the context's error.
func (t *Term) Confirm(ctx context.Context) error {
	for {
		t.log.mu.Lock()
		changed := t.log.changed // closed at the next change of the log or the lease
		t.log.mu.Unlock()
		if time.Now().Before(t.Until()) {
			return nil
		}
		select {
		case <-changed:
		case <-t.done:
			return ErrDemoted
		case <-ctx.Done():
			return fmt.Errorf("confirm that nobody else leads: %w", context.Cause(ctx))
		}
	}
}

// Append proposes data as the next entry and returns without waiting for a majority. The log calls
// done once, with the position when the entry is chosen, or with ErrDemoted when the term ended
// first: then the entry may or may not be in the log. Calls of done come in the order of the
// appends, from the log's own goroutine, so done must not block. Append itself blocks while too
// many entries are not chosen yet.
//
// Ownership: data belongs to the log from now on. Errors, after which done is not called:
// errs.Exhausted if data is larger than Config.MaxEntryBytes; ErrDemoted; ErrClosed; the context's
// error.
func (t *Term) Append(ctx context.Context, data []byte, done func(position uint64, err error)) error {
	if limit := t.log.cfg.MaxEntryBytes; len(data) > limit {
		return fmt.Errorf("append %d bytes to log: an entry must be at most %d bytes: %w", len(data), limit, errs.Exhausted)
	}
	return t.submit(ctx, proposal{ballot: t.ballot, kind: paxos.Data, data: data, done: done})
}

// Truncate removes all entries below a position, on every replica. It returns without waiting for a
// majority, and the log calls done as Append does.
//
// Errors: errs.Invalid if the position is above Log.End; otherwise as for Append.
func (t *Term) Truncate(ctx context.Context, to uint64, done func(error)) error {
	if end := t.log.End(); to > end {
		return fmt.Errorf("truncate log to %d, which ends at %d: %w", to, end, errs.Invalid)
	}
	return t.submit(ctx, proposal{
		ballot: t.ballot, kind: paxos.Truncate, data: paxos.TruncateTo(to),
		done: func(_ uint64, err error) { done(err) },
	})
}

// submit queues a proposal for the loop. It blocks while the queue is full.
func (t *Term) submit(ctx context.Context, p proposal) error {
	select {
	case <-t.done:
		return ErrDemoted
	default:
	}
	select {
	case t.log.proposals <- p:
		return nil
	case <-t.done:
		return ErrDemoted
	case <-ctx.Done():
		return fmt.Errorf("append to log: %w", context.Cause(ctx))
	case <-t.log.ended:
		return ErrClosed
	}
}

// AppendWait appends data, waits until a majority has stored it, and returns its position. After
// ErrDemoted or a context error, the entry may or may not be in the log. Use Log.Wait to wait until
// the entry is readable on this replica.
func (t *Term) AppendWait(ctx context.Context, data []byte) (uint64, error) {
	type result struct {
		position uint64
		err      error
	}
	done := make(chan result, 1)
	if err := t.Append(ctx, data, func(p uint64, err error) { done <- result{p, err} }); err != nil {
		return 0, err
	}
	select {
	case r := <-done:
		return r.position, r.err
	case <-ctx.Done():
		return 0, fmt.Errorf("append to log, outcome unknown: %w", context.Cause(ctx))
	case <-t.log.ended:
		return 0, ErrClosed
	}
}

// Resign ends the term, so that another replica can be elected without waiting for the lease to
// end. It does nothing after the term's end. ctx limits only the wait: the term ends even if Resign returns an error.
func (t *Term) Resign(ctx context.Context) error {
	t.resigned.Store(true)
	return t.log.do(ctx, (*loop).resignIfAsked)
}

func (lp *loop) resignIfAsked() {
	if lp.term != nil && lp.term.resigned.Swap(false) {
		lp.core.Resign()
	}
}
