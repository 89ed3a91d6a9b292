package paxos

import "testing"

// inDoubt returns replica a of the configured a, b and c. It is in doubt, and its disk lists these voters.
func inDoubt(t *testing.T, voters ...string) *Core {
	state := State{Ensemble: ID{1}, Begin: 1, Chosen: 1, Doubt: true}
	for _, addr := range voters {
		state.Members = state.Members.with(ID{addr[0]}, addr)
	}
	c, err := New(Config{ID: ID{'a'}, Addr: "a", Peers: []string{"a", "b", "c"}}, state, nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Tick(c.cfg.LeaseTicks + 1)
	c.Ready()
	return c
}

// TestDoubtAboutBeingAlone covers a replica that may have lost the entries that added the other voters.
func TestDoubtAboutBeingAlone(t *testing.T) {
	c := inDoubt(t, "a")
	c.Contend(true)
	for range 10 {
		r := c.Ready()
		for _, m := range append(r.Send, r.SendAfter...) {
			c.Step(m)
		}
	}
	if c.role != preVoting {
		t.Errorf("role is %d, want it to wait for pre-votes", c.role)
	}
}

// TestEndOfDoubt checks which answers end the doubt of a replica whose log ends at position 1.
func TestEndOfDoubt(t *testing.T) {
	c := inDoubt(t, "a", "b", "c")
	for _, step := range []struct {
		what       string
		nonce, end uint64
		ballot     Ballot
		want       bool
	}{
		{"an answer from before the restart", c.doubt.nonce + 2, 1, 2, true},
		{"a leader with proposals that are not chosen yet", c.doubt.nonce, 5, 2, true},
		{"a later leader without them", c.doubt.nonce, 1, 3, false},
	} {
		c.Step(Message{
			Type: Accept, From: ID{'b'}, Addr: "b", Ensemble: ID{1}, Chosen: 1, Ballot: step.ballot, Doubt: step.nonce, High: step.end,
		})
		c.Ready()
		if got := c.State().Doubt; got != step.want {
			t.Fatalf("after %s: doubt is %v", step.what, got)
		}
	}
}
