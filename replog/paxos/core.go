package paxos

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"mezzo/internal/assert"
)

// role is what a replica does beside accepting and learning.
type role uint8

const (
	follower  role = iota // proposes nothing
	preVoting             // has sent PreVote and waits for a quorum of PreVoteOK
	preparing             // has sent Prepare and waits for a quorum of Promise
	leading               // proposes entries at its ballot
)

// Core is one replica's part of the protocol. It is not safe for concurrent use: one goroutine owns
// it, calls its methods, and does what Ready returns after each of them.
type Core struct {
	cfg Config     // the settings; SetPeers can replace Peers
	rng *rand.Rand // draws the delays between elections; seeded by Config.Seed
	now uint64     // the tick of the last call of Tick; it never decreases
	out Ready      // what the next Ready returns, but for the fields that are taken from state

	// Acceptor: what this replica has promised and accepted.

	// state is the newest state. What is on disk may be older until the shell has saved the last
	// Ready, and then only in ways that State allows.
	state State
	// unsaved is set when the next Ready must contain state.
	unsaved bool
	// savedChosen is state.Chosen as of the last Ready that contained state. Ready saves the state
	// again when Chosen is far beyond it, so that a restart reads only a short part of the log.
	savedChosen uint64
	// accepted holds the entries that are accepted and not known to be chosen. All are at
	// state.Chosen or above, at ballots not above state.Promised.
	accepted entrySet
	// run describes the positions [low, high) at which this replica has stored what the leader of
	// ballot proposed, without a hole. Only there may it trust the Chosen in that leader's
	// messages: elsewhere it may hold an older leader's entry, which was never chosen. The ballot is
	// not above state.Promised.
	run struct {
		ballot    Ballot
		low, high uint64
	}

	// Lease that this replica has granted as a voter.

	// leader and leaderAddr are those of the replica that sent the last Accept, or of this one if it
	// led after that.
	leader     ID
	leaderAddr string
	// leaseEnd is the tick before which this replica promises nothing to anybody but leader.
	leaseEnd uint64
	// early is a PreVote that arrived shortly before leaseEnd, and is answered then. It is zero if there
	// is none, or if the leader has renewed its lease since.
	early candidacy
	// graced is set when the election was delayed by graceTicks because this replica had not run.
	// Only the next Accept resets it, so that a replica that is always slow still elects somebody.
	graced bool

	// Catching up.

	// fetchDeadline is the tick until which the answer to the last Fetch is awaited. No other Fetch
	// is sent before.
	fetchDeadline uint64

	// Candidate and leader.

	// contending is set while the shell wants this replica to lead.
	contending bool
	// highestBallot is the highest ballot that this replica has seen anywhere. The next attempt to
	// lead uses a higher one. It is at least state.Promised.
	highestBallot Ballot
	// electionAt is the tick at which a replica that does not lead starts the next election, or
	// gives up the current one and starts again.
	electionAt uint64
	// elections counts how often this replica sent Prepare since it last followed or became a
	// leader. Each election has twice the time of the one before, so that slow replicas elect a
	// leader in the end.
	elections uint64
	// endedBallot is the ballot of this replica's last term that has ended. What it proposed in
	// that term below endedChosen was chosen by then. The fate of the rest is unknown.
	endedBallot Ballot
	endedChosen uint64
	// attempt is the current attempt to lead, or the term if it has succeeded. Followers have the zero
	// value.
	attempt

	// Joining an ensemble.

	// emptyPeers are replicas that said Hello and belong to no ensemble, by address. If all Peers
	// are among them, the first Peer begins an ensemble.
	emptyPeers map[string]emptyPeer
	// foreignPeers has the tick at which each of Peers was last heard as part of an unrelated
	// ensemble. If that is true for half of the voters, this replica has the wrong disk.
	foreignPeers map[string]uint64
	// replaced is set for ever when this replica learns that its ensemble was recovered without it.
	// It then takes part in nothing any more.
	replaced bool
}

// attempt is what a replica knows while it has one role at one ballot. Each new role begins with an
// empty one, so that no answer to an earlier question can count for a later one.
type attempt struct {
	role   role
	ballot Ballot // of PreVote, Prepare and Accept; 0 for a follower
	since  uint64 // tick at which the role began

	// voters are the current members, as this replica sees them.
	voters []*voter
	// reported has, while preparing, the entry with the highest ballot of each position that the
	// promises contained.
	reported map[uint64]Entry

	// The rest is used while leading.

	// confirmed is set once a quorum has answered an Accept of this term. Until then the promises may be
	// out of date: the candidate may have been paused while another replica was elected.
	confirmed bool
	// end is the position of the next proposal.
	end uint64
	// start is the position at which the term begins: what is below was proposed by earlier
	// leaders. The replica counts as elected once all of that is chosen and the term is confirmed.
	// start ≤ end.
	start uint64
	// changing is set while a change of the members is proposed and not chosen. Nothing may be
	// proposed behind it meanwhile, since other voters decide there.
	changing bool
	// learners are the replicas without a vote that say Hello, and voters that moved to another
	// address.
	learners []learner
}

// voter is what a candidate or leader knows of a voter, itself included.
type voter struct {
	Member
	granted bool   // it answered the current PreVote or Prepare
	chosen  uint64 // the Chosen of its last message
	// [low, high) are the positions at which it has what this leader proposed on its disk. If low
	// is not above Chosen, it counts for the positions up to high.
	low, high uint64
	next      uint64 // first position that has yet to be sent, or sent again
	movedAt   uint64 // tick at which high last grew, or next was set back to send again
	sentAt    uint64 // tick of the last Accept
	// answered is the tick at which the newest message was sent that it has answered. The leader's
	// lease from this voter counts from there.
	answered uint64
	joinedAt uint64 // tick at which it became one of voters
}

// emptyPeer is a replica that has no ensemble yet.
type emptyPeer struct {
	id      ID
	heardAt uint64 // tick of its last Hello
}

// learner is a replica that copies the log and has no vote, or a voter at a new address.
type learner struct {
	id      ID
	addr    string
	since   uint64 // tick since which it was never silent for more than staleTicks
	heardAt uint64 // tick of its last message
	chosen  uint64 // the Chosen of that message
}

// New returns the core of a replica that continues from what is on its disk: its state, and the
// entries from State.Chosen on. Both are zero for an empty disk.
//
// Errors: ErrMalformed if the state or the configuration is not possible.
func New(cfg Config, state State, entries []Entry) (*Core, error) {
	cfg.setDefaults()
	if cfg.ID == (ID{}) || !slices.Contains(cfg.Peers, cfg.Addr) || cfg.LeaseTicks <= skewTicks {
		return nil, fmt.Errorf("replica %v at %q with a lease of %d ticks is not one of %q: %w",
			cfg.ID, cfg.Addr, cfg.LeaseTicks, cfg.Peers, ErrMalformed)
	}
	if err := state.Members.check(); err != nil {
		return nil, err
	}
	c := &Core{
		cfg: cfg, rng: rand.New(rand.NewPCG(cfg.Seed, cfg.Seed)), state: state, accepted: newEntrySet(),
		emptyPeers: map[string]emptyPeer{}, foreignPeers: map[string]uint64{},
	}
	for _, e := range entries {
		if e.Position >= state.Chosen {
			c.accepted.put(e)
		}
		c.state.Promised = max(c.state.Promised, e.Ballot)
	}
	c.highestBallot = c.state.Promised
	if !c.alone() { // before the restart it may have granted a lease that is still valid
		c.leaseEnd = cfg.LeaseTicks
	}
	c.electionAt = c.leaseEnd + c.turn()
	if state.Ensemble == (ID{}) && cfg.Voters == 1 {
		c.bootstrap()
	}
	return c, nil
}

// Tick tells the core the time, in ticks since New. A tick that is reported late makes the leases
// that this replica granted longer, which is safe; a tick must never be reported early.
func (c *Core) Tick(now uint64) {
	if now <= c.now {
		return
	}
	if now-c.now >= graceTicks && !c.graced {
		c.electionAt, c.graced = max(c.electionAt, now+graceTicks), true
	}
	c.now = now
	if c.state.Ensemble == (ID{}) {
		c.bootstrap()
	}
	c.sayHello()
	if c.early.addr != "" && c.now >= c.leaseEnd {
		c.send(c.early.addr, Message{Type: PreVoteOK, Ballot: c.early.ballot})
		c.early = candidacy{}
	}
	switch c.role {
	case leading:
		c.lead()
	case preparing:
		c.prepare() // again, in case messages were lost
		fallthrough
	default:
		if c.now >= c.electionAt {
			c.elect()
		}
	}
}

// Step handles a message from another replica, or one that this replica sent to itself.
func (c *Core) Step(m Message) {
	if m.Ensemble != c.state.Ensemble && m.Type != Hello && m.Type != Welcome {
		if m.Ensemble != (ID{}) && c.state.Ensemble != (ID{}) {
			c.refuse(m)
			if c.state.Ensemble.Replaces(m.Ensemble) { // the sender must learn that it was replaced
				c.send(m.Addr, Message{Type: Welcome, Members: c.state.Members})
			}
		}
		return
	}
	if c.replaced {
		return
	}
	switch m.Type {
	case Hello:
		c.hello(m)
	case Welcome:
		c.welcome(m)
	case PreVote:
		c.preVote(m)
	case PreVoteOK:
		c.preVoted(m)
	case Prepare:
		c.promise(m)
	case Promise:
		c.promised(m)
	case Accept:
		c.accept(m)
	case Accepted:
		c.acceptedBy(m)
	case Nack:
		c.outbid(m.Ballot)
	case Fetch:
		c.out.Serve = append(c.out.Serve, m)
	case Chosen:
		c.learn(m)
	case Resign:
		if m.Ballot == c.run.ballot && m.From == c.leader {
			c.leaseEnd, c.electionAt = c.now, c.now+c.turn()
		}
	}
}

// Ready returns what the shell must do now, and forgets it. See Ready for the order.
func (c *Core) Ready() Ready {
	if c.role == leading {
		c.replicate()
	}
	if len(c.out.Entries) > 0 && c.state.Chosen > c.savedChosen+uint64(c.cfg.WindowLength) {
		c.unsaved = true
	}
	r := c.out
	c.out = Ready{}
	if c.unsaved {
		s := c.state
		r.State, c.unsaved, c.savedChosen = &s, false, s.Chosen
	}
	r.Chosen, r.Begin = c.state.Chosen, c.state.Begin
	return r
}

// Contend tells the core whether this replica should try to lead. With false it withdraws from an
// election, so that it can't depose the leader that others elect meanwhile. A replica that leads
// already goes on; see Resign.
func (c *Core) Contend(would bool) {
	c.contending = would
	switch {
	case would:
		c.electionAt = min(c.electionAt, max(c.leaseEnd, c.now)+c.turn())
		if c.alone() && c.role == follower {
			c.elect() // there is nobody to wait for
		}
	case c.role == preVoting || c.role == preparing:
		c.follow()
	}
}

// SetPeers replaces Config.Peers. A list without this replica is ignored.
func (c *Core) SetPeers(peers []string) {
	if slices.Contains(peers, c.cfg.Addr) {
		c.cfg.Peers = slices.Clone(peers)
	}
}

// Peers returns Config.Peers, or the list that SetPeers replaced it with.
func (c *Core) Peers() []string { return slices.Clone(c.cfg.Peers) }

// State returns the newest state. It may not be saved yet.
func (c *Core) State() State { return c.state }

// Leader returns the address of the current leader as far as this replica knows, or "".
func (c *Core) Leader() string {
	switch {
	case c.role == leading:
		return c.cfg.Addr
	case c.now < c.leaseEnd:
		return c.leaderAddr
	}
	return ""
}

// GrantedLease returns the tick before which this replica helps to elect no other leader.
// Each message from the leader extends it.
func (c *Core) GrantedLease() uint64 { return c.leaseEnd }

// Elected returns the ballot at which this replica leads and the position at which its term began.
// Everything below that position is chosen and known here, and nothing was chosen above it before the
// term began. The ballot is 0 if this replica does not lead.
func (c *Core) Elected() (Ballot, uint64) {
	if c.role != leading || !c.confirmed || c.state.Chosen < c.start {
		return 0, 0
	}
	return c.ballot, c.start
}

// Ended returns the ballot of this replica's last term that has ended, and the position below which
// what it had proposed was chosen by then. Nobody knows yet what becomes of the rest.
func (c *Core) Ended() (Ballot, uint64) { return c.endedBallot, c.endedChosen }

// Progress returns the position below which each voter and learner knows everything to be chosen,
// by address. Only a leader knows it.
func (c *Core) Progress() map[string]uint64 {
	all := map[string]uint64{}
	for _, v := range c.voters {
		all[v.Addr] = v.chosen
	}
	for _, l := range c.learners {
		all[l.addr] = l.chosen
	}
	return all
}

// send sends a message at once. It must not tell others anything that relies on this replica's
// disk.
func (c *Core) send(to string, m Message) {
	c.out.Send = append(c.out.Send, c.Sign(to, m))
}

// sendAfterSave sends a message when all that this replica has promised and accepted is on its
// disk.
func (c *Core) sendAfterSave(to string, m Message) {
	c.out.SendAfter = append(c.out.SendAfter, c.Sign(to, m))
}

// Post sends a message of the shell: an answer to a Fetch, which Sign has completed.
func (c *Core) Post(m Message) { c.out.Send = append(c.out.Send, m) }

// Sign returns the message with the fields that all messages have.
func (c *Core) Sign(to string, m Message) Message {
	m.From, m.Addr, m.To, m.Ensemble, m.Chosen = c.cfg.ID, c.cfg.Addr, to, c.state.Ensemble, c.state.Chosen
	return m
}

// isVoter reports whether this replica may vote and lead. While it catches up to the newest
// membership that it was sent, it can't know whether it is still one of the voters.
func (c *Core) isVoter() bool {
	_, ok := c.state.Members.Find(c.cfg.ID)
	return ok && !c.replaced && c.state.Chosen > c.state.Members.Since
}

// alone reports whether this replica is the only voter.
func (c *Core) alone() bool {
	m := c.state.Members.Members
	return len(m) == 1 && m[0].ID == c.cfg.ID
}

// Check panics unless all invariants hold. Tests call it after each step.
func (c *Core) Check() {
	promised, chosen := c.state.Promised, c.state.Chosen
	bytes := 0
	for p, e := range c.accepted.entries {
		assert.That(p == e.Position && p >= chosen, "entry of position %d is at %d, chosen %d", e.Position, p, chosen)
		assert.That(e.Ballot <= promised, "entry of ballot %x is above the promised %x", e.Ballot, promised)
		bytes += len(e.Data)
	}
	assert.That(bytes == c.accepted.bytes, "accepted entries have %d bytes, counted %d", bytes, c.accepted.bytes)
	assert.That(c.run.low <= c.run.high && c.run.ballot <= promised, "run %+v with promised %x", c.run, promised)
	assert.That(c.state.Begin <= chosen, "begin %d is above chosen %d", c.state.Begin, chosen)
	assert.That(c.highestBallot >= promised, "highest ballot %x is below the promised %x", c.highestBallot, promised)
	switch c.role {
	case preparing:
		assert.That(c.ballot <= promised, "prepares %x, promised %x", c.ballot, promised)
	case leading:
		assert.That(c.ballot == promised, "leads at %x, promised %x", c.ballot, promised)
		assert.That(c.start <= c.end, "term starts at %d, behind its end %d", c.start, c.end)
	case follower, preVoting:
	}
}
