package paxos

import (
	"strings"
	"testing"
)

// newContenders returns three replicas that all contend, of which a leads.
func newContenders(t *testing.T) *script {
	s := &script{sim: newSim(t, 1, 3), out: &strings.Builder{}}
	for _, n := range s.nodes {
		n.core.Contend(n.addr == "a")
	}
	s.live(30, s.nodes)
	for _, n := range s.nodes {
		n.core.Contend(true)
	}
	return s
}

// stallLeader lets that many ticks pass in which a sends no heartbeats, and then a few normal ones. It reports whether a is
// still in its first term.
func stallLeader(s *script, ticks int) bool {
	a := s.nodes[0]
	term := a.term
	s.live(ticks, s.nodes[1:])
	a.core.Tick(a.core.now + uint64(ticks))
	s.process(a)
	s.live(4, s.nodes)
	return term != 0 && a.term == term
}

// TestBusyLeaderKeepsItsTerm checks that a leader whose heartbeats come later and later is not replaced, even after a silence
// of four leases. Without that warning, such a silence ends its term.
func TestBusyLeaderKeepsItsTerm(t *testing.T) {
	s := newContenders(t)
	for _, ticks := range []int{5, 10, 30, 45, 45} {
		if !stallLeader(s, ticks) {
			t.Fatalf("the leader lost its term in a stall of %d ticks", ticks)
		}
	}
	if stallLeader(newContenders(t), DefaultLeaseTicks+2) {
		t.Error("a leader that had been on time survived a silence of more than one lease")
	}
}

// TestPatienceEnds checks that a busy leader which falls silent is replaced after five leases, and after one if it has been on
// time for long enough.
func TestPatienceEnds(t *testing.T) {
	for onTime, limit := range map[int]int{0: 5*DefaultLeaseTicks + 2, 800: DefaultLeaseTicks + 2} {
		s := newContenders(t)
		stallLeader(s, 5)
		stallLeader(s, 15)
		s.live(onTime, s.nodes)
		s.nodes[0].core = nil
		s.live(limit, s.nodes[1:])
		if s.nodes[1].term == 0 {
			t.Errorf("after %d ticks on time: b does not lead %d ticks after a has crashed", onTime, limit)
		}
	}
}

// newLeewayLeader returns three contenders, of which a leads and has announced that it may stall for 100 ticks.
func newLeewayLeader(t *testing.T) *script {
	s := newContenders(t)
	s.nodes[0].core.SetLeeway(100)
	s.live(4, s.nodes)
	return s
}

// TestLeewayCoversFirstStall checks that a leader with leeway survives a long stall that comes without warning, but no longer one.
func TestLeewayCoversFirstStall(t *testing.T) {
	for ticks, survives := range map[int]bool{100: true, 100 + DefaultLeaseTicks + 2: false} {
		if got := stallLeader(newLeewayLeader(t), ticks); got != survives {
			t.Errorf("after a stall of %d ticks, the leader has its term: %v", ticks, got)
		}
	}
}

// TestOneImpatientFollowerElectsNobody checks that a leader with leeway survives a stall although one follower has lost its
// connection.
func TestOneImpatientFollowerElectsNobody(t *testing.T) {
	s := newLeewayLeader(t)
	s.nodes[1].core.Disconnected("a")
	if !stallLeader(s, 90) {
		t.Error("the leader lost its term")
	}
}

// TestDisconnectEndsPatience checks that a leader with leeway whose process has died is replaced after one lease, but not sooner.
func TestDisconnectEndsPatience(t *testing.T) {
	s := newLeewayLeader(t)
	s.nodes[0].core = nil
	for _, n := range s.nodes[1:] {
		n.core.Disconnected("a")
	}
	s.live(DefaultLeaseTicks-heartbeatTicks-1, s.nodes[1:])
	if s.nodes[1].term != 0 {
		t.Fatal("b leads during the lease of a")
	}
	s.live(heartbeatTicks+3, s.nodes[1:])
	if s.nodes[1].term == 0 {
		t.Error("b does not lead after the lease of a")
	}
}

// TestLateDisconnectKeepsTheTurn checks that b succeeds a, as agents expect, even if c notices the death of a much earlier.
func TestLateDisconnectKeepsTheTurn(t *testing.T) {
	s := newLeewayLeader(t)
	s.nodes[0].core = nil
	for _, n := range []*node{s.nodes[2], s.nodes[1]} {
		n.core.Disconnected("a")
		s.live(3*DefaultLeaseTicks, s.nodes[1:])
	}
	if s.nodes[1].term == 0 {
		t.Errorf("b does not lead; the term of c is %x", s.nodes[2].term)
	}
}
