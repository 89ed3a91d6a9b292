package paxos

import (
	"cmp"
	"flag"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"testing"

	"mezzo/internal/testenv"
)

var statesFlag = flag.Int("states", 15_000, "how many states TestExhaust explores")

// TestExhaust checks that a chosen entry never changes. It is a small model checker: it explores the
// reachable states of the real Core breadth-first, for every order in which two of three replicas
// contend and append, messages arrive or don't, and one replica restarts.
//
// There are no clocks. A lease may expire at any moment, because the choice of entries must not
// depend on time. Writes are durable at once; TestSim covers the loss of unsynced writes. A run with
// -states=500000 took 100 s and found no violation.
func TestExhaust(t *testing.T) {
	testenv.Costly(t)
	exhaust(t, newWorld(t, 3))
}

// TestExhaustRecovery checks that no acknowledged entry is lost when one of two replicas is
// recovered as the only member, whatever the other replica does. It works like TestExhaust.
func TestExhaustRecovery(t *testing.T) {
	testenv.Costly(t)
	w := newWorld(t, 2)
	w.recoveries = 1
	exhaust(t, w)
}

// exhaust checks the states reachable from first, breadth-first, up to about -states of them.
func exhaust(t *testing.T, first *world) {
	t.Helper()
	seed := maphash.MakeSeed()
	seen := map[uint64]bool{first.hash(seed): true}
	depth, acked, crashed := 0, 0, 0
	for frontier := []*world{first}; len(frontier) > 0 && len(seen) < *statesFlag; depth++ {
		var next []*world
		for _, w := range frontier {
			if w.crashes == 0 { // the one permitted crash has happened
				crashed++
			}
			for _, act := range w.actions() {
				n := w.clone()
				act(n)
				n.check(t)
				if h := n.hash(seed); !seen[h] {
					seen[h] = true
					next = append(next, n)
					if len(n.acked) > 0 {
						acked++
					}
				}
				if len(seen) >= *statesFlag {
					break
				}
			}
		}
		frontier = next
	}
	t.Logf("%d states, up to %d steps away, %d with something acknowledged, %d after a crash", len(seen), depth, acked, crashed)
	if acked == 0 || crashed == 0 {
		t.Error("nothing was acknowledged, or no replica crashed: increase -states")
	}
}

// machine is one replica in a world. The state and entries fields are its disk.
type machine struct {
	core    *Core
	state   State
	entries map[uint64]Entry
	toSelf  []Message  // undelivered messages to itself
	term    Ballot     // the ballot at which it leads, or 0
	waiting []proposal // its proposals that are not acknowledged yet
}

// world is one state of the model: all replicas and the network.
type world struct {
	machines  [3]machine
	inFlight  []Message         // messages in flight, without duplicates
	chosen    map[uint64]string // position → entryValue of the chosen entry
	acked     map[uint64]string // the chosen entries that were acknowledged to a client
	violation string            // describes a safety violation, if one was found

	// The remaining budget for each kind of action. The arrays are indexed by replica.
	elections  [3]int
	proposals  [3]int
	crashes    int
	recoveries int
}

// machineConfig returns the configuration of replica i. The addresses are "a", "b" and "c".
func machineConfig(i int) Config {
	return Config{ID: ID{byte(i + 1)}, Addr: string(rune('a' + i)), Peers: []string{"a", "b", "c"}, WindowLength: 4}
}

// newWorld returns the initial state. There are always three replicas; members says how many of them
// vote.
func newWorld(t *testing.T, members int) *world {
	// a and b may each start one election and propose one entry. Any one replica may restart.
	w := &world{chosen: map[uint64]string{}, acked: map[uint64]string{}, elections: [3]int{1, 1, 0}, proposals: [3]int{1, 1, 0}, crashes: 1}
	m := Membership{}
	for i := range members {
		m = m.with(machineConfig(i).ID, machineConfig(i).Addr)
	}
	for i := range w.machines {
		s := State{Ensemble: ID{9}, Begin: 1, Chosen: 1, Members: m}
		core, err := New(machineConfig(i), s, nil)
		if err != nil {
			t.Fatal(err)
		}
		core.contending, core.now = true, 1
		w.machines[i] = machine{core: core, state: s, entries: map[uint64]Entry{}}
	}
	return w
}

// clone returns a copy of w that an action can modify without affecting w.
func (w *world) clone() *world {
	n := *w
	n.inFlight = slices.Clone(w.inFlight)
	n.chosen = maps.Clone(w.chosen)
	n.acked = maps.Clone(w.acked)
	for i := range n.machines {
		m := &n.machines[i]
		c := *m.core
		c.accepted.entries, c.reported = maps.Clone(c.accepted.entries), maps.Clone(c.reported)
		c.voters = slices.Clone(c.voters)
		for k, p := range c.voters {
			voter := *p
			c.voters[k] = &voter
		}
		m.core, m.entries = &c, maps.Clone(m.entries)
		m.waiting = slices.Clone(m.waiting)
	}
	return &n
}

// actions returns every transition that is possible in this state.
func (w *world) actions() (all []func(*world)) {
	for i := range w.machines {
		if w.elections[i] > 0 {
			all = append(all, func(w *world) { w.elections[i]--; w.elect(i) })
		}
		if w.proposals[i] > 0 && w.machines[i].core.CanPropose() {
			all = append(all, func(w *world) { w.proposals[i]--; w.propose(i) })
		}
		if w.crashes > 0 {
			all = append(all, func(w *world) { w.crashes--; w.restart(i) })
		}
		if _, member := w.machines[i].state.Members.Find(machineConfig(i).ID); w.recoveries > 0 && member {
			all = append(all, func(w *world) { w.recoveries--; w.recover(i) })
		}
	}
	for k := range w.inFlight {
		all = append(all, func(w *world) { w.deliver(k) })
	}
	return all
}

// elect makes replica i start an election, skipping the PreVote phase.
func (w *world) elect(i int) {
	c := w.machines[i].core
	// Expire the lease, and then do what handlePreVoteOK does once it has a quorum.
	c.leaseEnd = 0
	c.becomeFollower()
	me, _ := c.state.Members.Find(c.cfg.ID)
	c.become(preparing, max(c.highestBallot, c.state.Promised).after(me.Slot))
	c.raisePromise(c.ballot)
	c.unsaved, c.reported = true, map[uint64]Entry{}
	c.prepare()
	w.handle(i)
}

func (w *world) propose(i int) {
	m := &w.machines[i]
	data := fmt.Sprint(m.core.cfg.Addr, w.proposals[i])
	p, _ := m.core.Propose(Data, []byte(data))
	m.waiting = append(m.waiting, proposal{p, entryValue(Entry{Kind: Data, Data: []byte(data)})})
	w.handle(i)
}

// deliver delivers message k of inFlight, after expiring any lease that the receiver has granted.
func (w *world) deliver(k int) {
	msg := w.inFlight[k]
	w.inFlight = slices.Delete(w.inFlight, k, k+1)
	i := int(msg.To[0] - 'a')
	w.machines[i].core.leaseEnd = 0
	w.machines[i].core.Step(msg)
	w.handle(i)
}

// post queues the messages that replica i sends. It drops heartbeats (Accepts without entries) once
// a quorum has confirmed the term, because from then on they only renew leases.
func (w *world) post(i int, all []Message) {
	for _, m := range all {
		switch {
		case m.To == w.machines[i].core.cfg.Addr:
			w.machines[i].toSelf = append(w.machines[i].toSelf, m)
		case m.Type == Accept && len(m.Entries) == 0 && w.machines[i].core.confirmed:
		case !slices.ContainsFunc(w.inFlight, func(f Message) bool { return messageKey(f) == messageKey(m) }):
			w.inFlight = append(w.inFlight, m)
		}
	}
}

func messageKey(m Message) string {
	return fmt.Sprint(m.Type, m.Ensemble, m.Addr, m.To, m.Ballot, m.Chosen, m.Low, m.High, m.Begin, m.Gap, m.Entries)
}

// handle acts as replica i's shell. It sends and saves what the core asks for, and delivers the
// replica's messages to itself until none are left.
func (w *world) handle(i int) {
	m := &w.machines[i]
	for again := true; again; again = len(m.toSelf) > 0 {
		toSelf := m.toSelf
		m.toSelf = nil
		for _, msg := range toSelf {
			m.core.Step(msg)
		}
		r := m.core.Ready()
		w.settle(i)
		w.post(i, r.Send)
		for _, f := range r.Serve {
			w.post(i, []Message{w.serve(i, f)})
		}
		w.save(i, r)
	}
}

// serve answers f, a request to replica i for its chosen entries from position f.Low on.
func (w *world) serve(i int, f Message) Message {
	m := &w.machines[i]
	reply := m.core.WithHeader(f.Addr, Message{Type: Chosen, Low: f.Low, Begin: 1, Members: m.core.State().Members})
	reply.Chosen = f.Low
	for p := f.Low; p < m.core.State().Chosen; p++ {
		reply.Entries = append(reply.Entries, m.entries[p])
		reply.Chosen = p + 1
	}
	return reply
}

// settle acknowledges replica i's chosen proposals, and drops the others if it no longer leads.
func (w *world) settle(i int) {
	m := &w.machines[i]
	ballot, _ := m.core.Elected() // the ballot at which it leads now, or 0
	chosenEnd := m.core.State().Chosen
	// If the term has ended, only the proposals that were chosen during it are acknowledged.
	if m.term != 0 && ballot != m.term {
		if endedBallot, endedChosen := m.core.Ended(); endedBallot == m.term {
			chosenEnd = endedChosen
		} else {
			chosenEnd = 0
		}
	}
	for len(m.waiting) > 0 && m.waiting[0].position < chosenEnd {
		w.acked[m.waiting[0].position] = m.waiting[0].data
		w.record(m.waiting[0].position, m.waiting[0].data)
		m.waiting = m.waiting[1:]
	}
	m.term = ballot
	if ballot == 0 {
		m.waiting = nil
	}
}

// record notes that value is chosen at position p. A different earlier value is a violation.
func (w *world) record(p uint64, value string) {
	if old, ok := w.chosen[p]; ok && old != value {
		w.violation = fmt.Sprintf("position %d is %q and %q", p, old, value)
	}
	w.chosen[p] = value
}

// save writes r to replica i's disk, and sends the messages that were waiting for the write.
func (w *world) save(i int, r Ready) {
	m := &w.machines[i]
	if r.State != nil {
		m.state = *r.State
	}
	for _, e := range r.Entries {
		m.entries[e.Position] = e
	}
	for p := uint64(1); p < r.Chosen; p++ {
		w.record(p, entryValue(m.entries[p]))
	}
	w.post(i, r.SendAfter)
}

// restart simulates a power failure: replica i keeps only its disk.
func (w *world) restart(i int) {
	m := &w.machines[i]
	core, err := New(machineConfig(i), m.state, slices.Collect(maps.Values(m.entries)))
	if err != nil {
		w.violation = err.Error()
		return
	}
	core.contending, core.now = true, 1
	m.core, m.toSelf, m.waiting, m.term = core, nil, nil, 0
}

// recover makes a replica the only member, and lets it lead once more.
func (w *world) recover(i int) {
	m := &w.machines[i]
	r, err := Recover(machineConfig(i).ID, ID{7}, m.state, slices.Collect(maps.Values(m.entries)))
	if err != nil || !r.Complete {
		w.violation = fmt.Sprintf("recovery of %v is not complete: %v", m.state, err)
		return
	}
	m.state = r.State
	for _, e := range r.Entries {
		m.entries[e.Position] = e
		w.record(e.Position, entryValue(e))
	}
	w.elections[i], w.proposals[i] = w.elections[i]+1, w.proposals[i]+1
	w.restart(i)
}

func (w *world) check(t *testing.T) {
	for i := range w.machines {
		w.machines[i].core.Check()
	}
	if w.violation != "" {
		t.Fatal(w.violation)
	}
}

// hash returns a hash of the fields that affect future transitions, to detect visited states.
func (w *world) hash(seed maphash.Seed) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	for i := range w.machines {
		m := &w.machines[i]
		c := m.core
		fmt.Fprint(&h, c.role, c.ballot, c.highestBallot, c.state.Promised, c.state.Chosen, c.run, c.end, c.start, c.confirmed,
			c.endedBallot, c.endedChosen, c.fetchDeadline, m.term, m.waiting)
		for _, p := range c.voters {
			fmt.Fprint(&h, p.granted, p.chosen, p.low, p.high, p.next, p.ackedTick)
		}
		for _, all := range []map[uint64]Entry{c.accepted.entries, c.reported, m.entries} {
			fmt.Fprint(&h, len(all), slices.SortedFunc(maps.Values(all), func(a, b Entry) int { return cmp.Compare(a.Position, b.Position) }))
		}
		fmt.Fprint(&h, m.state.Promised, m.state.Chosen, m.state.Ensemble, c.replaced)
	}
	keys := make([]string, len(w.inFlight))
	for i, f := range w.inFlight {
		keys[i] = messageKey(f)
	}
	slices.Sort(keys)
	fmt.Fprint(&h, keys, w.elections, w.proposals, w.crashes, w.recoveries, len(w.acked))
	return h.Sum64()
}
