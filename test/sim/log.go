package sim

import (
	"time"

	"mezzo/replog"
)

// replicatedLog is a model of the masters' log; package paxos has a simulation of the real one. The model keeps these promises:
//
//   - A leader commits entries in order, after a delay, and only while it talks to a majority.
//   - A leader without a majority keeps its lease for a moment. The next one is elected after that.
//   - The next leader finds all committed entries, and perhaps the first few of the others.
type replicatedLog struct {
	w      *world // the world that it is in
	chance random // for delays and elections

	// What the committed entries have written.
	registry   map[string][]byte
	services   map[string]map[string][]byte // by team
	frameworks map[string]string            // by team: the ID of its framework; empty if it has none
	position   uint64                       // how many they are

	leader   *term         // nil between two terms
	terms    int           // how many there have been
	quorate  bool          // the leader talks to a majority
	changed  time.Duration // when quorate last changed
	ledUntil time.Duration // the total time for which quorate was true before its last change
	election alarm
	pending  []entry // not committed yet
	commit   alarm
}

// entry is a change of the log. Its leader runs done once it is committed.
type entry struct{ apply, done func() }

func newLog(w *world) *replicatedLog {
	l := &replicatedLog{
		w: w, chance: newRandom(w.story.Seed, "log"), registry: map[string][]byte{},
		services: map[string]map[string][]byte{mainTeam: {}}, frameworks: map[string]string{},
	}
	l.election = alarm{owner: w.outside, ring: l.elect}
	l.commit = alarm{owner: w.outside, ring: l.commitPending}
	return l
}

// led returns for how long the cluster has had a leader with a majority. The checks measure with this clock, because
// masters without a leader neither answer users nor hear agents.
func (l *replicatedLog) led() time.Duration {
	if l.quorate {
		return l.ledUntil + l.w.elapsed - l.changed
	}
	return l.ledUntil
}

// hasLease reports whether t may reveal its state.
func (l *replicatedLog) hasLease(t *term) bool {
	return t != nil && t == l.leader && !t.dead && (l.quorate || l.w.elapsed < l.changed+replog.DefaultLease*5/6)
}

func (l *replicatedLog) hasMajority(m *machine) bool {
	votes := 0
	for _, other := range l.w.machines {
		if other.hasMaster() && m.talksTo(other) {
			votes++
		}
	}
	return m.hasMaster() && 2*votes > len(l.w.machines)
}

// leaderKnownTo returns the machine that the master of m takes for the leader, or nil.
func (l *replicatedLog) leaderKnownTo(m *machine) *machine {
	if l.hasLease(l.leader) && m.hasMaster() && m.talksTo(l.leader.host) {
		return l.leader.host
	}
	return nil
}

// review must follow each change of the machines' faults.
func (l *replicatedLog) review() {
	t := l.leader
	if quorate := t != nil && !t.dead && l.hasMajority(t.host); quorate != l.quorate {
		l.ledUntil, l.changed, l.quorate = l.led(), l.w.elapsed, quorate
		if quorate {
			l.election.set(time.Time{})
			l.scheduleCommit()
			t.after(0, t.release)
		}
	}
	if !l.quorate && l.election.due.IsZero() {
		l.election.setAfter(l.chance.between(replog.DefaultLease, 2*replog.DefaultLease))
	}
}

func (l *replicatedLog) masterDied(m *machine) {
	for _, t := range l.w.terms {
		t.dead = t.dead || t.host == m
	}
}

// elect ends the term of a leader that has lost its majority, and begins another one if a master has a majority.
func (l *replicatedLog) elect() {
	if t := l.leader; t != nil {
		l.leader = nil
		t.after(0, t.end) // a frozen master notices later
		for _, e := range l.pending[:l.chance.IntN(len(l.pending)+1)] {
			e.apply()
			l.position++
		}
		l.pending = nil
	}
	var candidates []*machine
	for _, m := range l.w.machines {
		if l.hasMajority(m) {
			candidates = append(candidates, m)
		}
	}
	if len(candidates) == 0 {
		return
	}
	if l.terms++; l.terms == 1 { // as after `mezzo init`
		candidates = candidates[:1]
	}
	l.leader = startTerm(pick(l.chance, candidates...), l.terms)
	l.review()
}

// append proposes an entry. An entry of a former leader never commits.
func (l *replicatedLog) append(t *term, e entry) {
	if t == l.leader {
		l.pending = append(l.pending, e)
		l.scheduleCommit()
		l.w.notice("commit", t.host)
	}
}

func (l *replicatedLog) scheduleCommit() {
	if len(l.pending) == 0 || !l.commit.due.IsZero() {
		return
	}
	slowest := 20 * time.Millisecond
	if l.chance.oneIn(30) {
		slowest = 400 * time.Millisecond
	}
	l.commit.setAfter(l.chance.between(time.Millisecond, slowest))
}

func (l *replicatedLog) commitPending() {
	if !l.quorate {
		return
	}
	for _, e := range l.pending {
		e.apply()
		l.position++
		l.leader.after(timerSlack, e.done)
	}
	l.pending = nil
}

// write sets or removes a variable.
func (l *replicatedLog) write(variables map[string][]byte, name string, value []byte) {
	l.w.record(value)
	if l.w.options.Verbose {
		l.w.logf("log: %s = %q", name, value)
	}
	if variables[name] = value; value == nil {
		delete(variables, name)
	}
}
