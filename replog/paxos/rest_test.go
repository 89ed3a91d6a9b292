package paxos

import (
	"strings"
	"testing"
)

// TestRestingLeaseEndsBeforeNewVoter checks that a lone leader rests, and gives no vote away before the lease of that time has ended.
func TestRestingLeaseEndsBeforeNewVoter(t *testing.T) {
	s := &script{sim: newSim(t, 1, 1), out: &strings.Builder{}}
	c := s.nodes[0].core
	c.Contend(true)
	s.live(50, s.nodes)
	promised := c.LeaseEnd()
	if !c.Resting() || promised < c.now+RestTicks+DefaultLeaseTicks-skewTicks {
		t.Fatalf("at tick %d: rests %v, with a lease until %d; want it to rest, with time to spare", c.now, c.Resting(), promised)
	}
	hello := Message{Type: Hello, Ensemble: c.state.Ensemble, From: ID{9}, Addr: "b", Voters: 1, Chosen: c.state.Chosen}
	if c.Step(hello); c.Resting() {
		t.Fatal("the leader rests, although a learner needs heartbeats")
	}
	c.SetPeers([]string{"a", "b"})
	c.SetVoters(2)
	for hello.Voters = 2; !c.changing && c.now < 2*promised; c.Step(hello) {
		c.Tick(c.now + 1)
	}
	if !c.changing || c.now < promised {
		t.Errorf("at tick %d: proposes a new voter %v; want that at tick %d or soon after", c.now, c.changing, promised)
	}
}
