package state

import (
	"context"
	"errors"
	"time"

	"mezzo/api/errs"
	"mezzo/replog"
	"mezzo/replog/state"
)

// idleTimeout is how long a process keeps leading the log after its last operation. Other processes
// must wait that long for their turn.
const idleTimeout = 500 * time.Millisecond

// logStore is a Store in a replicated log. One goroutine runs the operations sequentially, and only
// while this process leads the log. It seeks election when an operation arrives and resigns when
// idle, so that other processes can lead.
type logStore struct {
	replica *Replica
	state   *state.State // the variables in the log; from mezzo/replog/state, not this package
	ops     chan operation
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	ended   chan struct{} // closed when run has returned
}

// operation is a function that must run while this process leads. done receives its result.
type operation struct {
	ctx  context.Context
	do   func(context.Context, *state.Term) error
	done chan error
}

// NewLog returns a Store in r's log. Closing the Store also closes r.
func NewLog(r *Replica) Store {
	s := &logStore{replica: r, state: state.Open(r.Log, state.Config{}), ops: make(chan operation), ended: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	go s.run()
	return s
}

func (s *logStore) Close() error {
	s.cancel()
	<-s.ended
	s.state.Close()
	return s.replica.Close()
}

func (s *logStore) run() {
	defer close(s.ended)
	for {
		select {
		case op := <-s.ops:
			s.lead(op)
		case <-s.ctx.Done():
			return
		}
	}
}

// lead becomes the leader and runs op. It then runs further operations until it has been idle for
// idleTimeout, the term ends or the Store is closed.
func (s *logStore) lead(op operation) {
	logTerm, err := s.replica.Elect(op.ctx)
	if err != nil {
		op.done <- err
		return
	}
	defer func() { _ = logTerm.Resign(s.ctx) }() // an error is harmless if the term has already ended
	term, err := s.state.Lead(op.ctx, logTerm)   // gives access to the variables during logTerm
	if err != nil {
		op.done <- err
		return
	}
	idleTimer := time.NewTimer(idleTimeout)
	defer idleTimer.Stop()
	for {
		op.done <- op.do(op.ctx, term)
		idleTimer.Reset(idleTimeout)
		select {
		case op = <-s.ops:
		case <-idleTimer.C:
			return
		case <-logTerm.Done():
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// do runs f as the leader and waits for the result. It retries if this process loses the leadership,
// so f must be idempotent.
func (s *logStore) do(ctx context.Context, f func(context.Context, *state.Term) error) error {
	for {
		op := operation{ctx: ctx, do: f, done: make(chan error, 1)}
		select {
		case s.ops <- op:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.ctx.Done():
			return replog.ErrClosed
		}
		if err := <-op.done; !errors.Is(err, errs.Unavailable) || errors.Is(err, replog.ErrClosed) {
			return err
		}
	}
}

// read returns a variable of the log, and the entry that is encoded in its value. Each has its own
// version: the variable has a number, which the log checks, and the entry has a UUID, which the Java
// API uses. If the variable does not exist, the number is 0 and the UUID is empty.
func read(ctx context.Context, term *state.Term, name string) (state.Variable, entry, error) {
	v, err := term.Fetch(ctx, name)
	if err != nil || v.Version() == 0 {
		return v, entry{name: name}, err
	}
	e, err := unmarshal(v.Value())
	return v, e, err
}

func (s *logStore) Fetch(ctx context.Context, name string) (v *Variable, err error) {
	err = s.do(ctx, func(ctx context.Context, term *state.Term) error {
		_, e, err := read(ctx, term, name)
		v = e.variable()
		return err
	})
	return v, err
}

// Store writes v and returns it with its new version. It returns nil, without an error, if the
// variable has changed since v was fetched.
func (s *logStore) Store(ctx context.Context, v *Variable) (stored *Variable, err error) {
	next := newEntry(v) // has a new UUID, which stays the same across retries
	err = s.do(ctx, func(ctx context.Context, term *state.Term) error {
		current, e, err := read(ctx, term, v.Name)
		if err != nil {
			return err
		}
		ok := string(e.uuid) == string(next.uuid) // stored by an earlier try, whose answer was lost
		if !ok && e.hasVersionOf(v) {
			if _, ok, err = term.Store(ctx, current.Mutate(next.marshal())); err != nil {
				return err
			}
		}
		if ok {
			stored = next.variable()
		}
		return nil
	})
	return stored, err
}

// Expunge deletes v. It returns false if the variable does not exist, or has changed since v was
// fetched.
func (s *logStore) Expunge(ctx context.Context, v *Variable) (expunged bool, err error) {
	tried := false // an attempt has reached term.Expunge
	err = s.do(ctx, func(ctx context.Context, term *state.Term) error {
		current, e, err := read(ctx, term, v.Name)
		if err != nil {
			return err
		}
		if current.Version() == 0 || !e.hasVersionOf(v) {
			expunged = tried && current.Version() == 0 // expunged by an earlier try, whose answer was lost
			return nil
		}
		tried = true
		expunged, err = term.Expunge(ctx, current)
		return err
	})
	return expunged, err
}

func (s *logStore) Names(ctx context.Context) (names []string, err error) {
	err = s.do(ctx, func(ctx context.Context, term *state.Term) error {
		names, err = term.Names(ctx, "" /* prefix */)
		return err
	})
	return names, err
}
