package sim

// A program may make its first write to an anonymous volume long after its start. Until its agent has seen that write, the volume is
// in no inventory, and the task's statuses call it unwritten. The promise: once the scheduler has saved such a status, the replica's
// next task finds that write, also if nobody has reported it. Only a user can give it up.

import (
	"slices"
	"time"

	"mezzo/agent/core"
	"mezzo/api/mesos/labels"
	"mezzo/internal/sorted"
)

// lookInterval is the longest time in which an agent that runs overlooks a first write.
const lookInterval = time.Second

// firstWrite is the state of a container that has started with a new anonymous volume, and has not written at once.
type firstWrite struct {
	pending bool // the program has not written yet, so the disk has no directory for the volume
	saved   bool // the scheduler has saved a status which says that
	givenUp bool // a user has agreed to do without the write
}

// isPromised reports whether the cluster answers for the write, also without a report of it.
func (f firstWrite) isPromised() bool { return f.saved && !f.givenUp }

// hasAnnouncedVolume reports whether the scheduler has saved a status that names the task's unwritten volume. t may be nil.
func (t *launched) hasAnnouncedVolume() bool {
	return t != nil && t.container != nil && t.container.first.saved
}

// writeLate makes the programs that start from now on wait for up to a duration before their first write to an anonymous volume.
func writeLate(w *world, a arguments) { w.ledger.firstWriteWithin = a.duration(0) }

// delayFirstWrite decides whether a program that is about to start has a new anonymous volume, and leaves it alone for a time.
func (l launcher) delayFirstWrite() {
	m, within := l.host, l.host.w.ledger.firstWriteWithin
	if _, exists := m.disk.volumes[l.volume]; exists || !l.anonymous || within == 0 {
		return
	}
	l.first.pending = true
	c, id := l.container, m.newDataID()
	c.reported = []labels.Volume{{Name: c.volume, Target: l.target(), ID: id}}
	m.w.after(m.chance.between(within/4, within), func() {
		if !c.running || c.volume == "" {
			return
		}
		m.w.logf("%s makes its first write to %s on %s", c.task.id, c.volume, m.name)
		if _, exists := m.disk.volumes[c.volume]; !exists {
			dir := directory{unseen: true}
			dir.data.ID = id
			m.disk.volumes[c.volume] = dir
		}
		c.first.pending = false
		m.w.ledger.write(c)
		m.w.ledger.expectUnreported(c)
		if a := m.agent; a != nil {
			a.after(m.chance.between(time.Millisecond, lookInterval), func() { c.look(a) })
		}
	})
}

// look lets an agent see the first write of c, if there has been one.
func (c *container) look(a *agent) {
	if len(c.reported) == 0 || c.reported[0].Written || c.first.pending {
		return
	}
	c.reported = slices.Clone(c.reported)
	c.reported[0].Written = true
	c.host.see(c.reported[0].Name)
	a.tell(core.VolumesChecked{Container: c.id, Volumes: c.reported})
}

// see puts a volume into the inventory of m.
func (m *machine) see(name string) {
	if dir := m.disk.volumes[name]; dir.unseen {
		dir.unseen = false
		m.disk.volumes[name] = dir
		m.volumesChanged()
	}
}

// seeAll is the look of an agent at its start.
func (m *machine) seeAll() {
	for _, name := range sorted.Keys(m.disk.volumes) {
		m.see(name)
	}
}

// expectUnreported gives the data of c to its seat, if the scheduler knows that c may write, and c has.
func (l *ledger) expectUnreported(c *container) {
	y, seat := l.seatOf(c)
	one := c.content().lineage()
	founded := one != nil && one.founder == c.task
	if c.first.isPromised() && founded && !y.global && y.expected(seat, l.w.elapsed) == nil {
		y.seats[seat] = one
	}
}

// giveUpUnreported notes that a user has agreed to do without the unreported first writes on some machines, past and future.
func (l *ledger) giveUpUnreported(machines ...*machine) {
	for _, t := range l.w.checks.tasks {
		if c := t.container; c != nil && slices.Contains(machines, c.host) {
			c.first.givenUp = true
		}
	}
}
