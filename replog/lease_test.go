package replog

import (
	"errors"
	"strings"
	"testing"
	"time"

	api "mezzo/api/replog"
	"mezzo/replog/paxos"
)

// TestChangeLease shortens the lease of one replica after the other, as docs/replog.md describes.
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
	voter, leader := newEnsemble(t, 1, Config{}).nodes[0].log, freeAddrs(t, 1)[0]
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
