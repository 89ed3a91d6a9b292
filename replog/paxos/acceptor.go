package paxos

import (
	"cmp"
	"maps"
	"slices"
)

// mayPromise reports whether this replica may promise a ballot to the sender of m. It may not while
// another replica may hold a lease from it: that one relies on being the only leader until then. A
// leader itself refuses others as long as it can still be certain to lead.
func (c *Core) mayPromise(m Message) bool {
	if c.role == leading && m.From != c.cfg.ID {
		return c.now >= c.contactEnd()
	}
	return c.now >= c.leaseEnd || m.From == c.leader
}

// promise answers Prepare. After the promise this replica ignores all lower ballots, so the entries
// in the answer are all that lower ballots can ever have got accepted here.
func (c *Core) promise(m Message) {
	if m.Ballot < c.state.Promised {
		c.send(m.Addr, Message{Type: Nack, Ballot: c.state.Promised})
		return
	}
	if !c.mayPromise(m) {
		return
	}
	if m.Ballot > c.state.Promised {
		c.raise(m.Ballot)
		c.unsaved = true
		// Give the candidate time to win, as Raft does. A competitor with a higher ballot would end its
		// term as soon as it begins.
		c.electionAt = max(c.electionAt, c.now+c.cfg.LeaseTicks/2+c.jitter())
	}
	c.sendAfterSave(m.Addr, Message{Type: Promise, Ballot: m.Ballot, Entries: c.accepted.sorted()})
}

// raise sets the promised ballot, which ends this replica's attempt at a lower one. The caller must
// make sure that the promise is saved before anybody relies on it: as part of the state, or by an
// entry of that ballot.
func (c *Core) raise(b Ballot) {
	c.state.Promised = b
	c.highestBallot = max(c.highestBallot, b)
	if c.role != follower && c.ballot < b {
		c.follow()
	}
}

// accept answers Accept: it stores the entries, if there are any, follows the sender as the leader,
// and renews the lease.
func (c *Core) accept(m Message) {
	if m.Ballot < c.state.Promised {
		c.send(m.Addr, Message{Type: Nack, Ballot: c.state.Promised})
		return
	}
	// The promise is not saved for itself. An entry saves it too, and a heartbeat's answer promises
	// nothing.
	if m.Ballot > c.state.Promised {
		c.raise(m.Ballot)
	}
	if c.run.ballot != m.Ballot {
		c.run.ballot, c.run.low, c.run.high = m.Ballot, 0, 0
	}
	if c.role == preVoting {
		c.follow()
	}
	c.leader, c.leaderAddr, c.elections, c.graced = m.From, m.Addr, 0, false
	c.leaseEnd, c.early = c.now+c.cfg.LeaseTicks, candidacy{}
	c.electionAt = c.leaseEnd + c.turn()
	reply := Message{Type: Accepted, Ballot: m.Ballot, Stamp: m.Stamp}
	if len(m.Entries) == 0 {
		c.send(m.Addr, reply)
	} else if c.extendRun(m) {
		reply.Low, reply.High = c.run.low, c.run.high
		c.sendAfterSave(m.Addr, reply)
	} else {
		reply.Gap, reply.High = true, c.run.high
		c.send(m.Addr, reply)
	}
	if c.run.low <= c.state.Chosen {
		for end := min(m.Chosen, c.run.high); c.state.Chosen < end; {
			c.apply(c.accepted.entries[c.state.Chosen])
		}
	}
	c.fetchIfBehind(m)
}

// extendRun stores the entries of an Accept and adds them to the run. It returns false, and the
// leader has to send again, if entries between the run and these are missing, or if this replica is
// so far behind that it must not take more.
//
// A run may start again behind a gap if the leader knows everything in the gap to be chosen. That is
// how a replica that was away accepts new entries at once, and fetches the old ones meanwhile.
func (c *Core) extendRun(m Message) bool {
	switch {
	case m.Low <= c.run.high && c.run.high > 0:
		if m.Low < c.run.low {
			return true // an old message, from before the run started again
		}
	case m.Low > m.Chosen:
		return false
	default:
		c.run.low, c.run.high = m.Low, m.Low
	}
	for i, e := range m.Entries {
		switch {
		case e.Position != m.Low+uint64(i) || e.Ballot != m.Ballot:
			return false // no replica sends that
		case e.Position < c.run.high:
			continue
		case c.accepted.bytes > 2*c.cfg.WindowBytes, e.Position >= c.state.Chosen+maxAhead:
			return false
		}
		if e.Position >= c.state.Chosen {
			c.accepted.put(e)
			c.out.Entries = append(c.out.Entries, e)
		}
		c.run.high = e.Position + 1
	}
	return true
}

// entrySet has at most one entry for each position.
type entrySet struct {
	entries map[uint64]Entry // by position
	bytes   int              // total size of all Data
}

func newEntrySet() entrySet { return entrySet{entries: map[uint64]Entry{}} }

// put adds an entry, in place of the one at its position.
func (s *entrySet) put(e Entry) {
	s.bytes += len(e.Data) - len(s.entries[e.Position].Data)
	s.entries[e.Position] = e
}

func (s *entrySet) remove(position uint64) {
	s.bytes -= len(s.entries[position].Data)
	delete(s.entries, position)
}

// sorted returns the entries by position.
func (s *entrySet) sorted() []Entry {
	return slices.SortedFunc(maps.Values(s.entries), func(a, b Entry) int { return cmp.Compare(a.Position, b.Position) })
}
