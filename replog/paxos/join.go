package paxos

// This file implements how a replica with an empty disk creates or joins an ensemble (the group of
// replicas that share one log), and how replicas of different ensembles detect each other. Such an
// "empty" replica has the zero ID as its ensemble.

import "slices"

// bootstrap creates a new ensemble if it is certain that none exists, which is when all Peers are
// reachable and empty. Only the peer with the lowest address does this, so that two peers can't
// create different ensembles. All Peers become the initial voters.
func (c *Core) bootstrap() {
	peers := slices.Compact(slices.Sorted(slices.Values(c.cfg.Peers)))
	if !c.cfg.Bootstrap || len(peers) != c.cfg.Voters || peers[0] != c.cfg.Addr {
		return
	}
	m := Membership{}
	for _, addr := range peers {
		e, ok := c.emptyPeers[addr]
		switch {
		case addr == c.cfg.Addr:
			m = m.with(c.cfg.ID, addr)
		case !ok || e.heardAt+staleTicks < c.now: // the peer has not said recently that it is empty
			return
		default:
			m = m.with(e.id, addr)
		}
	}
	c.join(c.cfg.Ensemble, m)
	for _, addr := range peers[1:] {
		c.sendAfterSave(addr, Message{Type: Welcome, Members: m})
	}
}

// join makes this empty replica part of an ensemble. Its log starts at position 1, because position
// 0 stands for the initial membership.
func (c *Core) join(ensemble ID, m Membership) {
	c.state = State{Ensemble: ensemble, Begin: 1, Chosen: 1, Members: m}
	c.setLineage(origin)
	c.leaseEnd = c.now // an empty replica has granted no lease
	c.electionAt = c.now + c.electionDelay()
}

// refuse reports a message from an incompatible replica to the shell. The sender is in another
// ensemble, or is configured with another number of voters. refuse also records any evidence that
// this replica, rather than the sender, is in the wrong ensemble. An ensemble "replaces" another if
// `mezzo admin replog recover` made it from the other.
func (c *Core) refuse(m Message) {
	c.out.Refused = append(c.out.Refused, m)
	switch {
	case m.Ensemble == c.state.Ensemble, c.state.Ensemble.Replaces(m.Ensemble): // same ensemble, or the sender's is outdated
	case m.Ensemble.Replaces(c.state.Ensemble): // the log was recovered without this replica
		c.replaced = true // it takes no further part in the protocol
		c.becomeFollower()
	case slices.Contains(c.cfg.Peers, m.Addr): // a configured peer is in an unrelated ensemble
		c.foreignPeers[m.Addr] = c.now
	}
}

// inWrongEnsemble reports whether at least half of the expected voters were recently seen in an
// unrelated ensemble. If so, this replica was probably started with the wrong directory, and must
// not lead.
func (c *Core) inWrongEnsemble() bool {
	n := 0
	for _, heardAt := range c.foreignPeers {
		if heardAt+4*staleTicks >= c.now {
			n++
		}
	}
	return 2*n >= c.cfg.Voters && n > 0
}

// sayHello sends Hello to all known addresses every helloTicks, as long as this replica is not a
// voter, or is listed under an old address, or the ensemble has too few voters.
func (c *Core) sayHello() {
	m, _ := c.state.Members.Find(c.cfg.ID)
	votesHere := m.Addr == c.cfg.Addr
	enoughVoters := len(c.state.Members.Members) >= c.cfg.Voters
	if votesHere && enoughVoters || c.now%helloTicks != 0 {
		return
	}
	to := slices.Clone(c.cfg.Peers)
	for _, m := range c.state.Members.Members {
		to = append(to, m.Addr)
	}
	slices.Sort(to)
	for _, addr := range slices.Compact(to) {
		if addr != c.cfg.Addr {
			c.send(addr, Message{Type: Hello, Voters: c.cfg.Voters})
		}
	}
}

// handleHello handles Hello. An empty replica records other empty replicas for bootstrap, a replica
// in an ensemble invites an empty sender to join, and the leader registers a learner.
func (c *Core) handleHello(m Message) {
	switch {
	case m.Ensemble == c.state.Ensemble && m.Ensemble == (ID{}): // both are empty
		if m.Voters != c.cfg.Voters {
			c.refuse(m)
			return
		}
		if slices.Contains(c.cfg.Peers, m.Addr) {
			c.emptyPeers[m.Addr] = emptyPeer{m.From, c.now}
		}
	case c.state.Ensemble == (ID{}): // only this replica is empty; the sender will answer its Hello
	case m.Ensemble == (ID{}): // only the sender is empty
		c.send(m.Addr, Message{Type: Welcome, Members: c.state.Members})
	case m.Ensemble != c.state.Ensemble:
		c.refuse(m)
		c.send(m.Addr, Message{Type: Welcome, Members: c.state.Members}) // so that the sender notices too
	default: // both are in the same ensemble
		c.recordLearner(m)
	}
}

// handleWelcome makes an empty replica join the sender's ensemble. The replica is a voter if the
// membership already lists it, which only happens at bootstrap. Otherwise it is a learner.
func (c *Core) handleWelcome(m Message) {
	if c.state.Ensemble != (ID{}) {
		if m.Ensemble != c.state.Ensemble {
			c.refuse(m)
		}
		return
	}
	if m.Ensemble == (ID{}) || m.Members.check() != nil || len(m.Members.Members) == 0 {
		return
	}
	c.join(m.Ensemble, m.Members)
	c.adoptLineage(m)
	c.fetchIfBehind(m)
}
