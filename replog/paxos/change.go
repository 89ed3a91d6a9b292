package paxos

// This file implements membership changes. The leader tracks learners (replicas that copy the log
// but do not vote), promotes them to voters, and removes voters. "Member" is another word for voter.
// A replica's ID is stored on its disk, so a replica that loses its disk returns with a new ID.

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// recordLearner adds or refreshes the sender of m as a learner. It does nothing if this replica is
// not the leader, or if the sender is already a voter at that address.
func (c *Core) recordLearner(m Message) {
	if n, _ := c.state.Members.Find(m.From); c.role != leading || n.Addr == m.Addr {
		return
	}
	i := slices.IndexFunc(c.learners, func(l learner) bool { return l.id == m.From })
	if i < 0 {
		if len(c.learners) >= MaxMembers {
			return
		}
		i = len(c.learners)
		c.learners = append(c.learners, learner{id: m.From, since: c.now})
	}
	l := &c.learners[i]
	l.addr, l.heardAt, l.chosen = m.Addr, c.now, m.Chosen
}

// manageLearners sends heartbeats to the learners, promotes those that are ready to vote, and
// updates the addresses of voters that have moved. The leader calls it every heartbeatTicks.
//
// If a new replica answers at the address of an unresponsive voter, that voter has lost its disk.
// The old voter is removed first, because otherwise a quorum from before the change and a quorum
// from after it might have no replica in common.
//
// Four voters tolerate no more failures than three, and two tolerate none. So an odd number of
// voters grows only when two learners are ready, or when just one is missing from the configured number.
// This keeps a lone master from depending on a second master that joined briefly and left.
func (c *Core) manageLearners() {
	c.learners = slices.DeleteFunc(c.learners, func(l learner) bool { return l.heardAt+staleTicks < c.now })
	// The leader itself may have restarted at a new address.
	if me, _ := c.state.Members.Find(c.cfg.ID); me.Addr != c.cfg.Addr {
		_ = c.proposeMembership(c.state.Members.withAddr(c.cfg.ID, c.cfg.Addr))
	}
	ready := 0
	for _, l := range c.learners {
		if c.mayVote(l) == nil {
			ready++
		}
	}
	numVoters := len(c.state.Members.Members)
	grow := numVoters%2 == 0 || numVoters+1 == c.cfg.Voters || ready > 1
	for _, l := range c.learners {
		c.heartbeat(l.addr)
		occupant, addrTaken := c.state.Members.At(l.addr)
		_, isVoter := c.state.Members.Find(l.id)
		switch { // a change that is refused now is tried again at the next heartbeat
		case addrTaken && occupant.ID != l.id && c.isAlive(occupant.ID): // a stale message from the previous disk at this address
		case addrTaken && occupant.ID != l.id: // the voter at this address has lost its disk
			_ = c.proposeMembership(c.state.Members.without(occupant.ID))
		case isVoter && !addrTaken: // a voter has moved to a new address
			_ = c.proposeMembership(c.state.Members.withAddr(l.id, l.addr))
		case !isVoter && grow:
			_ = c.Add(l.addr)
		}
	}
}

// Errors returned by membership changes.
var (
	ErrNotLeading = errors.New("this replica does not lead")
	ErrChanging   = errors.New("another change is in progress")
	ErrUnknown    = errors.New("no such replica")
	ErrLimit      = errors.New("membership change not allowed")
)

// Add proposes to promote the learner at addr to a voter. The learner must be in the leader's
// Config.Peers, must have been in contact for trialTicks, and must have nearly caught up.
//
// Errors: ErrNotLeading, ErrChanging, ErrUnknown, ErrLimit.
func (c *Core) Add(addr string) error {
	i := slices.IndexFunc(c.learners, func(l learner) bool { return l.addr == addr })
	if i < 0 {
		return fmt.Errorf("add %q, which never contacted the leader: %w", addr, ErrUnknown)
	}
	if err := c.mayVote(c.learners[i]); err != nil {
		return err
	}
	return c.proposeMembership(c.state.Members.with(c.learners[i].id, addr))
}

// mayVote returns nil if a learner can get a vote now, or else the reason why not. Any program that
// reaches a replica can become a learner, so the leader's configuration decides which addresses can
// vote.
func (c *Core) mayVote(l learner) error {
	n := len(c.state.Members.Members)
	switch {
	case !slices.Contains(c.cfg.Peers, l.addr):
		return fmt.Errorf("add %q, which is none of the replicas that the leader was started with (%s): %w",
			l.addr, strings.Join(c.cfg.Peers, ", "), ErrLimit)
	// Each new voter takes a slot, a number that makes its ballots unique. Slots are never reused.
	case n >= c.cfg.Voters, n == MaxMembers, c.state.Members.Slots == 1<<slotBits-1:
		return fmt.Errorf("add %q: too many members (%d now, %d slots used, leader configured for %d): %w",
			l.addr, n, c.state.Members.Slots, c.cfg.Voters, ErrLimit)
	case l.chosen+uint64(c.cfg.WindowLength) < c.state.Chosen:
		return fmt.Errorf("add %q, which is still catching up (at position %d of %d): %w", l.addr, l.chosen, c.state.Chosen, ErrChanging)
	case l.since+trialTicks > c.now:
		return fmt.Errorf("add %q, which has not been in contact for long enough: %w", l.addr, ErrChanging)
	}
	return nil
}

// Remove proposes to take the vote away from the member at an address.
//
// Errors: ErrNotLeading, ErrChanging, ErrUnknown, ErrLimit.
func (c *Core) Remove(addr string) error {
	m, ok := c.state.Members.At(addr)
	switch {
	case !ok:
		return fmt.Errorf("remove %q, which is not a member: %w", addr, ErrUnknown)
	case len(c.state.Members.Members) == 1:
		return fmt.Errorf("remove %q, the only member: %w", addr, ErrLimit)
	case c.isAlive(m.ID) && slices.Contains(c.cfg.Peers, addr):
		return fmt.Errorf("remove %q, which runs and is one of the leader's peers, so it would be added again: %w",
			addr, ErrLimit)
	}
	return c.proposeMembership(c.state.Members.without(m.ID))
}

// isAlive reports whether the voter has answered within the last staleTicks.
func (c *Core) isAlive(id ID) bool {
	return slices.ContainsFunc(c.voters, func(v *voter) bool { return v.ID == id && v.ackedTick+staleTicks >= c.now })
}

// proposeMembership proposes m as the new membership. It must differ from the current membership by
// at most one voter, so that every old quorum overlaps every new quorum.
func (c *Core) proposeMembership(m Membership) error {
	if b, _ := c.Elected(); b == 0 {
		return ErrNotLeading
	}
	if _, ok := c.Propose(Members, m.Encode()); !ok {
		return ErrChanging
	}
	return nil
}

// continueWithMembers updates the leader's voters after a membership change was chosen. The leader
// steps down if it is no longer a voter. It also steps down if an earlier leader proposed the
// change: the new voters may have accepted later entries that the old voters' promises did not
// report, so a new election is needed.
func (c *Core) continueWithMembers() {
	c.changing = false
	inherited := c.state.Chosen <= c.start // the change precedes this term
	if _, ok := c.state.Members.Find(c.cfg.ID); !ok || inherited {
		for _, v := range c.voters {
			c.send(v.Addr, Message{Type: Resign, Ballot: c.ballot})
		}
		c.becomeFollower()
		if ok { // still a voter, so start the new election at the next tick
			c.electionAt = c.now + 1
		}
		return
	}
	var voters []*voter
	for _, m := range c.state.Members.Members {
		m = c.withCurrentAddr(m)
		i := slices.IndexFunc(c.voters, func(v *voter) bool { return v.ID == m.ID })
		if i >= 0 {
			c.voters[i].Member = m
			voters = append(voters, c.voters[i])
		} else {
			voters = append(voters, &voter{Member: m, next: c.end, movedAt: c.now, joinedAt: c.now})
		}
	}
	c.voters = voters
	c.learners = slices.DeleteFunc(c.learners, func(l learner) bool { _, ok := c.state.Members.Find(l.id); return ok })
}
