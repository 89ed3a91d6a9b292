package paxos

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"mezzo/internal/assert"
)

// role is a replica's stage on the way to leadership. Replicas accept entries in every role.
type role uint8

const (
	follower  role = iota // proposes nothing
	preVoting             // has sent PreVote and waits for a quorum of PreVoteOK
	preparing             // has sent Prepare and waits for a quorum of Promise
	leading               // proposes entries at its ballot
)

// Core is one replica's part of the protocol. It is not safe for concurrent use: one goroutine owns
// it, calls its methods, and performs the work that Ready returns after each of them.
type Core struct {
	cfg Config     // the settings; SetPeers and SetVoters change them
	rng *rand.Rand // draws the delays between elections; seeded by Config.Seed
	now uint64     // the tick of the last call of Tick; it never decreases
	out Ready      // output for the next Ready, except for the fields that are taken from state

	// Acceptor: what this replica has promised and accepted.

	// state is the newest state. The copy on disk may lag until the shell has saved the last Ready.
	// After that only Promised and Chosen may lag, because a restart can recover both.
	state State
	// unsaved is set when the next Ready must contain state.
	unsaved bool
	// savedChosen is state.Chosen as of the last Ready that contained state. Ready saves the state
	// again when Chosen is far beyond it, so that a restart reads only a short part of the log.
	savedChosen uint64
	savedAt     uint64 // the tick of that Ready
	// accepted holds the entries that are accepted and not known to be chosen. All are at
	// state.Chosen or above, at ballots not above state.Promised.
	accepted entrySet
	// run is the unbroken range of positions [low, high) at which this replica has stored the
	// proposals of one leader, identified by its ballot. When that leader declares positions chosen,
	// only the entries in this range may be taken as final. Elsewhere the replica may hold an older
	// leader's entry, which was never chosen. run.ballot ≤ state.Promised.
	run struct {
		ballot    Ballot
		low, high uint64
	}

	// Lease that this replica has granted as a voter.

	// leader and leaderAddr identify the sender of the last Accept, or this replica if it has led
	// since then.
	leader     ID
	leaderAddr string
	// leaseEnd is the tick before which this replica promises nothing to anybody but that leader.
	leaseEnd uint64
	// deferredPreVote is a PreVote that arrived shortly before leaseEnd and will be answered at
	// patienceEnd. It is zero if there is none, or if the leader has renewed its lease since.
	deferredPreVote candidacy
	// patience delays elections while the leader or this replica is slow.
	patience patience

	// Catching up.

	// fetchDeadline is the tick at which the last Fetch times out. No other Fetch is sent until
	// then.
	fetchDeadline uint64
	// doubt tracks how far this replica must catch up after its disk lost entries.
	doubt doubt

	// Candidate and leader.

	// contending is set while the shell wants this replica to lead.
	contending bool
	// highestBallot is the highest ballot that this replica has seen anywhere. The next attempt to
	// lead uses a higher one. It is at least state.Promised.
	highestBallot Ballot
	// electionAt is the tick at which a replica that does not lead starts the next election, or
	// gives up the current one and starts again.
	electionAt uint64
	// elections counts the elections in which this replica sent Prepare since it last followed or
	// became a leader. The timeout doubles with each one, so that slow replicas eventually elect a
	// leader.
	elections uint64
	// endedBallot is the ballot of this replica's last finished term. The entries that it proposed
	// below endedChosen were chosen during that term. The outcome of the rest is unknown.
	endedBallot Ballot
	endedChosen uint64
	// attempt is the current attempt to lead, or the term if it has succeeded. Followers have the zero
	// value.
	attempt

	// Joining an ensemble.

	// emptyPeers are replicas that sent Hello and belong to no ensemble, by address. Once all
	// configured peers are known to be empty, the one with the lowest address creates an ensemble.
	emptyPeers map[string]emptyPeer
	// foreignPeers maps the address of a peer to the tick at which it last sent a message as part of
	// an unrelated ensemble. If half of the voters did so recently, this replica probably has the
	// wrong directory, and must not lead.
	foreignPeers map[string]uint64
	// replaced is set permanently when this replica learns that `mezzo admin replog recover` has made a new
	// ensemble without it. The replica then stops taking part in the protocol.
	replaced bool
}

// attempt is the state of a replica in one role at one ballot. It is reset whenever the role
// changes, so that a reply from an earlier phase cannot count for a later phase.
type attempt struct {
	role   role
	ballot Ballot // of PreVote, Prepare and Accept; 0 for a follower
	since  uint64 // tick at which the role began

	// voters are the current members, as this replica sees them.
	voters []*voter
	// reported holds, for each position, the entry with the highest ballot in the promises received
	// so far. It is used while preparing.
	reported map[uint64]Entry

	// The rest is used while leading.

	// confirmed is set once a quorum has answered an Accept of this term. Until then the promises may be
	// out of date: the candidate may have been paused while another replica was elected.
	confirmed bool
	// end is the position of the next proposal.
	end uint64
	// start is the position at which the term begins. Lower positions were inherited from earlier
	// leaders. The replica counts as elected once they are all chosen and the term is confirmed.
	// start ≤ end.
	start uint64
	// changing is set while a membership change is proposed but not yet chosen. Nothing may be
	// proposed meanwhile, because later positions are decided by the new voters.
	changing bool
	// learners are the replicas without a vote that send Hello, and voters that moved to another
	// address.
	learners []learner
}

// voter tracks the progress of one voter for a candidate or leader, which also tracks itself.
type voter struct {
	Member
	granted bool   // it answered the current PreVote or Prepare
	inDoubt bool   // it was in doubt when it gave that answer
	chosen  uint64 // it knows all lower positions to be chosen, according to its last message
	// [low, high) are the positions at which the voter has saved this leader's entries. The voter
	// counts toward the quorum for them only if no gap separates them from the chosen positions.
	low, high uint64
	next      uint64 // first position that has yet to be sent, or sent again
	movedAt   uint64 // tick at which [low, high) last grew, or the leader last began to resend
	sentAt    uint64 // tick of the last Accept
	// ackedTick is the tick at which the leader sent the newest message that this voter has
	// answered. The lease from this voter is measured from that tick.
	ackedTick uint64
	joinedAt  uint64 // tick at which it was added to attempt.voters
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
	since   uint64 // tick of its first message; starts over after a gap of more than staleTicks
	heardAt uint64 // tick of its last message
	chosen  uint64 // it knows all lower positions to be chosen, according to that message
}

// New returns the core of a replica, restored from the contents of its disk: the state, and the
// entries from State.Chosen on. Both are zero for an empty disk.
//
// Errors: ErrMalformed if the state or the configuration is invalid.
func New(cfg Config, state State, entries []Entry) (*Core, error) {
	cfg.setDefaults()
	if cfg.ID == (ID{}) || !slices.Contains(cfg.Peers, cfg.Addr) || cfg.LeaseTicks <= skewTicks {
		return nil, fmt.Errorf("replica ID %v must not be zero, address %q must be one of %q, and lease of %d ticks must exceed %d: %w",
			cfg.ID, cfg.Addr, cfg.Peers, cfg.LeaseTicks, skewTicks, ErrMalformed)
	}
	if err := state.Members.check(); err != nil {
		return nil, err
	}
	c := &Core{
		cfg: cfg, rng: rand.New(rand.NewPCG(cfg.Seed, cfg.Seed)), state: state, savedChosen: state.Chosen, accepted: newEntrySet(),
		emptyPeers: map[string]emptyPeer{}, foreignPeers: map[string]uint64{},
	}
	for _, e := range entries {
		if e.Position >= state.Chosen {
			c.accepted.put(e)
		}
		// Accepting an entry implies a promise of its ballot, which the saved state may not show.
		c.state.Promised = max(c.state.Promised, e.Ballot)
	}
	c.highestBallot = c.state.Promised
	if state.Doubt {
		c.doubt.nonce = c.rng.Uint64() | 1 // never 0
		c.unsaved = true                   // the promise may have only one copy left
	}
	if !c.alone() { // before the restart it may have granted a lease that is still valid
		c.leaseEnd = cfg.LeaseTicks
	}
	c.electionAt = c.leaseEnd + c.electionDelay()
	if state.Ensemble == (ID{}) && cfg.Voters == 1 {
		c.bootstrap()
	}
	return c, nil
}

// Tick sets the core's time, in ticks since New. A tick must never be reported early. It may be reported late, except
// before the Step of an Accept: the lease that this replica then grants begins at the core's time.
func (c *Core) Tick(now uint64) {
	if now <= c.now {
		return
	}
	// A jump in time means that this process was paused. The leader's heartbeats may be queued, so
	// delay the election.
	if now-c.now >= graceTicks && !c.patience.graceUsed {
		c.electionAt, c.patience.graceUsed = max(c.electionAt, now+graceTicks), true
	}
	c.now = now
	if c.state.Ensemble == (ID{}) {
		c.bootstrap()
	}
	c.sayHello()
	if c.now%staleTicks == 0 {
		c.saveChosen()
	}
	if c.deferredPreVote.addr != "" && c.now >= c.patienceEnd() {
		c.send(c.deferredPreVote.addr, Message{Type: PreVoteOK, Ballot: c.deferredPreVote.ballot, Doubt: c.doubt.nonce})
		c.deferredPreVote = candidacy{}
	}
	switch c.role {
	case leading:
		c.tickLeader()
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
	// Only Hello and Welcome, by which replicas join, are handled across ensembles.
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
	if m.Ensemble == c.state.Ensemble && c.hasParted(m) {
		c.out.Parted = append(c.out.Parted, m.Addr)
		return
	}
	switch m.Type {
	case Hello:
		c.handleHello(m)
	case Welcome:
		c.handleWelcome(m)
	case PreVote:
		c.handlePreVote(m)
	case PreVoteOK:
		c.handlePreVoteOK(m)
	case Prepare:
		c.handlePrepare(m)
	case Promise:
		c.handlePromise(m)
	case Accept:
		c.handleAccept(m)
	case Accepted:
		c.handleAccepted(m)
	case Nack:
		c.handleNack(m.Ballot)
	case Fetch:
		c.out.Serve = append(c.out.Serve, m)
	case Chosen:
		c.handleChosen(m)
	case Resign:
		// If the current leader resigns, its lease ends now.
		if m.Ballot == c.run.ballot && m.From == c.leader {
			c.leaseEnd, c.electionAt = c.now, c.now+c.electionDelay()
			c.patience.withLeader = 0
		}
	}
}

// Ready returns and clears the work that has accumulated for the shell. The Ready type documents
// the order in which it must be done.
func (c *Core) Ready() Ready {
	if c.role == leading {
		c.replicate()
	}
	c.endDoubt()
	// Save Chosen now and then, to shorten restarts, but only when there is a write anyway.
	if len(c.out.Entries) > 0 && c.state.Chosen > c.savedChosen+uint64(c.cfg.WindowLength) {
		c.unsaved = true
	}
	if len(c.out.Entries) > 0 && c.now > c.savedAt { // at most once per tick
		c.saveChosen()
	}
	r := c.out
	c.out = Ready{}
	if c.unsaved {
		s := c.state
		r.State, c.unsaved, c.savedChosen, c.savedAt = &s, false, s.Chosen, c.now
	}
	r.Chosen, r.Begin = c.state.Chosen, c.state.Begin
	return r
}

// saveChosen lets the disk catch up with what this replica knows to be chosen, so that it still notices after a restart if the
// others have lost those entries.
func (c *Core) saveChosen() {
	c.unsaved = c.unsaved || c.state.Chosen > c.savedChosen && !c.alone()
}

// Contend sets whether this replica should try to lead. With false it withdraws from an election, so
// that it can't depose a leader that the others elect meanwhile. A replica that is already the
// leader keeps leading; see Resign.
func (c *Core) Contend(contend bool) {
	c.contending = contend
	switch {
	case contend:
		c.electionAt = min(c.electionAt, max(c.leaseEnd, c.now)+c.electionDelay())
		if c.alone() && c.role == follower {
			c.elect() // there is nobody to wait for
		}
	case c.role == preVoting || c.role == preparing:
		c.becomeFollower()
	}
}

// SetPeers replaces Config.Peers. A list without this replica is ignored.
func (c *Core) SetPeers(peers []string) {
	if slices.Contains(peers, c.cfg.Addr) {
		c.cfg.Peers = slices.Clone(peers)
	}
}

// SetVoters replaces Config.Voters.
func (c *Core) SetVoters(n int) { c.cfg.Voters = n }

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

// Ended returns the ballot of this replica's last finished term, and the position below which its
// proposals were chosen when the term ended. The outcome of later proposals is unknown.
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
	c.out.Send = append(c.out.Send, c.WithHeader(to, m))
}

// sendAfterSave queues a message to be sent once everything that this replica has promised and
// accepted is on disk.
func (c *Core) sendAfterSave(to string, m Message) {
	c.out.SendAfter = append(c.out.SendAfter, c.WithHeader(to, m))
}

// Post queues a message that the shell has built and passed through WithHeader: the answer to a Fetch.
func (c *Core) Post(m Message) { c.out.Send = append(c.out.Send, m) }

// WithHeader returns m with the header fields filled in: sender, receiver, ensemble, Chosen and Lineage.
func (c *Core) WithHeader(to string, m Message) Message {
	m.From = c.cfg.ID
	m.Addr = c.cfg.Addr
	m.To = to
	m.Ensemble = c.state.Ensemble
	m.Chosen = c.state.Chosen
	m.Lineage = c.state.Lineage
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
		assert.That(c.start <= c.end, "term starts at %d, after its end %d", c.start, c.end)
	case follower, preVoting:
	}
}
