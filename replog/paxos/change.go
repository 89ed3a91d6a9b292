package paxos

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// heardLearner registers the sender of m as a learner, if this replica leads and the sender has no
// vote at its address.
func (c *Core) heardLearner(m Message) {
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

// tendLearners sends learners the end of the log, and gives them a vote when they may have one.
//
// If a new replica answers at the address of a silent voter, that voter has lost its disk. The old
// vote is removed first: otherwise a quorum from before and one from after the change might have no
// replica in common.
//
// Four voters survive no more losses than three, and two survive none. So an odd number of voters
// grows by two at once, unless the configuration asks for an even one. A lone master never depends
// on a second one that came and left.
func (c *Core) tendLearners() {
	c.learners = slices.DeleteFunc(c.learners, func(l learner) bool { return l.heardAt+staleTicks < c.now })
	if me, _ := c.state.Members.Find(c.cfg.ID); me.Addr != c.cfg.Addr {
		_ = c.change(c.state.Members.moved(c.cfg.ID, c.cfg.Addr))
	}
	ready := 0
	for _, l := range c.learners {
		if c.mayVote(l) == nil {
			ready++
		}
	}
	members := len(c.state.Members.Members)
	grow := members%2 == 0 || members+1 == c.cfg.Voters || ready > 1
	for _, l := range c.learners {
		c.heartbeat(l.addr)
		at, taken := c.state.Members.At(l.addr)
		_, member := c.state.Members.Find(l.id)
		switch { // a change that is refused now is tried again at the next heartbeat
		case taken && at.ID != l.id && c.lives(at.ID): // a late message of the disk that was there before
		case taken && at.ID != l.id:
			_ = c.change(c.state.Members.without(at.ID))
		case member && !taken:
			_ = c.change(c.state.Members.moved(l.id, l.addr))
		case !member && grow:
			_ = c.Add(l.addr)
		}
	}
}

// Errors of changes of the members.
var (
	ErrNotLeading = errors.New("this replica does not lead")
	ErrChanging   = errors.New("another change is under way")
	ErrUnknown    = errors.New("no such replica")
	ErrLimit      = errors.New("not possible with so many members")
)

// Add proposes to give the learner at an address a vote. The leader's Config.Peers must name it,
// and it must have stayed for a while and know nearly all chosen entries.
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
	return c.change(c.state.Members.with(c.learners[i].id, addr))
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
	case n >= c.cfg.Voters, n == MaxMembers, c.state.Members.Slots == 1<<slotBits-1:
		return fmt.Errorf("add %q to %d members, slot %d, of a leader that was started for %d: %w",
			l.addr, n, c.state.Members.Slots, c.cfg.Voters, ErrLimit)
	case l.chosen+uint64(c.cfg.WindowLength) < c.state.Chosen:
		return fmt.Errorf("add %q, which knows of %d positions of %d: %w", l.addr, l.chosen, c.state.Chosen, ErrChanging)
	case l.since+trialTicks > c.now:
		return fmt.Errorf("add %q, which came a moment ago: %w", l.addr, ErrChanging)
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
	case c.lives(m.ID) && slices.Contains(c.cfg.Peers, addr):
		return fmt.Errorf("remove %q, which runs and is one of the leader's peers, so it would be added again: %w",
			addr, ErrLimit)
	}
	return c.change(c.state.Members.without(m.ID))
}

// lives reports whether a voter has answered not long ago.
func (c *Core) lives(id ID) bool {
	return slices.ContainsFunc(c.voters, func(v *voter) bool { return v.ID == id && v.answered+staleTicks >= c.now })
}

// change proposes a membership. It must differ from the current one in one voter at most, so that
// each quorum of the one has a voter in common with each quorum of the other.
func (c *Core) change(m Membership) error {
	if b, _ := c.Elected(); b == 0 {
		return ErrNotLeading
	}
	if _, ok := c.Propose(Members, m.Encode()); !ok {
		return ErrChanging
	}
	return nil
}

// continueWithMembers lets a leader go on after a change of the members was chosen. It stops leading
// if it is no longer a voter, or if the change was proposed by an earlier leader: behind it the new
// voters may have accepted entries that are not in the promises of the old ones, so there has to be
// another election.
func (c *Core) continueWithMembers() {
	c.changing = false
	if _, ok := c.state.Members.Find(c.cfg.ID); !ok || c.state.Chosen <= c.start {
		for _, v := range c.voters {
			c.send(v.Addr, Message{Type: Resign, Ballot: c.ballot})
		}
		c.follow()
		if ok {
			c.electionAt = c.now + 1
		}
		return
	}
	var voters []*voter
	for _, m := range c.state.Members.Members {
		m = c.located(m)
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
