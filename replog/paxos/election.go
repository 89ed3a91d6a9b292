package paxos

// This file implements elections. A candidate goes from follower through preVoting and preparing to
// leading; see "How a leader is elected" in the package documentation.

import "slices"

// becomeFollower ends the current election or term, and schedules the next election. A leader first
// records how far the log was chosen in its term, so that the shell can still acknowledge those
// appends. A ballot that has been used for Prepare is never used again.
func (c *Core) becomeFollower() {
	if c.role == leading {
		c.endedBallot, c.endedChosen = c.ballot, c.state.Chosen
	}
	c.attempt = attempt{}
	c.electionAt = max(c.leaseEnd, c.now+c.cfg.LeaseTicks/2) + c.jitter()
}

// handleNack records that another replica has promised ballot b, and aborts this replica's attempt
// to lead at a lower ballot.
func (c *Core) handleNack(b Ballot) {
	c.highestBallot = max(c.highestBallot, b)
	if c.role != follower && b > c.ballot {
		c.becomeFollower()
	}
}

// become begins the next step of an attempt to lead, with no answers from any voter yet.
func (c *Core) become(r role, b Ballot) {
	c.attempt = attempt{role: r, ballot: b, since: c.now}
	for _, m := range c.state.Members.Members {
		c.voters = append(c.voters, &voter{Member: c.withCurrentAddr(m), joinedAt: c.now})
	}
}

// withCurrentAddr returns m, with the configured address if m is this replica, which may have moved
// since the membership was chosen.
func (c *Core) withCurrentAddr(m Member) Member {
	if m.ID == c.cfg.ID {
		m.Addr = c.cfg.Addr
	}
	return m
}

// elect starts an election, unless this replica should not lead or must respect another leader's
// lease. It begins with PreVote, so that a replica that can't win does not disturb the current
// leader.
func (c *Core) elect() {
	c.becomeFollower()
	if !c.contending || !c.isVoter() || c.inWrongEnsemble() || c.now < c.leaseEnd {
		return
	}
	me, _ := c.state.Members.Find(c.cfg.ID)
	c.become(preVoting, max(c.highestBallot, c.state.Promised).after(me.Slot))
	for _, v := range c.voters {
		c.send(v.Addr, Message{Type: PreVote, Ballot: c.ballot})
	}
}

// candidacy is a PreVote that was not answered yet.
type candidacy struct {
	addr   string
	ballot Ballot
}

// handlePreVote grants a PreVote unless this replica still waits for another leader. Leases expire at slightly
// different times, so the first candidate often asks a tick too early. If the lease is about to
// expire, Tick therefore grants the PreVote when the wait ends. Without this, the candidate would lose its
// turn (see electionDelay).
func (c *Core) handlePreVote(m Message) {
	if c.mayPromise(m) && (c.now >= c.patienceEnd() || m.From == c.leader || m.From == c.cfg.ID) {
		c.send(m.Addr, Message{Type: PreVoteOK, Ballot: m.Ballot, Doubt: c.doubt.nonce})
		return
	}
	if m.Chosen < c.state.Chosen { // make the sender catch up: it may not know that it was removed
		c.send(m.Addr, Message{Type: Chosen}) // its header shows how far the log is chosen, so the sender fetches the rest
	}
	if c.role == follower && c.now+turnTicks >= c.leaseEnd {
		c.deferredPreVote = candidacy{m.Addr, m.Ballot}
	}
}

// handlePreVoteOK counts a pre-vote. Once it has a quorum, this replica asks for promises.
func (c *Core) handlePreVoteOK(m Message) {
	v := c.pendingVoter(m, preVoting)
	if v == nil {
		return
	}
	v.granted = true
	v.inDoubt = m.Doubt != 0
	if !c.mayElect() {
		return
	}
	c.become(preparing, c.ballot)
	// The election times out after half a lease, doubled for each consecutive attempt.
	c.electionAt = c.now + c.cfg.LeaseTicks/2<<min(c.elections, maxDoublings) + c.jitter()
	c.elections++
	c.raisePromise(c.ballot)
	c.unsaved, c.reported = true, map[uint64]Entry{}
	c.prepare()
}

// prepare sends Prepare to the voters that have not promised yet: at once, and again after
// resendTicks. It waits for this replica's own promise to be saved, so that a crash can't make it
// use the ballot twice.
func (c *Core) prepare() {
	if c.now != c.since && (c.now-c.since)%resendTicks != 0 {
		return
	}
	for _, v := range c.voters {
		if !v.granted {
			c.sendAfterSave(v.Addr, Message{Type: Prepare, Ballot: c.ballot})
		}
	}
}

// handlePromise counts a promise and records the entry with the highest ballot for each position.
func (c *Core) handlePromise(m Message) {
	v := c.pendingVoter(m, preparing)
	if v == nil || slices.ContainsFunc(m.Entries, func(e Entry) bool { return e.Position >= m.Chosen+maxAhead }) {
		return // unexpected, or malformed: no replica accepts an entry that far ahead
	}
	v.granted, v.chosen = true, m.Chosen
	v.inDoubt = m.Doubt != 0
	for _, e := range m.Entries {
		if old, ok := c.reported[e.Position]; !ok || old.Ballot < e.Ballot {
			c.reported[e.Position] = e
		}
	}
	c.fetchIfBehind(m)
	c.leadIfPromised()
}

// pendingVoter returns the voter that sent m if m is its first answer to the current step of the
// attempt, and nil otherwise.
func (c *Core) pendingVoter(m Message, step role) *voter {
	i := slices.IndexFunc(c.voters, func(v *voter) bool { return v.ID == m.From })
	if i < 0 || c.role != step || m.Ballot != c.ballot || c.voters[i].granted {
		return nil
	}
	return c.voters[i]
}

// grants returns how many voters have answered the current step.
func (c *Core) grants() int {
	n := 0
	for _, v := range c.voters {
		if v.granted {
			n++
		}
	}
	return n
}

// leadIfPromised makes this replica the leader once a quorum has promised and it has fetched all
// entries that any of those voters knows to be chosen.
//
// Later entries may have been chosen too. So for each position the leader proposes the reported
// entry with the highest ballot again. It fills holes with Nop: nothing can have been chosen there,
// or a promise would have reported it. The leader stops at a membership change, because different
// voters may have decided the positions after it. continueWithMembers then forces an election among
// the new voters.
func (c *Core) leadIfPromised() {
	behind := slices.ContainsFunc(c.voters, func(v *voter) bool { return v.granted && v.chosen > c.state.Chosen })
	if behind || !c.mayElect() {
		return
	}
	c.out.ElectedInDoubt = c.out.ElectedInDoubt || !c.coversEveryQuorum()
	reported := withoutLeftovers(c.state.Lineage, byPosition(c.reported))
	last, found := uint64(0), false // the highest reported position that is not known to be chosen
	for p := range reported {
		if p >= c.state.Chosen {
			last, found = max(last, p), true
		}
	}
	c.become(leading, c.ballot)
	c.elections, c.patience.withLeader = 0, 0
	c.leader, c.leaderAddr = c.cfg.ID, c.cfg.Addr // so that electionDelay lets the others go first afterwards
	c.end = c.state.Chosen                        // the position of the next proposal
	// No voter has been sent, or has saved, an entry of this term yet.
	for _, v := range c.voters {
		v.next = c.end
		v.low = c.end
		v.high = c.end
		v.movedAt = c.now
	}
	// propose advances c.end, and sets c.changing if the entry is a membership change.
	for found && c.end <= last && !c.changing {
		e, ok := reported[c.end]
		if !ok {
			e.Kind = Nop
		}
		c.propose(e.Kind, e.Data)
	}
	c.start = c.end // the term's own entries follow the inherited ones
	c.proposeSeal()
	c.tickLeader()
}

// electionDelay returns how many ticks this replica waits before it starts an election when the
// leader is gone. The voters take turns in address order, starting after the old leader, so they
// rarely compete and clients can guess the next leader. For example, with voters a, b and c and old
// leader b, c waits 0 ticks, a waits turnTicks and b waits 2*turnTicks.
func (c *Core) electionDelay() uint64 {
	// rank returns a voter's index in address order, or -1 if id is not a voter.
	rank := func(id ID) (place int) {
		member, ok := c.state.Members.Find(id)
		if !ok {
			return -1
		}
		for _, m := range c.state.Members.Members {
			if m.Addr < member.Addr {
				place++
			}
		}
		return place
	}
	n := max(1, len(c.state.Members.Members))
	// Adding 2*n keeps the operand of % from being negative.
	return turnTicks * uint64((rank(c.cfg.ID)-rank(c.leader)-1+2*n)%n)
}

// jitter returns a random number of ticks to wait after an election that failed, so that the same
// candidates don't compete again.
func (c *Core) jitter() uint64 {
	return c.rng.Uint64N(2*uint64(max(1, len(c.state.Members.Members))) - 1)
}
