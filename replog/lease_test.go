package replog

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	api "mezzo/api/wire/replog"
	"mezzo/internal/testenv"
	"mezzo/replog/paxos"
)

// TestChangeLease shortens the lease of one replica after the other, as docs/operation/replog.md describes.
func TestChangeLease(t *testing.T) {
	t.Parallel()
	const before, after = 110 * time.Millisecond, 100 * time.Millisecond
	e := newEnsemble(t, 3, Config{Tick: before})
	leader, _ := e.elect()
	first := (leader + 1) % 3

	e.cfg.Tick = after
	e.stop(first)
	stopped := time.Now()
	e.start(first)
	if waited := time.Since(stopped); waited < leaseOf(before) {
		t.Errorf("the replica took part again after %v, while its old lease of %v could still be valid", waited, leaseOf(before))
	}
	e.awaitStatus(first, "it refuses the others", func(s *api.StatusReply) bool {
		return strings.Contains(s.GetProblem(), "has a lease of 1.32s, and this one of 1.2s")
	})

	for _, i := range []int{(leader + 2) % 3, leader} {
		e.stop(i)
		e.start(i)
	}
	e.elect()
	e.awaitProblem(first, "")
}

// TestLeaseAfterStall lets a voter's process stall just before it reads a heartbeat. The leader relies on a whole lease
// from when it sent that, so the stall must not count as a part of it.
func TestLeaseAfterStall(t *testing.T) {
	t.Parallel()
	const stallTicks = 100
	voter, leader := newEnsemble(t, 1, Config{}).nodes[0].log, freeAddrs(1)[0]
	var granted uint64
	err := errors.Join(
		voter.do(t.Context(), func(lp *loop) {
			lp.started = lp.started.Add(-stallTicks * voter.cfg.Tick)
			voter.inbox <- paxos.Message{Type: paxos.Accept, Ensemble: lp.core.State().Ensemble, From: paxos.ID{1}, Addr: leader, Ballot: 1 << 20}
		}),
		voter.do(t.Context(), func(lp *loop) { granted = lp.core.GrantedLease() }),
	)
	if want := uint64(stallTicks + paxos.DefaultLeaseTicks); err != nil || granted < want {
		t.Errorf("the lease ends at tick %d, want at least %d; error %v", granted, want, err)
	}
}

// contend makes all replicas but the leader contend, and returns a channel that gets the terms of those that win.
func (e *ensemble) contend(leader int) <-chan *Term {
	terms := make(chan *Term, len(e.nodes))
	for i, r := range e.nodes {
		if log := r.log; i != leader {
			go func() {
				if term, err := log.Elect(e.t.Context()); err == nil {
					terms <- term
				}
			}()
			testenv.Until(e.t, "the replica contends", func() (contends bool) {
				return log.do(e.t.Context(), func(lp *loop) { contends = lp.electing != nil || lp.term != nil }) == nil && contends
			})
		}
	}
	return terms
}

// TestLoadedLeaderSurvivesStall checks that the leader in a process with many goroutines keeps its term in a stall of
// more than a lease. It is not parallel, because the goroutines would give the replicas of other tests leeway too.
func TestLoadedLeaderSurvivesStall(t *testing.T) {
	for range freeGoroutines + maxLeeway/leewayPerGoroutine {
		go func() { <-t.Context().Done() }()
	}
	e := newEnsemble(t, 3, Config{})
	leader, term := e.elect()
	terms := e.contend(leader)
	stalled, resume := context.WithCancel(t.Context())
	defer resume()
	e.nodes[leader].log.calls <- func(*loop) { <-stalled.Done() }
	follower := e.nodes[(leader+1)%3].log
	testenv.Until(t, "the lease has been over for half a lease, or another replica leads", func() (over bool) {
		_ = follower.do(t.Context(), func(lp *loop) {
			over = time.Since(lp.started) > time.Duration(lp.core.GrantedLease())*e.cfg.Tick+leaseOf(e.cfg.Tick)/2
		})
		return over || len(terms) > 0
	})
	resume()
	appendAll(t, term, "in the same term")
}

// TestDeadLeaderGetsNoLeeway checks that followers replace a leader that has announced years of leeway, once its port is closed.
func TestDeadLeaderGetsNoLeeway(t *testing.T) {
	t.Parallel()
	e := newEnsemble(t, 3, Config{})
	leader, term := e.elect()
	terms, dead := e.contend(leader), e.nodes[leader]
	dead.log.calls <- func(lp *loop) {
		for _, r := range e.nodes {
			if r != dead {
				last := lp.core.WithHeader(r.addr, paxos.Message{Type: paxos.Accept, Ballot: term.ballot, Leeway: math.MaxUint32})
				lp.post(t.Context(), []paxos.Message{last})
			}
		}
		dead.server.Stop()
		<-t.Context().Done()
	}
	testenv.Until(t, "another replica leads", func() bool { return len(terms) > 0 })
}
