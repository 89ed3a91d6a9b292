package state

import (
	"context"
	"errors"
	"time"

	"mezzo/internal/errs"
	"mezzo/replog"
	"mezzo/replog/state"
)

// idle is the time that a process keeps leading the log without an operation. Other
// processes wait that long for their turn.
const idle = 500 * time.Millisecond

// inLog is a Store in a replicated log. Operations are done one after the other by
// one goroutine, and only while this process leads the log: it contends when there is
// something to do, and lets others lead when there is not.
type inLog struct {
	replica *Replica
	state   *state.State
	todo    chan operation
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	ended   chan struct{}
}

type operation struct {
	ctx  context.Context
	do   func(context.Context, *state.Term) error
	done chan error
}

// NewLog returns a Store in a log, which is closed with it.
func NewLog(r *Replica) Store {
	s := &inLog{replica: r, state: state.Open(r.Log, state.Config{}), todo: make(chan operation), ended: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	go s.run()
	return s
}

func (s *inLog) Close() error {
	s.cancel()
	<-s.ended
	s.state.Close()
	return s.replica.Close()
}

func (s *inLog) run() {
	defer close(s.ended)
	for {
		select {
		case op := <-s.todo:
			s.lead(op)
		case <-s.ctx.Done():
			return
		}
	}
}

// lead performs op and further operations, until there was none for a while.
func (s *inLog) lead(op operation) {
	w, err := s.replica.Elect(op.ctx)
	if err != nil {
		op.done <- err
		return
	}
	defer func() { _ = w.Resign(s.ctx) }() // no need to resign if the term has ended
	leader, err := s.state.Lead(op.ctx, w)
	if err != nil {
		op.done <- err
		return
	}
	rest := time.NewTimer(idle)
	defer rest.Stop()
	for {
		op.done <- op.do(op.ctx, leader)
		rest.Reset(idle)
		select {
		case op = <-s.todo:
		case <-rest.C:
			return
		case <-w.Done():
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// do queues an operation and waits for it. If this process lost the lead, do repeats
// the operation, so the operation must be correct when it is done twice.
func (s *inLog) do(ctx context.Context, f func(context.Context, *state.Term) error) error {
	for {
		op := operation{ctx: ctx, do: f, done: make(chan error, 1)}
		select {
		case s.todo <- op:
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

// read returns a variable as the log has it, and the entry in it; one without a uuid
// if it was never stored.
func read(ctx context.Context, l *state.Term, name string) (state.Variable, entry, error) {
	v, err := l.Fetch(ctx, name)
	if err != nil || v.Version() == 0 {
		return v, entry{name: name}, err
	}
	e, err := unmarshal(v.Value())
	return v, e, err
}

func (s *inLog) Fetch(ctx context.Context, name string) (v *Variable, err error) {
	err = s.do(ctx, func(ctx context.Context, l *state.Term) error {
		_, e, err := read(ctx, l, name)
		v = e.variable()
		return err
	})
	return v, err
}

func (s *inLog) Store(ctx context.Context, v *Variable) (stored *Variable, err error) {
	next := newEntry(v)
	err = s.do(ctx, func(ctx context.Context, l *state.Term) error {
		now, e, err := read(ctx, l, v.Name)
		if err != nil {
			return err
		}
		ok := string(e.uuid) == string(next.uuid) // stored by an earlier try, whose answer was lost
		if !ok && e.is(v) {
			if _, ok, err = l.Store(ctx, now.Mutate(next.marshal())); err != nil {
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

func (s *inLog) Expunge(ctx context.Context, v *Variable) (gone bool, err error) {
	tried := false
	err = s.do(ctx, func(ctx context.Context, l *state.Term) error {
		now, e, err := read(ctx, l, v.Name)
		if err != nil {
			return err
		}
		if now.Version() == 0 || !e.is(v) {
			gone = tried && now.Version() == 0 // expunged by an earlier try, whose answer was lost
			return nil
		}
		tried = true
		gone, err = l.Expunge(ctx, now)
		return err
	})
	return gone, err
}

func (s *inLog) Names(ctx context.Context) (names []string, err error) {
	err = s.do(ctx, func(ctx context.Context, l *state.Term) error {
		names, err = l.Names(ctx, "")
		return err
	})
	return names, err
}
