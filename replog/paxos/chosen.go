package paxos

// This file applies chosen entries to the replica's state, and lets a replica that has fallen
// behind fetch them from another replica.

import "encoding/binary"

// apply records that e is chosen. Entries take effect in order, so e must be at state.Chosen, the
// first position that is not yet known to be chosen.
func (c *Core) apply(e Entry) {
	c.accepted.remove(e.Position)
	c.state.Chosen = e.Position + 1
	switch e.Kind {
	case Truncate:
		if to, ok := ParseTruncate(e.Data); ok && to > c.state.Begin && to <= e.Position {
			c.state.Begin, c.unsaved = to, true
		}
	case Members:
		if m, err := ParseMembership(e.Data); err == nil {
			m.Since = e.Position
			c.adopt(m)
		}
	case Nop:
		if s := sealOf(e); s != "" {
			c.setLineage(c.state.Lineage.with(s))
		}
	case Data: // the log's readers apply these
	}
}

// TruncateTo returns the Data of a Truncate entry that removes all positions below the given one.
func TruncateTo(position uint64) []byte { return binary.BigEndian.AppendUint64(nil, position) }

// ParseTruncate decodes the result of TruncateTo. It returns false if b is malformed.
func ParseTruncate(b []byte) (uint64, bool) {
	if len(b) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(b), true
}

// adopt switches to membership m if it is newer than the current one. A leader continues with the
// new voters if it can. A candidate starts over, because its promises came from the old voters.
func (c *Core) adopt(m Membership) {
	// Since is the position of the entry that set a membership, or 0 for the initial one. A replica
	// without members takes any membership, even that one.
	if m.Since <= c.state.Members.Since && len(c.state.Members.Members) > 0 {
		return
	}
	c.state.Members, c.unsaved = m, true
	if c.role == leading {
		c.continueWithMembers()
	} else if c.role != follower {
		c.becomeFollower()
	}
}

// fetchIfBehind asks the sender of m for chosen entries if it knows of more than this replica,
// unless an earlier Fetch is still outstanding.
func (c *Core) fetchIfBehind(m Message) {
	if m.Chosen <= c.state.Chosen || c.now < c.fetchDeadline {
		return
	}
	c.fetchDeadline = c.now + resendTicks
	c.sendAfterSave(m.Addr, Message{Type: Fetch, Low: c.state.Chosen})
}

// handleChosen applies the entries of a Chosen message, the answer to a Fetch.
//
// Accepting an entry implies a promise that is not saved separately: after a restart, New derives it
// from the ballots of the accepted entries. A fetched entry is stored with its original ballot, so
// it may overwrite an entry with a higher ballot that was the only record of such a promise. The
// state, which contains the promise, is therefore saved together with the fetched entries.
func (c *Core) handleChosen(m Message) {
	if m.Begin > c.state.Chosen { // the sender truncated the positions in between, so they were chosen
		for p := range c.accepted.entries {
			if p < m.Begin {
				c.accepted.remove(p)
			}
		}
		c.state.Begin, c.state.Chosen, c.unsaved = m.Begin, m.Begin, true
		if c.state.Lineage.end() <= m.Begin { // the skipped entries may contain seals
			c.setLineage(m.Lineage)
		}
		// The skipped entries may have changed the voters, so take the sender's membership.
		if m.Members.check() == nil && len(m.Members.Members) > 0 {
			c.adopt(m.Members)
		}
	}
	for i, e := range m.Entries {
		if e.Position != m.Low+uint64(i) {
			return // malformed message
		}
		if e.Position == c.state.Chosen {
			c.out.Entries = append(c.out.Entries, e)
			c.unsaved = true
			c.apply(e)
		}
	}
	c.fetchDeadline = c.now // the Fetch was answered, so allow the next one at once
	c.fetchIfBehind(m)
	switch {
	case c.role == preparing: // the candidate may have been waiting for these entries
		c.electionAt = max(c.electionAt, c.now+resendTicks)
		c.leadIfPromised()
	case c.role == leading && c.state.Chosen > c.end: // another leader wrote beyond this one's last proposal
		c.becomeFollower()
	}
}
