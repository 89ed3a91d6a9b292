package paxos

// This file implements the acceptor's side of Paxos: how a replica answers Prepare and Accept.

import (
	"cmp"
	"maps"
	"slices"
)

// mayPromise reports whether this replica may promise a ballot to the sender of m. A leader refuses
// other candidates as long as it is in contact with a quorum. Any other replica refuses everyone but
// its leader until the lease ends, because that leader relies on being the only one.
func (c *Core) mayPromise(m Message) bool {
	if c.role == leading && m.From != c.cfg.ID {
		return c.now >= c.contactEnd()+c.patience.ticks(c.now, c.patience.leeway)
	}
	return c.now >= c.leaseEnd || m.From == c.leader
}

// handlePrepare answers a Prepare with a Promise or a Nack, or ignores it during another replica's
// lease. After the promise this replica rejects all lower ballots, so no lower ballot can add to the
// accepted entries that the Promise reports.
func (c *Core) handlePrepare(m Message) {
	if m.Ballot < c.state.Promised {
		c.send(m.Addr, Message{Type: Nack, Ballot: c.state.Promised})
		return
	}
	if !c.mayPromise(m) {
		return
	}
	if m.Ballot > c.state.Promised {
		c.raisePromise(m.Ballot)
		c.unsaved = true
		// Give the candidate time to win, as Raft does. A competitor with a higher ballot would end its
		// term as soon as it begins.
		c.electionAt = max(c.electionAt, c.now+c.cfg.LeaseTicks/2+uint64(c.patience.leeway)+c.jitter())
	}
	c.sendAfterSave(m.Addr, Message{Type: Promise, Ballot: m.Ballot, Entries: c.accepted.sorted(), Doubt: c.doubt.nonce})
}

// raisePromise sets the promised ballot to b, and aborts this replica's attempt to lead at a lower
// ballot. The caller must make sure that the promise is saved before another replica relies on it,
// either as part of the state or implicitly, by saving an entry with that ballot: after a restart,
// New raises the promise to the highest ballot of the accepted entries.
func (c *Core) raisePromise(b Ballot) {
	c.state.Promised = b
	c.highestBallot = max(c.highestBallot, b)
	if c.role != follower && c.ballot < b {
		c.becomeFollower()
	}
}

// handleAccept stores the entries of an Accept, if there are any, follows the sender as the leader,
// renews its lease and replies.
func (c *Core) handleAccept(m Message) {
	if m.Ballot < c.state.Promised {
		c.send(m.Addr, Message{Type: Nack, Ballot: c.state.Promised})
		return
	}
	// The state need not be saved here: a saved entry implies the promise, and the answer to a
	// heartbeat promises nothing.
	if m.Ballot > c.state.Promised {
		c.raisePromise(m.Ballot)
	}
	c.adoptLineage(m)
	// c.run is the contiguous range of positions received from one leader. A new ballot starts an
	// empty run.
	if c.run.ballot != m.Ballot {
		c.run.ballot, c.run.low, c.run.high = m.Ballot, 0, 0
		c.doubt.end = 0 // this leader's log may never get as long as the last one's
	} else {
		c.patience.noteRenewal(c.now, c.now+c.cfg.LeaseTicks-c.leaseEnd, c.cfg.LeaseTicks)
	}
	// There is a live leader, so abandon the election.
	if c.role == preVoting {
		c.becomeFollower()
	}
	// Follow the sender and renew its lease. Reset the election backoff, and drop any PreVote that was
	// waiting for the old lease to end.
	c.leader = m.From
	c.leaderAddr = m.Addr
	c.elections = 0
	c.patience.graceUsed = false
	c.leaseEnd, c.deferredPreVote = c.now+c.cfg.LeaseTicks, candidacy{}
	c.patience.withLeader = c.patience.ticks(c.now, m.Leeway)
	c.electionAt = c.patienceEnd() + c.electionDelay()
	reply := Message{Type: Accepted, Ballot: m.Ballot, Stamp: m.Stamp}
	reply.Doubt = c.doubt.askForEnd(m)
	if len(m.Entries) == 0 { // a heartbeat
		c.send(m.Addr, reply)
	} else if c.extendRun(m) {
		reply.Low, reply.High = c.run.low, c.run.high
		c.sendAfterSave(m.Addr, reply)
	} else {
		reply.Gap, reply.High = true, c.run.high
		c.send(m.Addr, reply)
	}
	// All positions below m.Chosen are chosen, but an entry from an earlier leader may hold a different
	// value. So apply only entries of the run, and only if the run leaves no gap after c.state.Chosen.
	if c.run.low <= c.state.Chosen {
		for end := min(m.Chosen, c.run.high); c.state.Chosen < end; {
			c.apply(c.accepted.entries[c.state.Chosen])
		}
	}
	c.fetchIfBehind(m)
}

// extendRun stores the entries of an Accept and adds them to c.run, the contiguous range of
// positions received from the current leader. It returns false if there is a gap between the run and
// the new entries, or if this replica is too far behind to buffer more. The leader must then resend
// them.
//
// The run may restart after a gap if the leader knows that every position in the gap is chosen. This
// lets a replica that was offline accept new entries at once while it fetches the old ones.
func (c *Core) extendRun(m Message) bool {
	// m.Low is the position of the first entry. The leader knows all positions below m.Chosen to be chosen.
	switch {
	case m.Low <= c.run.high && c.run.high > 0: // no gap after a non-empty run
		if m.Low < c.run.low {
			return true // a stale message, from before the run restarted
		}
	case m.Low > m.Chosen: // a gap with positions that may not be chosen
		return false
	default: // everything before the entries is chosen, so the run starts here
		c.run.low, c.run.high = m.Low, m.Low
	}
	for i, e := range m.Entries {
		switch {
		case e.Position != m.Low+uint64(i) || e.Ballot != m.Ballot:
			return false // malformed message
		case e.Position < c.run.high: // a duplicate
			continue
		case c.accepted.bytes > 2*c.cfg.WindowBytes, e.Position >= c.state.Chosen+maxAhead: // too far behind
			return false
		}
		// A position that is already chosen here extends the run without being stored again.
		if e.Position >= c.state.Chosen {
			c.accepted.put(e)
			c.out.Entries = append(c.out.Entries, e)
		}
		c.run.high = e.Position + 1
	}
	return true
}

// entrySet contains at most one entry for each position.
type entrySet struct {
	entries map[uint64]Entry // by position
	bytes   int              // total size of all Data
}

func newEntrySet() entrySet { return entrySet{entries: map[uint64]Entry{}} }

// put adds e, replacing any entry at the same position.
func (s *entrySet) put(e Entry) {
	s.bytes += len(e.Data) - len(s.entries[e.Position].Data)
	s.entries[e.Position] = e
}

func (s *entrySet) remove(position uint64) {
	s.bytes -= len(s.entries[position].Data)
	delete(s.entries, position)
}

// sorted returns the entries ordered by position.
func (s *entrySet) sorted() []Entry { return byPosition(s.entries) }

func byPosition(entries map[uint64]Entry) []Entry {
	return slices.SortedFunc(maps.Values(entries), func(a, b Entry) int { return cmp.Compare(a.Position, b.Position) })
}
