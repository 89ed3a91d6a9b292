package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"mezzo/internal/liveness"
)

// maxMasters bounds the masters that are probed in one round, including those that redirects name.
const maxMasters = 32

// search is the state of one call of Find. Only that call's goroutine uses it.
type search struct {
	finder  *Finder
	start   time.Time
	round   int                // number of the current round, from 1
	probed  int                // masters that were probed in this round
	masters map[string]*master // by address
	newest  *master            // the master that was probed last
	answers chan answer        // receives the outcome of each probe
	leader  string             // the result; "" until a leader has answered
}

// master is what a search knows about one master.
type master struct {
	addr     string
	round    int       // the round of its newest probe
	probedAt time.Time // when that probe was sent
	silences int       // probes in a row that it left unanswered, not counting the newest
	err      error     // nil if it has answered; liveness.ErrSilent while the newest probe is under way
	named    string    // the leader that it named, if any
}

func (m *master) silent() bool { return errors.Is(m.err, liveness.ErrSilent) }

func (m *master) rejected() bool { return m != nil && errors.Is(m.err, errRejected) }

// answer is the outcome of the probe that was sent to a master in some round.
type answer struct {
	from  *master
	round int
	leads bool
	named string
	err   error
}

// runRound probes the masters until the leader answers. If it doesn't, the result says what the
// masters answered.
func (s *search) runRound(ctx context.Context) (*NotFoundError, error) {
	s.round++
	s.probed = 0
	if last := s.finder.last.Load(); last != nil {
		s.giveHeadStart(ctx, last.addr)
	}
	if s.leader != "" {
		return nil, nil
	}
	addrs, err := s.finder.candidates(ctx)
	if err != nil && !errors.Is(err, liveness.ErrSilent) {
		return nil, fmt.Errorf("detect master: %w", err)
	}
	for _, addr := range addrs {
		s.giveHeadStart(ctx, addr)
	}
	return s.outcome(addrs, err), context.Cause(ctx)
}

// giveHeadStart probes a master, and waits briefly for its answer and that of the leader that it
// names.
func (s *search) giveHeadStart(ctx context.Context, addr string) {
	started := s.startProbe(ctx, addr)
	if started {
		s.await(ctx, liveness.HeadStart, func() bool { return !s.newest.silent() })
	}
}

// startProbe probes a master in the background, unless that was done recently or the search is over.
func (s *search) startProbe(ctx context.Context, addr string) (started bool) {
	m := cmp.Or(s.masters[addr], &master{addr: addr})
	if s.leader != "" || m.round == s.round || s.probed == maxMasters {
		return false
	}
	if m.silent() {
		// The interval doubles only once, so that a master that returns is found soon.
		if time.Since(m.probedAt) < liveness.Patience(min(m.silences, 1)) {
			return false
		}
		m.silences++
		s.finder.HTTP.CloseIdleConnections() // they may be as dead as the one that the last probe took
	}
	m.round = s.round
	m.probedAt = time.Now()
	m.err = liveness.ErrSilent
	s.masters[addr] = m
	s.newest = m
	s.probed++
	a := answer{from: m, round: s.round}
	go func() {
		a.leads, a.named, a.err = s.finder.probe(ctx, addr)
		select {
		case s.answers <- a:
		case <-ctx.Done():
		}
	}()
	return true
}

// await handles answers until the leader is found, done returns true, or the time is over.
func (s *search) await(ctx context.Context, limit time.Duration, done func() bool) {
	timeout := time.After(limit)
	for s.leader == "" && !done() {
		select {
		case a := <-s.answers:
			s.record(ctx, a)
		case <-timeout:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (s *search) record(ctx context.Context, a answer) {
	m := a.from
	if a.err != nil && a.round != m.round {
		return // a newer probe decides
	}
	m.err = a.err
	m.named = a.named
	m.silences = 0
	if a.leads {
		s.leader = m.addr
	} else if a.named != "" {
		s.startProbe(ctx, a.named)
	}
}

// rejecter returns the master whose rejection ends the search, or "". e is the outcome of a round.
func (s *search) rejecter(e *NotFoundError) (first string) {
	accepted := false
	for _, addr := range e.Asked {
		m := s.masters[addr]
		switch {
		case m.rejected():
			first = cmp.Or(first, addr)
		case m == nil || m.err != nil:
		case s.masters[m.named].rejected():
			return m.named
		default:
			accepted = true
		}
	}
	if accepted || e.Silent && e.Elapsed < liveness.Suspect {
		return ""
	}
	return first
}

// isDown reports whether a probe failed because its master or the network was not available.
func isDown(err error) bool {
	return errors.Is(err, liveness.ErrSilent) || errors.As(err, new(*net.OpError))
}

// outcome sums up what the masters at addrs have answered. detectErr is the Detector's error, if any.
func (s *search) outcome(addrs []string, detectErr error) *NotFoundError {
	e := &NotFoundError{Asked: addrs, Rounds: s.round, Elapsed: time.Since(s.start), Cause: detectErr, Silent: detectErr != nil}
	for _, addr := range addrs {
		m := s.masters[addr]
		switch {
		case m == nil: // the round ended before its turn
		case m.err != nil:
			// A master that fails in another way than by being down, such as with its certificate, explains more.
			if e.Cause == nil || isDown(e.Cause) {
				e.Cause = m.err
			}
			e.Silent = e.Silent || m.silent()
		default:
			e.Up++
			if named := s.masters[m.named]; named != nil && named.err != nil {
				e.Named = fmt.Errorf("leader %s: %w", named.addr, named.err)
				e.Silent = e.Silent || named.silent()
			}
		}
	}
	return e
}
