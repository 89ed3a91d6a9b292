package paxos

import "slices"

// follow ends the current attempt to lead, or the term. Its ballot is never used again.
func (c *Core) follow() {
	if c.role == leading {
		c.endedBallot, c.endedChosen = c.ballot, c.state.Chosen
	}
	c.attempt = attempt{}
	c.electionAt = max(c.leaseEnd, c.now+c.cfg.LeaseTicks/2) + c.jitter()
}

// outbid takes note of a ballot that another replica has promised. This replica's attempt at a lower
// ballot ends.
func (c *Core) outbid(b Ballot) {
	c.highestBallot = max(c.highestBallot, b)
	if c.role != follower && b > c.ballot {
		c.follow()
	}
}

// become begins the next step of an attempt to lead, with no answers from any voter yet.
func (c *Core) become(r role, b Ballot) {
	c.attempt = attempt{role: r, ballot: b, since: c.now}
	for _, m := range c.state.Members.Members {
		c.voters = append(c.voters, &voter{Member: c.located(m), joinedAt: c.now})
	}
}

// located returns a member with its current address. This replica may have moved since the
// membership was chosen.
func (c *Core) located(m Member) Member {
	if m.ID == c.cfg.ID {
		m.Addr = c.cfg.Addr
	}
	return m
}

// elect starts an election, unless this replica should not lead or must respect another leader's
// lease. It begins with PreVote, so that a replica that can't win does not disturb the current
// leader.
func (c *Core) elect() {
	c.follow()
	if !c.contending || !c.isVoter() || c.misplaced() || c.now < c.leaseEnd {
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

// preVote answers PreVote. Leases end at slightly different times, so the candidate with the first turn often asks
// a tick too early. Then Tick answers it: otherwise the candidate would lose its turn.
func (c *Core) preVote(m Message) {
	if c.mayPromise(m) {
		c.send(m.Addr, Message{Type: PreVoteOK, Ballot: m.Ballot})
		return
	}
	if m.Chosen < c.state.Chosen { // it may have lost its vote without knowing
		c.send(m.Addr, Message{Type: Chosen})
	}
	if c.role == follower && c.now+turnTicks >= c.leaseEnd {
		c.early = candidacy{m.Addr, m.Ballot}
	}
}

// preVoted handles PreVoteOK. With a quorum of them this replica asks for promises.
func (c *Core) preVoted(m Message) {
	v := c.answering(m, preVoting)
	if v == nil {
		return
	}
	v.granted = true
	if c.grants() < c.state.Members.Quorum() {
		return
	}
	c.become(preparing, c.ballot)
	c.electionAt = c.now + c.cfg.LeaseTicks/2<<min(c.elections, maxDoublings) + c.jitter()
	c.elections++
	c.raise(c.ballot)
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

// promised handles Promise: it remembers the entry with the highest ballot for each position.
func (c *Core) promised(m Message) {
	v := c.answering(m, preparing)
	if v == nil || slices.ContainsFunc(m.Entries, func(e Entry) bool { return e.Position >= m.Chosen+maxAhead }) {
		return // not expected, or nothing that a replica sends
	}
	v.granted, v.chosen = true, m.Chosen
	for _, e := range m.Entries {
		if old, ok := c.reported[e.Position]; !ok || old.Ballot < e.Ballot {
			c.reported[e.Position] = e
		}
	}
	c.fetchIfBehind(m)
	c.leadIfPromised()
}

// answering returns the voter that sent m, if m is its first answer to the current step of the
// attempt.
func (c *Core) answering(m Message, step role) *voter {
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

// leadIfPromised begins to lead once a quorum has promised and this replica has fetched all entries
// that one of them knows to be chosen.
//
// Any entry beyond those may have been chosen too, if a quorum has it. So the leader proposes the
// entry with the highest ballot again for each position, and Nop for the holes between: nothing can
// have been chosen there, or a promise would contain it. Behind a change of the members other
// voters may have decided. The leader stops there, and continueWithMembers has the new voters elect
// somebody.
func (c *Core) leadIfPromised() {
	behind := slices.ContainsFunc(c.voters, func(v *voter) bool { return v.granted && v.chosen > c.state.Chosen })
	if behind || c.grants() < c.state.Members.Quorum() {
		return
	}
	reported := c.reported
	last, any := uint64(0), false
	for p := range reported {
		if p >= c.state.Chosen {
			last, any = max(last, p), true
		}
	}
	c.become(leading, c.ballot)
	c.elections = 0
	c.leader, c.leaderAddr = c.cfg.ID, c.cfg.Addr // so that turn lets the others go first afterwards
	c.end = c.state.Chosen
	for _, v := range c.voters {
		v.next, v.low, v.high, v.movedAt = c.end, c.end, c.end, c.now
	}
	for any && c.end <= last && !c.changing {
		e, ok := reported[c.end]
		if !ok {
			e.Kind = Nop
		}
		c.propose(e.Kind, e.Data)
	}
	c.start = c.end
	c.lead()
}

// turn returns how many ticks this replica waits for others to be elected when the leader is gone.
// The voters take turns in the order of their addresses, beginning behind the old leader. So they rarely
// compete, and clients can guess the next leader.
func (c *Core) turn() uint64 {
	at := func(id ID) (place int) {
		own, ok := c.state.Members.Find(id)
		if !ok {
			return -1
		}
		for _, m := range c.state.Members.Members {
			if m.Addr < own.Addr {
				place++
			}
		}
		return place
	}
	n := max(1, len(c.state.Members.Members))
	return turnTicks * uint64((at(c.cfg.ID)-at(c.leader)-1+2*n)%n)
}

// jitter returns a random number of ticks to wait after an election that failed, so that the same
// candidates don't compete again.
func (c *Core) jitter() uint64 {
	return c.rng.Uint64N(2*uint64(max(1, len(c.state.Members.Members))) - 1)
}
