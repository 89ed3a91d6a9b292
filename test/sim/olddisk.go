package sim

import (
	"slices"
	"time"

	"mezzo/agent/progress"
	"mezzo/api/mezzo/backup"
	"mezzo/api/wire/link"
	"mezzo/internal/sorted"
	"mezzo/master/history"
	"mezzo/master/registry"
)

// This file stands in for history.Term. The agents' serials are not simulated.

// proofKey is the masters' secret.
var proofKey = []byte("the key of a closed cluster")

// beginChain adds a term to the chain in the log, and returns that.
func (l *replicatedLog) beginChain(number int) history.Chain {
	chain := history.Decode(l.registry[history.Name]).Begin(uint64(number), l.position)
	l.position++
	l.registry[history.Name] = chain.Encode()
	return chain
}

// mark returns the mark for the messages that t sends now.
func (t *term) mark() *link.Mark {
	if l := t.w.log; l.leader == t && l.position != t.lastMark.GetPosition() {
		t.lastMark = t.chain.Mark(proofKey, l.position)
	}
	return t.lastMark
}

// pause stores the pause after a restore. seen is as in history.Pause.
func (l *replicatedLog) pause(seen uint64) {
	stored := registry.NewState()
	for _, name := range sorted.Keys(l.registry) {
		l.w.must(stored.Add(registry.Change{Name: name, Value: l.registry[name]}))
	}
	for _, c := range history.Pause(stored, history.Decode(l.registry[history.Name]), seen, &backup.Restore{Restored: l.w.now}) {
		l.registry[c.Name] = c.Value
	}
	l.w.backups.restored, l.w.backups.unnoticed = l.w.now, false
}

// revertDisks puts the masters' disks back to the last backup, and tells nobody. That needs agents that have all saved a newer mark.
// Otherwise the masters may act on some of them before they can know.
func revertDisks(w *world, _ arguments) {
	b := &w.backups
	chain := history.Decode(b.registry[history.Name])
	knowsNoBetter := func(m *machine) bool {
		saved := progress.Load(m.disk.progress)
		return !chain.Lacks(proofKey, saved.Mark, b.position)
	}
	if !slices.ContainsFunc(w.machines, knowsNoBetter) && w.loseMasters() {
		b.unnoticed = true
	}
}

// checkMark reports whether the leader may see a Hello. If its history lacks the agent's mark, it pauses the cluster and ends its term.
func (t *term) checkMark(hello *link.Hello) bool {
	w, l := t.w, t.w.log
	switch lacks := t.chain.Lacks(proofKey, hello.GetMark(), t.mark().GetPosition()); {
	case t != w.leader(): // It can't write to the log.
		return !lacks
	case lacks && !w.backups.unnoticed:
		w.fail(NeedlessPause, "the history of %s lacks the mark of %s", t.host.name, hello.GetAgent().GetHostname())
	case !lacks && w.backups.unnoticed:
		w.fail(OldState, "%s has admitted %s", t.host.name, hello.GetAgent().GetHostname())
	case lacks:
		l.pending = nil
		l.pause(hello.GetMark().GetEpoch())
		w.backups.led = l.led()
		w.strike(time.Millisecond, &t.host.faults.masterDown)
		return false
	}
	return true
}
