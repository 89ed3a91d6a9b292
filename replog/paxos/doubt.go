package paxos

// This file handles a replica that is in doubt: its disk may have lost entries that it acknowledged.
//
// Say a and b have saved x, so x is chosen. Then a stops, and b's disk loses x. If b and c elected a
// leader, no promise would report x, and another entry would take its position. So the promise of b
// does not count as evidence that nothing was chosen, and the election waits for a.
//
// A replica in doubt still knows its promised ballot, of which the shell keeps a second copy. So it
// can accept entries like any voter. It asks the leader where the leader's proposals end. Whatever it
// lost had that leader's ballot or a lower one, so it is either below that end or can never be chosen.
// The doubt is over when the replica has the chosen entries up to there.

// doubt is the progress of a replica toward clearing State.Doubt. It is zero unless that is set.
type doubt struct {
	// nonce is a random number that the leader's answer must repeat. An answer from before the last
	// restart would not cover the entries that were accepted and lost after it.
	nonce uint64
	// end is the answer of the leader of Core.run.ballot; 0 until it has arrived.
	end uint64
}

// mayElect reports whether the voters that have answered the current step are enough to elect this
// replica.
//
// If too many voters are in doubt, it takes all of them: waiting can't bring up another copy then.
// That is not so if there are fewer voters than configured, because the lost entries may have added the
// missing ones.
func (c *Core) mayElect() bool {
	if c.coversEveryQuorum() {
		return c.grants() >= c.state.Members.Quorum()
	}
	return c.grants() == len(c.voters) && len(c.voters) >= c.cfg.Voters
}

// coversEveryQuorum reports whether each possible quorum contains a voter that has answered and is
// not in doubt. Then the promises include every chosen entry.
func (c *Core) coversEveryQuorum() bool {
	unknown := 0
	for _, v := range c.voters {
		if !v.granted || v.inDoubt {
			unknown++
		}
	}
	return unknown < c.state.Members.Quorum()
}

// askForEnd takes the leader's answer from an Accept, if it has one. It returns the Doubt field of
// the reply, which repeats the question until it is answered.
func (d *doubt) askForEnd(m Message) uint64 {
	if d.nonce != 0 && m.Doubt == d.nonce {
		d.end = m.High
	}
	if d.end > 0 {
		return 0
	}
	return d.nonce
}

// answerDoubt sends the end of this leader's proposals to a replica that asks for it in an Accepted.
// Before the term has begun, more inherited entries may follow a membership change.
func (c *Core) answerDoubt(m Message) {
	if b, _ := c.Elected(); b != 0 && m.Doubt != 0 {
		c.send(m.Addr, Message{Type: Accept, Ballot: c.ballot, Stamp: c.now, Doubt: m.Doubt, High: c.end, Leeway: c.patience.leeway})
	}
}

// endDoubt clears State.Doubt once this replica has caught up with a leader, or its own term has begun.
func (c *Core) endDoubt() {
	b, _ := c.Elected()
	caughtUp := c.doubt.end > 0 && c.state.Chosen >= c.doubt.end
	if c.state.Doubt && (b != 0 || caughtUp) {
		c.state.Doubt = false
		c.doubt = doubt{}
		c.unsaved = true
	}
}
