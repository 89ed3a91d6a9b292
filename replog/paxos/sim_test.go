package paxos

// This file contains a deterministic simulator for a whole ensemble. TestSim, at the end, drives it
// with random faults; TestScripts drives it with explicit commands.

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "simulate only this seed, and print its trace")
	seedsFlag = flag.Uint64("seeds", 300, "how many seeds to simulate")
	firstFlag = flag.Uint64("first", 1, "the first seed to simulate")
)

// disk is a replica's simulated disk. Writes wait in pending until they are synced.
type disk struct {
	id      ID
	state   State
	entries map[uint64]Entry
	pending []Ready
	earlier []disk // state and entries before each of the last writes, oldest first; see damage
	ballot  Ballot // the highest ballot ever saved; it survives damage, as in the durable mark of package wal
	lostEnd uint64 // position after the last chosen entry that damage took
}

// sync makes the n oldest pending writes durable.
func (d *disk) sync(n int) {
	for _, r := range d.pending[:n] {
		if r.State != nil || len(r.Entries) > 0 {
			d.remember()
		}
		if r.State != nil {
			d.state = *r.State
			d.ballot = max(d.ballot, r.State.Promised)
		}
		for _, e := range r.Entries {
			d.entries[e.Position] = e
			d.ballot = max(d.ballot, e.Ballot)
		}
		for p := range d.entries {
			if p < d.state.Begin {
				delete(d.entries, p)
			}
		}
	}
	d.pending = d.pending[n:]
}

// proposal is an append that a client waits for.
type proposal struct {
	position uint64
	data     string
}

// node is a simulated replica with its own disk and clock.
type node struct {
	addr        string
	disk        disk
	core        *Core   // nil while it is down
	rate        float64 // speed of its clock relative to sim.now
	startedAt   float64 // time of its tick 0
	pausedUntil float64 // it does not run before this time
	crashedAt   float64 // when it went down

	term    Ballot     // the ballot at which it leads, or 0
	waiting []proposal // its unacknowledged proposals, by ascending position
	readEnd uint64     // positions below this one were read from the disk and checked
}

// flight is a message in flight.
type flight struct {
	m         Message
	deliverAt float64 // earliest time of delivery
}

// sim is a whole ensemble on a fake network, disk and clock.
type sim struct {
	t       testing.TB
	rng     *rand.Rand
	trace   func(format string, args ...any)
	now     float64 // in ticks of a perfect clock
	nodes   []*node
	peers   []string
	flights []flight
	loss    float64            // probability that a message is dropped
	cut     map[[2]string]bool // broken links, as {from, to}
	serial  int                // counter for unique IDs and values

	chosen  map[uint64]string // position → kind and data
	acked   map[uint64]string // the chosen entries that were acknowledged to a client
	ballots map[Ballot]string // ballot → address of the replica elected with it
	faults  bool              // whether the network drops, duplicates and holds back messages
	begin   uint64

	proposedAt map[string]Ballot // kind and data → the ballot of the leader that appended it
	recoveries int               // how often an ensemble of several members was recovered
}

// newSim starts empty replicas with the addresses "a", "b" and so on. All of them contend.
func newSim(t testing.TB, seed uint64, replicas int) *sim {
	s := &sim{t: t, rng: rand.New(rand.NewPCG(seed, 1)), trace: func(string, ...any) {}, cut: map[[2]string]bool{},
		chosen: map[uint64]string{}, acked: map[uint64]string{}, ballots: map[Ballot]string{}, proposedAt: map[string]Ballot{}, begin: 1}
	for i := range replicas {
		s.peers = append(s.peers, string(rune('a'+i)))
	}
	for _, addr := range s.peers {
		n := &node{addr: addr}
		s.nodes = append(s.nodes, n)
		s.wipe(n)
		s.start(n)
	}
	return s
}

// id returns a new, unique ID.
func (s *sim) id() ID {
	s.serial++
	return ID{byte(s.serial >> 8), byte(s.serial), 1}
}

// wipe gives n an empty disk, and with it a new ID.
func (s *sim) wipe(n *node) {
	n.disk = disk{id: s.id(), entries: map[uint64]Entry{}}
	n.readEnd = 0
}

// start starts n from the contents of its disk, with a clock that is up to 4% slow or fast. Batches
// and windows are tiny, so that short histories reach their limits.
func (s *sim) start(n *node) {
	entries := slices.Collect(maps.Values(n.disk.entries))
	cfg := Config{ID: n.disk.id, Addr: n.addr, Peers: s.peers, Bootstrap: true, Ensemble: s.id(), Seed: s.rng.Uint64(),
		BatchBytes: 40, WindowLength: 16, WindowBytes: 400}
	core, err := New(cfg, n.disk.state, entries)
	if err != nil {
		s.t.Fatal(err)
	}
	n.core = core
	n.startedAt = s.now
	n.rate = 0.96 + 0.08*s.rng.Float64()
	n.term = 0
	n.waiting = nil
	core.Contend(true)
}

// crash stops n. A random prefix of its pending writes survives.
func (s *sim) crash(n *node) {
	n.disk.sync(s.rng.IntN(len(n.disk.pending) + 1))
	n.disk.pending, n.core, n.crashedAt = nil, nil, s.now
	n.readEnd = min(n.readEnd, n.disk.state.Chosen)
}

// recover makes n the only member of a new ensemble, provided that its disk has every acknowledged
// entry and it has been down for longer than a lease (12 ticks). The other replicas are left alone:
// running ones must notice the recovery, and stopped ones restart with a stale membership.
func (s *sim) recover(n *node) {
	if n.core != nil || s.now < n.crashedAt+15 || s.replaced(n) {
		return
	}
	r, err := Recover(n.disk.id, s.id(), n.disk.state, slices.Collect(maps.Values(n.disk.entries)))
	if err != nil || !r.Complete {
		return
	}
	s.trace("%.1f %s is recovered: %+v", s.now, n.addr, r.State)
	if len(r.Before.Members) > 1 {
		s.recoveries++
	}
	n.disk.pending = []Ready{{State: &r.State, Entries: r.Entries}}
	n.disk.sync(1)
	s.start(n)
}

// replaced reports whether n still belongs to an old ensemble, which another replica's recovery has
// replaced.
func (s *sim) replaced(n *node) bool {
	return slices.ContainsFunc(s.nodes, func(o *node) bool { return o.disk.state.Ensemble.Replaces(n.disk.state.Ensemble) })
}

// tick converts the simulator's time to n's own clock.
func (n *node) tick(now float64) uint64 { return uint64((now - n.startedAt) * n.rate) }

func (s *sim) failf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("at %.1f: "+format, append([]any{s.now}, args...)...)
}

// entryValue returns the kind and data of e as a string, for comparisons.
func entryValue(e Entry) string { return fmt.Sprint(e.Kind, " ", string(e.Data)) }

// record notes that value is chosen at position p, and fails if a different value was chosen before.
func (s *sim) record(n *node, p uint64, value string) {
	if old, ok := s.chosen[p]; ok && old != value {
		s.failf("%s has %q chosen at position %d, which was %q", n.addr, value, p, old)
	}
	s.chosen[p] = value
}

// handle processes the output (Ready) of n's core. Whatever must wait for the disk stays pending
// until s.sync.
func (s *sim) handle(n *node) {
	n.core.Check()
	r := n.core.Ready()
	s.post(n, r.Send)
	for _, m := range r.Serve {
		s.serve(n, m)
	}
	if !n.core.State().Doubt && r.Chosen < n.disk.lostEnd {
		s.failf("%s is out of doubt at %d, but had lost chosen entries below %d", n.addr, r.Chosen, n.disk.lostEnd)
	}
	n.disk.pending = append(n.disk.pending, r)
	s.settle(n)
}

// settle acknowledges n's chosen proposals. If n has just been elected, it checks that the ballot is
// new and that the term begins after all acknowledged entries.
func (s *sim) settle(n *node) {
	b, start := n.core.Elected() // b is 0 unless n leads; start is the first position of its term
	if n.term != 0 && b != n.term {
		// n's term is over. Acknowledge what was chosen by its end; the outcome of the rest is unknown.
		endedBallot, chosenEnd := n.core.Ended()
		if endedBallot == n.term {
			s.ack(n, chosenEnd)
		}
		n.waiting, n.term = nil, 0
	}
	if b == 0 {
		return
	}
	if n.term == 0 { // newly elected
		if who, ok := s.ballots[b]; ok {
			s.failf("%s is elected at %x, as %s was", n.addr, b, who)
		}
		s.ballots[b] = n.addr
		s.trace("%.1f %s leads at %x from %d", s.now, n.addr, b, start)
		for p := range s.acked {
			if p >= start {
				s.failf("%s leads from %d, position %d is acknowledged", n.addr, start, p)
			}
		}
		n.term = b
	}
	s.ack(n, n.core.State().Chosen)
}

// ack acknowledges n's waiting proposals below the given position.
func (s *sim) ack(n *node, end uint64) {
	for len(n.waiting) > 0 && n.waiting[0].position < end {
		p := n.waiting[0]
		s.record(n, p.position, p.data)
		s.acked[p.position] = p.data
		n.waiting = n.waiting[1:]
	}
}

// post puts n's messages on the network, which may drop, duplicate and delay them.
func (s *sim) post(n *node, all []Message) {
	for _, m := range all {
		copies := 1
		if m.To != n.addr && s.faults {
			if s.rng.Float64() < s.loss {
				continue
			}
			copies += s.rng.IntN(20) / 19 // duplicate one message in 20
		}
		for range copies {
			delay := 0.0
			if m.To != n.addr {
				delay = s.rng.Float64()
				if s.faults && s.rng.IntN(30) == 0 {
					delay *= 60 // up to five leases
				}
			}
			s.flights = append(s.flights, flight{m, s.now + delay})
		}
	}
}

// serve answers a Fetch from the disk.
func (s *sim) serve(n *node, m Message) {
	state := n.core.State()
	reply := n.core.WithHeader(m.Addr, Message{
		Type: Chosen, Low: max(m.Low, n.disk.state.Begin), Begin: n.disk.state.Begin, Members: state.Members,
	})
	reply.Chosen = n.readEnd
	for p := reply.Low; p < n.readEnd && len(reply.Entries) < 40; p++ {
		reply.Entries = append(reply.Entries, n.disk.entries[p])
	}
	s.post(n, []Message{reply})
}

// sync makes n's oldest pending Ready durable, sends the messages that were waiting for it, and
// checks the entries that have become readable.
func (s *sim) sync(n *node) {
	r := n.disk.pending[0]
	n.disk.sync(1)
	s.post(n, r.SendAfter)
	n.readEnd = max(n.readEnd, n.disk.state.Begin)
	for ; n.readEnd < r.Chosen; n.readEnd++ {
		e, ok := n.disk.entries[n.readEnd]
		if !ok {
			if n.readEnd < n.core.State().Begin { // truncated in the meantime
				continue
			}
			s.failf("%s has nothing at position %d, below %d chosen", n.addr, n.readEnd, r.Chosen)
		}
		s.record(n, n.readEnd, entryValue(e))
	}
}

// deliver delivers s.flights[i], or drops it if the receiver is down or the link is cut.
func (s *sim) deliver(i int) {
	f := s.flights[i]
	s.flights = slices.Delete(s.flights, i, i+1)
	to := s.at(f.m.To)
	if to == nil || to.core == nil || s.cut[[2]string{f.m.Addr, f.m.To}] {
		return
	}
	s.trace("%.1f %s", s.now, formatMessage(f.m))
	to.core.Step(f.m)
	s.handle(to)
}

func formatMessage(m Message) string {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s→%s type %d ballot %x [%d,%d) chosen %d begin %d gap %v",
		m.Addr, m.To, m.Type, m.Ballot, m.Low, m.High, m.Chosen, m.Begin, m.Gap)
	for _, e := range m.Entries {
		fmt.Fprintf(&b, " %d@%x=%q", e.Position, e.Ballot, entryValue(e))
	}
	return b.String()
}

// at returns the replica with the given address, or nil.
func (s *sim) at(addr string) *node {
	i := slices.IndexFunc(s.nodes, func(n *node) bool { return n.addr == addr })
	if i < 0 {
		return nil
	}
	return s.nodes[i]
}

// leader returns a replica that believes that it leads, or nil.
func (s *sim) leader() *node {
	for _, n := range s.nodes {
		if n.core != nil && n.term != 0 {
			if b, _ := n.core.Elected(); b == n.term {
				return n
			}
		}
	}
	return nil
}

// propose makes n propose a unique value or, one time in 20, a truncation that keeps up to 7 chosen
// entries.
func (s *sim) propose(n *node) {
	if !n.core.CanPropose() {
		return
	}
	k, data := Data, fmt.Sprint("v", s.serial)
	s.serial++
	if s.rng.IntN(20) == 0 {
		k = Truncate
		data = string(TruncateTo(n.core.State().Chosen - min(n.core.State().Chosen-1, s.rng.Uint64N(8))))
	}
	p, _ := n.core.Propose(k, []byte(data))
	n.waiting = append(n.waiting, proposal{p, entryValue(Entry{Kind: k, Data: []byte(data)})})
	s.proposedAt[entryValue(Entry{Kind: k, Data: []byte(data)})] = n.core.ballot
	s.trace("%.1f %s proposes %q at %d", s.now, n.addr, data, p)
	s.handle(n)
}

// step advances time by a twentieth of a tick, and randomly syncs disks, proposes entries and
// delivers messages.
func (s *sim) step() {
	s.now += 0.05
	for _, n := range s.nodes {
		if n.core == nil || n.pausedUntil > s.now {
			continue
		}
		n.core.Tick(n.tick(s.now))
		s.handle(n)
		if s.faults && s.rng.IntN(60) == 0 {
			s.tear(n)
		}
		if s.rng.IntN(3) > 0 {
			for range s.rng.IntN(len(n.disk.pending) + 1) {
				s.sync(n)
			}
		}
		if _, start := n.core.Elected(); start > 0 && s.rng.IntN(4) == 0 {
			s.propose(n)
		}
	}
	for i := 0; i < len(s.flights); {
		to := s.at(s.flights[i].m.To)
		if s.flights[i].deliverAt <= s.now && (to == nil || to.pausedUntil <= s.now) && s.rng.IntN(3) > 0 {
			s.deliver(i)
		} else {
			i++
		}
	}
	s.checkLeases()
}

// checkLeases checks that at most one replica has a valid lease.
func (s *sim) checkLeases() {
	var leaseHolders []*node
	for _, n := range s.nodes {
		if n.core != nil && n.tick(s.now) < n.core.LeaseEnd() {
			leaseHolders = append(leaseHolders, n)
		}
	}
	if len(leaseHolders) > 1 {
		s.failf("%s and %s both have a valid lease", leaseHolders[0].addr, leaseHolders[1].addr)
	}
}

// members returns the newest membership that any replica knows to be chosen.
func (s *sim) members() (m Membership) {
	for _, n := range s.nodes {
		if s.replaced(n) {
			continue
		}
		for _, known := range []Membership{n.disk.state.Members, n.state().Members} {
			if known.Since >= m.Since && len(known.Members) > 0 {
				m = known
			}
		}
	}
	return m
}

func (n *node) state() State {
	if n.core == nil {
		return n.disk.state
	}
	return n.core.State()
}

// mayWipe reports whether the ensemble can survive the loss of victim's disk: a quorum must keep its
// disks, and at most one member may be missing. This must hold for the newest membership and for
// every membership that a replica still uses. If only the victim knew that a change was chosen, the
// others would wait for members that no longer exist.
func (s *sim) mayWipe(victim *node) bool {
	views := []Membership{s.members()}
	for _, n := range s.nodes {
		if n != victim && len(n.disk.state.Members.Members) > 0 && !s.replaced(n) {
			views = append(views, n.disk.state.Members)
		}
	}
	for _, m := range views {
		survivors := 0
		for _, n := range s.nodes {
			if _, ok := m.Find(n.disk.id); ok && n != victim {
				survivors++
			}
		}
		if len(m.Members) == 0 || survivors < m.Quorum() || survivors < len(m.Members)-1 {
			return false
		}
	}
	return s.survives(victim, Membership{})
}

// disturb injects a random fault, or repairs one.
func (s *sim) disturb() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	switch s.rng.IntN(17) {
	case 0, 1:
		if n.core != nil {
			s.trace("%.1f %s crashes", s.now, n.addr)
			s.crash(n)
		}
	case 2, 3, 4:
		if n.core == nil {
			s.trace("%.1f %s starts", s.now, n.addr)
			s.start(n)
		}
	case 5:
		n.pausedUntil = s.now + 40*s.rng.Float64()
	case 6:
		s.loss = 0.3 * s.rng.Float64()
	case 7: // cut a link, usually in both directions
		other := s.nodes[s.rng.IntN(len(s.nodes))]
		s.cut[[2]string{n.addr, other.addr}] = true
		s.cut[[2]string{other.addr, n.addr}] = s.rng.IntN(3) > 0
	case 8, 9:
		clear(s.cut)
	case 10:
		if l := s.leader(); l != nil && s.rng.IntN(3) == 0 {
			l.core.Resign()
			s.handle(l)
			l.core.Contend(true)
		}
	case 11:
		if s.rng.IntN(3) == 0 && s.mayWipe(n) {
			s.trace("%.1f %s loses its disk", s.now, n.addr)
			n.disk.pending, n.core = nil, nil
			s.wipe(n)
		}
	case 12:
		s.recover(n)
	case 13, 14:
		s.damage(n)
	case 15:
		if s.rng.IntN(4) == 0 {
			s.cutPower()
		}
	case 16: // the load changes, and a connection breaks
		if n.core != nil {
			n.core.SetLeeway(s.rng.Uint32N(40))
			n.core.Disconnected(s.nodes[s.rng.IntN(len(s.nodes))].addr)
		}
	}
}

// heal repairs all faults, and checks that the ensemble then elects a leader and accepts appends.
func (s *sim) heal() {
	clear(s.cut)
	s.faults = false
	for _, n := range s.nodes {
		n.pausedUntil = 0
		if s.replaced(n) { // an operator would wipe its disk
			n.disk.pending, n.core = nil, nil
			s.wipe(n)
		}
		if n.core == nil {
			s.start(n)
		}
	}
	s.runUntil("all to follow one leader", func() bool {
		l := s.leader()
		if l == nil {
			return false
		}
		m := s.members()
		for _, n := range s.nodes {
			// Each replica must be a voter, out of doubt and nearly caught up. The leader keeps proposing, so
			// allow a lag.
			if _, ok := m.Find(n.disk.id); !ok || n.state().Doubt || n.state().Chosen+40 < l.state().Chosen {
				return false
			}
		}
		return len(m.Members) == len(s.nodes)
	})
	before := len(s.acked)
	s.runUntil("appends to be acknowledged", func() bool { return len(s.acked) > before+10 })
}

// runUntil steps the simulation until done returns true. It fails after 600 ticks.
func (s *sim) runUntil(what string, done func() bool) {
	for end := s.now + 600; !done(); s.step() {
		if s.now > end {
			s.failf("waited too long for %s: %v", what, s)
		}
	}
}

func (s *sim) String() string {
	var b bytes.Buffer
	for _, n := range s.nodes {
		if n.core == nil {
			fmt.Fprintf(&b, "\n%s down", n.addr)
			continue
		}
		fmt.Fprintf(&b, "\n%s %v role %d ballot %x contend %v tick %d electAt %d lease %d end %d run %+v learners %+v %+v",
			n.addr, n.disk.id, n.core.role, n.core.ballot, n.core.contending, n.core.now, n.core.electionAt,
			n.core.leaseEnd, n.core.end, n.core.run, n.core.learners, n.core.state)
	}
	return b.String()
}

// TestSim checks that no acknowledged entry is lost or changed, that no ballot wins two elections,
// that leases never overlap, and that the ensemble makes progress once the faults stop.
//
// It runs one random history per seed, with lost, duplicated and late messages, partitions, crashes,
// pauses, clock skew, torn writes, damaged and lost disks, and replicas that are recovered as the only
// member while the others are down or cut off. To replay one seed with its trace:
//
//	go test ./replog/paxos -run TestSim -seed N
func TestSim(t *testing.T) {
	testenv.Costly(t)
	if *seedFlag != 0 {
		simulate(t, *seedFlag, func(format string, args ...any) { fmt.Printf(format+"\n", args...) })
		return
	}
	recoveries := 0
	for seed := *firstFlag; seed < *firstFlag+*seedsFlag; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { recoveries += simulate(t, seed, nil) })
	}
	t.Logf("%d ensembles were recovered", recoveries)
	if recoveries == 0 && *seedsFlag >= 100 {
		t.Error("no ensemble was recovered")
	}
}

// simulate runs the history of one seed. It returns how often an ensemble of several members was
// recovered.
func simulate(t testing.TB, seed uint64, trace func(string, ...any)) (recoveries int) {
	// The seed also selects the number of replicas.
	s := newSim(t, seed, []int{3, 3, 5, 1, 2}[seed%5])
	if trace != nil {
		s.trace = trace
	}
	s.runUntil("an ensemble to begin", func() bool { return s.leader() != nil })
	// Each round injects faults for 150 ticks, about one every 3 ticks, and then heals the ensemble.
	for range 2 {
		s.faults = true
		for range 3000 {
			if s.rng.IntN(60) == 0 {
				s.disturb()
			}
			s.step()
		}
		s.heal()
	}
	if len(s.acked) == 0 {
		t.Fatal("nothing was acknowledged")
	}
	s.checkOrderOfTerms()
	return s.recoveries
}

// checkOrderOfTerms fails if data that one leader has proposed was chosen behind that of a later leader.
func (s *sim) checkOrderOfTerms() {
	newest := Ballot(0)
	for _, p := range slices.Sorted(maps.Keys(s.chosen)) {
		if value := s.chosen[p]; strings.HasPrefix(value, entryValue(Entry{Kind: Data})) {
			if s.proposedAt[value] < newest {
				s.failf("%q of ballot %x is chosen at %d, behind data of ballot %x", value, s.proposedAt[value], p, newest)
			}
			newest = s.proposedAt[value]
		}
	}
}
