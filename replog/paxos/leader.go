package paxos

// This file implements the leader: it proposes and replicates entries, determines when they are
// chosen, and tracks its lease.
//
// Positions below c.state.Chosen are chosen, and those from there up to c.end are only proposed. Each
// voter v has saved this leader's entries at [v.low, v.high), and v.next is the first position still
// to be sent to it. Times are in ticks: v.ackedTick is when the leader sent the newest message that
// v has answered, and c.since is when this replica became the leader.

import "slices"

// propose proposes an entry at the next position and returns the position. The leader accepts it
// itself; replicate sends it to the others.
func (c *Core) propose(k Kind, data []byte) uint64 {
	e := Entry{Position: c.end, Ballot: c.ballot, Kind: k, Data: data}
	c.accepted.put(e)
	c.out.Entries = append(c.out.Entries, e)
	c.end++
	c.changing = k == Members // a membership change blocks further proposals until it is chosen
	return e.Position
}

// CanPropose reports whether Propose would accept an entry now: this replica leads, no membership
// change is under way, and the entries that are not chosen yet stay below the limits on their size
// and number (the window).
func (c *Core) CanPropose() bool {
	b, _ := c.Elected()
	return b != 0 && !c.changing && c.accepted.bytes < c.cfg.WindowBytes && len(c.accepted.entries) < c.cfg.WindowLength
}

// Propose appends an entry to the log and returns its position, or false if CanPropose is false.
//
// The entry is chosen once State().Chosen is above the position while Elected still returns the
// same ballot. If the term ends first, see Ended: the next leader decides what becomes of the
// entry.
func (c *Core) Propose(k Kind, data []byte) (uint64, bool) {
	if !c.CanPropose() {
		return 0, false
	}
	return c.propose(k, data), true
}

// tickLeader does the leader's periodic work: it sends heartbeats and schedules unacknowledged
// entries to be resent. The leader steps down instead if it has lost its quorum, or if at least half
// of the expected voters belong to an unrelated ensemble.
func (c *Core) tickLeader() {
	if c.now >= c.abandonAt() || c.inWrongEnsemble() {
		c.becomeFollower()
		return
	}
	for _, v := range c.voters {
		// If sent entries remain unacknowledged for too long, rewind v.next so that replicate resends
		// them.
		if v.high < v.next && c.now-v.movedAt >= resendTicks {
			v.next, v.movedAt = max(v.high, c.state.Chosen), c.now
		}
		if v.ID == c.cfg.ID {
			v.ackedTick = c.now
			c.confirm()
		} else if c.now == c.since || c.now-v.sentAt >= heartbeatTicks {
			c.heartbeat(v.Addr)
			v.sentAt = c.now
		}
	}
	if c.now%heartbeatTicks == 0 {
		c.manageLearners()
	}
}

// heartbeat sends an Accept without entries. It renews the lease and reports what is chosen.
func (c *Core) heartbeat(addr string) {
	c.send(addr, Message{Type: Accept, Ballot: c.ballot, Stamp: c.now, Leeway: c.patience.leeway})
}

// replicate sends each voter the proposed entries that it was not sent yet, in messages of about
// BatchBytes. The leader's own vote is an Accepted to itself, which is delivered when its disk has
// the entries.
func (c *Core) replicate() {
	for _, v := range c.voters {
		v.next = max(v.next, c.state.Chosen)
		if v.ID == c.cfg.ID {
			if v.next < c.end {
				c.sendAfterSave(v.Addr, Message{Type: Accepted, Ballot: c.ballot, Low: v.low, High: c.end, Stamp: c.now})
				v.next = c.end
			}
			continue
		}
		for v.next < c.end {
			m := Message{Type: Accept, Ballot: c.ballot, Low: v.next, Stamp: c.now, Leeway: c.patience.leeway}
			for bytes := 0; v.next < c.end && (bytes == 0 || bytes < c.cfg.BatchBytes); v.next++ {
				e := c.accepted.entries[v.next]
				m.Entries = append(m.Entries, e)
				bytes += len(e.Data) + 1 // empty entries count too
			}
			c.send(v.Addr, m)
			v.sentAt = c.now
		}
	}
}

// handleAccepted records which positions the voter has saved, and applies the entries that are now
// chosen.
func (c *Core) handleAccepted(m Message) {
	if c.role != leading || m.Ballot != c.ballot {
		return
	}
	c.answerDoubt(m)
	i := slices.IndexFunc(c.voters, func(v *voter) bool { return v.ID == m.From })
	if i < 0 {
		c.recordLearner(m)
		return
	}
	v := c.voters[i]
	renewed := c.renewedAt()
	v.ackedTick, v.chosen = max(v.ackedTick, min(m.Stamp, c.now)), max(v.chosen, m.Chosen)
	if renewed > 0 && c.renewedAt() > renewed {
		c.patience.noteRenewal(c.now, c.now-renewed, c.cfg.LeaseTicks)
	}
	c.confirm()
	switch {
	case m.Gap: // resend from the gap, but at most once per tick, because many answers may report the same gap
		if resendFrom := max(m.High, c.state.Chosen); resendFrom < v.next && c.now > v.movedAt {
			v.next, v.movedAt = resendFrom, c.now
		}
	case m.Low > v.low && m.High > v.high: // the voter skipped chosen positions and started a new range
		v.low, v.high, v.movedAt = m.Low, m.High, c.now
	case m.Low == v.low && m.High > v.high: // the voter extended its range
		v.high, v.movedAt = m.High, c.now
	}
	c.choose()
}

// confirm marks the term as confirmed once a quorum has answered one of its Accepts. None of those
// voters had promised a higher ballot when it answered, so no later leader had been elected yet.
func (c *Core) confirm() { c.confirmed = c.confirmed || c.renewedAt() >= c.since }

// renewedAt returns when leader c sent the newest message that a quorum has answered; 0 if there is none.
func (c *Core) renewedAt() uint64 {
	return c.quorumTick(func(v *voter) uint64 { return v.ackedTick })
}

// choose applies the positions that a quorum has accepted at this leader's ballot. Only those of this
// ballot count, as in Raft: an older entry on a quorum of disks may still be replaced.
func (c *Core) choose() {
	ends := make([]uint64, 0, MaxMembers)
	for _, v := range c.voters {
		if v.low <= c.state.Chosen { // otherwise the voter may lack the next position
			ends = append(ends, v.high)
		}
	}
	quorum := c.state.Members.Quorum()
	if len(ends) < quorum {
		return
	}
	// A quorum has saved everything below the quorum-th highest end: 7, for the ends 4, 7 and 9 of
	// three voters.
	slices.Sort(ends)
	// A chosen entry may change the members or end the term, so role is checked in each iteration.
	for end := min(ends[len(ends)-quorum], c.end); c.state.Chosen < end && c.role == leading; {
		c.apply(c.accepted.entries[c.state.Chosen])
	}
}

// LeaseEnd returns the tick before which no other replica can be the leader, or 0 if this replica
// does not lead or was not answered by a quorum yet.
//
// A quorum of voters has received a message that was sent at some tick s or later, and promises
// nobody else anything for LeaseTicks after that. A new leader would need one of them. So the lease
// is s + LeaseTicks, less skewTicks because the voters' clocks may run faster.
func (c *Core) LeaseEnd() uint64 {
	if b, _ := c.Elected(); b == 0 {
		return 0
	}
	if c.Resting() { // a replica that makes contact now gets no vote before the end of its trial
		return c.now + trialTicks
	}
	if c.alone() {
		return c.now + c.cfg.LeaseTicks - skewTicks
	}
	if s := c.renewedAt(); s > 0 {
		return s + c.cfg.LeaseTicks - skewTicks
	}
	return 0
}

// Resting reports whether replica c leads a log that has no other replica, and expects none. It then needs a Tick only every
// RestTicks, to renew its lease, and before each message.
func (c *Core) Resting() bool {
	if b, _ := c.Elected(); b == 0 || c.changing || len(c.learners) > 0 {
		return false
	}
	return c.alone() && c.cfg.Voters == 1 && c.state.Members.Members[0].Addr == c.cfg.Addr
}

// contactEnd returns the tick at which the leader loses contact with its quorum unless more answers
// arrive. From then on it answers other candidates' PreVote and Prepare, since the voters may elect
// a new leader anyway. Voters that were just added count as if they had answered.
func (c *Core) contactEnd() uint64 {
	if c.alone() {
		return c.now + 1
	}
	return c.quorumTick(func(v *voter) uint64 { return max(v.ackedTick, v.joinedAt) }) + c.cfg.LeaseTicks - skewTicks
}

// quorumTick returns the latest tick that a quorum of voters has reached.
func (c *Core) quorumTick(tick func(*voter) uint64) uint64 {
	ticks := make([]uint64, 0, MaxMembers)
	for _, v := range c.voters {
		ticks = append(ticks, tick(v))
	}
	slices.Sort(ticks)
	return ticks[len(ticks)-c.state.Members.Quorum()]
}

// abandonAt returns the tick at which the leader steps down unless more answers arrive. Normally
// that is abandonLeases lease periods after it loses contact with its quorum. If its term has not
// begun yet (see Elected), it steps down as soon as it loses contact: another replica could then be
// elected, so the entries that the voters reported in their promises may be stale.
func (c *Core) abandonAt() uint64 {
	if b, _ := c.Elected(); b == 0 {
		return c.contactEnd()
	}
	return c.contactEnd() + abandonLeases*c.cfg.LeaseTicks + c.patience.ticks(c.now, c.patience.leeway)
}

// Resign ends this replica's term or candidacy, and it does not contend any more. The others need
// not wait for its lease to end. Entries that are not chosen yet may or may not be chosen by the
// next leader.
func (c *Core) Resign() {
	c.contending = false
	c.saveChosen()
	if c.role == leading {
		for _, v := range c.voters {
			c.send(v.Addr, Message{Type: Resign, Ballot: c.ballot})
		}
	}
	c.becomeFollower()
}
