package sim

// The ledger checks data by its content. It knows nothing of the scheduler's claims, IDs and generations.
//
// Each write is a row that points to the row before it. The first write to an empty volume begins a lineage, which all its copies and
// snapshots share. A seat is the place of one program in a database: a replica, or a machine if the service is global. A layout is
// how one version of the user's file mounts the database, and remembers the lineage of each seat:
//
//	layout 1: db, volume pg    ◀── layout 2: postgres, volume pg    ◀── layout 3: postgres, volume new; the user has left A
//	seat 1 has A                   seat 1 must find A                   seat 1 may start empty, and has B
//
// A task must find the last row of the lineage that its seat has in its layout, or else in the nearest earlier one. So a task of
// layout 2 must find A again after a rollback. But the user must have agreed to that rollback, because it leaves the rows of B.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/taskinfo"
)

// writeInterval is the time between two writes of a program. It also writes when it starts and ends.
const writeInterval = 700 * time.Millisecond

// row is one write. Each counts as acknowledged.
type row struct {
	number int // unique in the story
	before *row
	of     *lineage
}

func (r *row) String() string {
	return fmt.Sprintf("row %d of the data that %s began", r.number, r.of.founder.id)
}

func (r *row) descendsFrom(other *row) bool {
	for r != nil && r != other {
		r = r.before
	}
	return r != nil
}

// lineage is the data that has grown from one first write.
type lineage struct {
	founder *launched // has made the first write
	last    *row
	volume  string // the name of the directory that has got that row, by which a question refers to it
	// known is since when the cluster answers for it: at once, or for an anonymous volume since the scheduler has saved the report
	// of its first write. It is 0 until then.
	known time.Duration

	givenUp  bool          // the user has removed or replaced it, so no task needs to find it
	removed  time.Duration // when a leader acknowledged its removal; 0 if none has, or if it is back
	moved    bool          // the user has asked for a transfer, after which it need not be on its machine
	aliased  time.Duration // when the user last agreed to keep it under another name; 0 if never
	left     bool          // the user has agreed to leave it, and no task has been placed with it since
	leftAt   time.Duration // when the user last did
	restored *row          // the row that it was last restored to, once a task has written after it; nil after any later request
}

// content is a model of the files of a volume.
type content struct {
	last *row // nil if it is empty
	// older is set if a user has asked for this data although it may lack writes, and no task has had it since.
	older bool
}

func (c content) lineage() *lineage {
	if c.last == nil {
		return nil
	}
	return c.last.of
}

func (c content) String() string {
	if c.last == nil {
		return "no rows"
	}
	return c.last.String()
}

// layout is one way in which a file mounts a database.
type layout struct {
	address
	before *layout // that which the cluster had when the user submitted this one; nil for the first
	made   time.Duration
	seats  map[string]*lineage
	// left has the volumes about which the user has answered a question with --leave-data. Their data may be written later.
	left    []string
	unknown bool // the masters were restored from an older backup, and the user has not submitted it since
}

// expected returns the lineage that a task must find in a seat, or nil if any will do. No plan can ask about data that begins later.
func (y *layout) expected(seat string, placed time.Duration) *lineage {
	var left []string
	for own, global, asked := y, y.global, placed; y != nil && y.global == global; y = y.before {
		left = append(left, y.left...)
		if one := y.seats[seat]; one != nil {
			later := one.founder.placed > asked || one.founder.container.anonymous && one.known > asked
			if first := one.founder.container.first; one.known == 0 && first.saved { // no plan can ask about it
				later = first.givenUp || y != own
			}
			if slices.Contains(left, one.volume) || one.givenUp || later || global && one.moved {
				return nil
			}
			return one
		}
		asked = min(asked, y.made)
	}
	return nil
}

// isNamedIn reports whether a question names the database, by its present name or an earlier one. y may be nil.
func (y *layout) isNamedIn(question string) bool {
	words := strings.FieldsFunc(question, func(r rune) bool { return strings.ContainsRune(" ,;/", r) })
	for ; y != nil; y = y.before {
		if slices.ContainsFunc(words, func(word string) bool { return word == y.service || strings.HasPrefix(word, y.service+".") }) {
			return true
		}
	}
	return false
}

// ledger knows what programs have written, and what the user has agreed to.
type ledger struct {
	w        *world              // the simulated cluster
	rows     int                 // how many rows all programs have written
	lineages []*lineage          // all that have ever begun
	byName   map[string]*lineage // that which was last written under the name of a volume
	// layouts has those of the user's file, by the label labelLayout. The first is for the services of the step "up", which never
	// rename a volume: its seats are their names.
	layouts []*layout
	// together has the pairs of services, as PROJECT/SERVICE, that may write to the same data. A pair with an empty second part
	// allows all other services; its first part may also be a volume.
	together map[[2]string]bool

	// latest has the last start in each seat of a service, by "PROJECT/SERVICE SEAT".
	latest map[string]start
	// leftAt has, by volume, when the user last agreed to leave its data. That also covers the later rows of tasks that were
	// already placed.
	leftAt map[string]time.Duration

	snapshots map[string]*snapshot // all that were ever taken, by ID
	destroyed map[string]bool      // the IDs of the agents that were lost with their disks
	closed    map[string]bool      // the IDs of the steps that a scheduler has cancelled, or whose report it has got

	firstWriteWithin time.Duration // see writeLate; 0 if programs write at once
}

func newLedger(w *world) *ledger {
	l := &ledger{
		w: w, byName: map[string]*lineage{}, layouts: []*layout{{seats: map[string]*lineage{}}}, together: map[[2]string]bool{},
		latest: map[string]start{}, snapshots: map[string]*snapshot{}, closed: map[string]bool{}, destroyed: map[string]bool{},
		leftAt: map[string]time.Duration{},
	}
	w.outside.every(writeInterval, func() {
		for _, c := range w.running() {
			l.write(c)
		}
	})
	w.outside.every(11*time.Second, l.checkCopies)
	return l
}

// seatOf returns the layout and the seat of a container that has a volume.
func (l *ledger) seatOf(c *container) (*layout, string) {
	switch y := l.layouts[c.task.number(labelLayout)]; {
	case y.kind == "":
		return y, c.volume
	case y.global:
		return y, c.host.name
	case y.kind == namedKind:
		return y, "1"
	default:
		return y, c.task.label(taskinfo.LabelSlot)
	}
}

func (c *container) content() content { return c.host.disk.volumes[c.volume].content }

// started checks the data of a program that has just started, and lets it write.
func (l *ledger) started(c *container) {
	if c.task.abandoned {
		c.volume = ""
	}
	if c.volume == "" {
		return
	}
	found, t := c.content(), c.task
	y, seat := l.seatOf(c)
	want, got := y.expected(seat, t.placed), found.lineage()
	switch {
	case found.older && got != nil:
		for _, replaced := range []*lineage{want, l.byName[c.volume]} {
			if replaced != nil {
				replaced.givenUp = true
			}
		}
		got.givenUp, got.removed, got.restored = false, 0, found.last
	case found.older:
	case got != nil && got.removed != 0 && got.removed < t.placed:
		l.w.fail(Undeleted, "%s on %s finds %v in %s, which the user has removed", t.id, c.host.name, found, c.volume)
	case want != nil && got != want:
		l.w.fail(WrongData, "%s on %s finds %v in %s, but its predecessor has left %v", t.id, c.host.name, found, c.volume, want.last)
	case got == nil && y.global && y.before != nil && !y.before.global && y.seats[seat] == nil:
		l.checkNewMode(c, y)
	}
	if !found.older {
		l.checkRollback(c, y, seat)
	}
	l.checkWriters(c)
	if c.first.pending {
		return
	}
	l.write(c)
	if got = c.content().lineage(); !c.anonymous {
		got.known = cmp.Or(got.known, l.w.elapsed)
	}
	if got.known != 0 {
		y.seats[seat] = got
	}
	got.left = got.left && t.placed <= got.leftAt
	if !c.anonymous { // No plan can ask about an anonymous volume before the report of its first write.
		l.latest[y.title()+" "+seat] = start{y, got, t.placed, l.w.elapsed}
	} else {
		delete(l.latest, y.title()+" "+seat)
	}
}

// start is the start of a program with some data.
type start struct {
	layout *layout
	data   *lineage
	placed time.Duration // when a leader first sent its task
	at     time.Duration
}

// checkRollback checks a program that may have an earlier layout than its predecessor. Only a rollback does that, because a file that
// returns to an address gets a new layout. The program must find its predecessor's data, unless the user has agreed to leave that.
func (l *ledger) checkRollback(c *container, y *layout, seat string) {
	last, known := l.latest[y.title()+" "+seat]
	if !known || last.data == c.content().lineage() || c.task.placed < last.at {
		return
	}
	if last.data.left || last.data.givenUp || l.leftAt[last.data.volume] >= last.placed {
		return
	}
	for earlier := last.layout.before; earlier != nil && !y.unknown; earlier = earlier.before {
		if earlier == y && y.global == last.layout.global && (!y.global || !last.data.moved) {
			l.w.fail(WrongData, "%s on %s finds %v in %s after a rollback, and nobody has agreed to leave %v",
				c.task.id, c.host.name, c.content(), c.volume, last.data.last)
		}
	}
}

// checkNewMode checks a program that starts empty after its service has become global. Its machine must have no replica's data.
func (l *ledger) checkNewMode(c *container, y *layout) {
	for _, seat := range sorted.Keys(y.before.seats) {
		want := y.before.expected(seat, y.made)
		if want == nil || slices.Contains(y.left, want.volume) || want.moved {
			continue
		}
		for name, dir := range c.host.disk.volumes {
			// After a drain has moved a volume, the old copy stays in place for a moment.
			movedTo := func(m *machine) bool { return m != c.host && m.disk.volumes[name].last.descendsFrom(dir.last) }
			if dir.last == want.last && !slices.ContainsFunc(l.w.machines, movedTo) {
				l.w.fail(WrongData, "%s on %s starts empty beside %v of replica %s", c.task.id, c.host.name, dir.last, seat)
			}
		}
	}
}

// checkWriters checks that the user has declared each other program that writes to the data of c.
func (l *ledger) checkWriters(c *container) {
	for _, other := range l.w.running() {
		if other == c || other.volume == "" {
			continue
		}
		a, b := c.task.info.GetName(), other.task.info.GetName()
		sameFiles := other.host == c.host && other.volume == c.volume
		sameRows := c.content().last != nil && other.content().lineage() == c.content().lineage()
		declared := l.together[[2]string{a, b}] ||
			a != b && (l.together[[2]string{a}] || l.together[[2]string{b}] || l.together[[2]string{c.volume}])
		if sameFiles && !declared || sameRows && !sameFiles {
			l.w.fail(TwoWriters, "%s on %s and %s on %s write to %s", other.task.id, other.host.name, c.task.id, c.host.name, c.volume)
		}
	}
}

// write lets a program write to its volume, which must have all earlier rows of its lineage.
func (l *ledger) write(c *container) {
	if c.volume == "" || c.first.pending {
		return
	}
	dir := c.host.disk.volumes[c.volume]
	of := dir.lineage()
	if of == nil {
		of = &lineage{founder: c.task}
		l.lineages = append(l.lineages, of)
	} else if dir.last != of.last && !dir.older {
		l.w.fail(Lost, "%s on %s finds %v in %s, but the last one was row %d", c.task.id, c.host.name, dir.last, c.volume, of.last.number)
	}
	l.rows++
	of.last, of.volume = &row{l.rows, dir.last, of}, c.volume
	dir.content = content{last: of.last}
	c.host.disk.volumes[c.volume] = dir
	if of.known != 0 || !c.anonymous {
		l.byName[c.volume] = of
	}
}

// saved notes a status that the scheduler has saved. The first anonymous volume that it learns of is that of its seat.
func (l *ledger) saved(s *v1.TaskStatus) {
	t := l.w.checks.tasks[s.GetTaskId().GetValue()]
	if t == nil || t.container == nil || !t.container.anonymous || t.abandoned || len(labels.VolumesOf(s.GetLabels())) == 0 {
		return
	}
	if latest := l.w.checks.replicas[slotOf(t)]; latest.hasAnnouncedVolume() && !t.hasAnnouncedVolume() {
		return // The task was replaced before anybody knew of its volume, so its data is a second copy.
	}
	if !labels.VolumesOf(s.GetLabels())[0].Written {
		t.container.first.saved = true
		l.expectUnreported(t.container)
		return
	}
	y, seat := l.seatOf(t.container)
	if first := y.seats[seat]; first != nil && !first.givenUp && first.known > t.placed {
		return // also if the user has left the earlier data of that name
	}
	if one := t.container.content().lineage(); one != nil && one.known == 0 && cmp.Or(y.expected(seat, l.w.elapsed), one) == one {
		one.known, y.seats[seat] = l.w.elapsed, one
	}
}

// named returns the lineages that the directories with the name of a volume have, on all disks.
func (l *ledger) named(volume string) (all []*lineage) {
	for _, m := range l.w.machines {
		if one := m.disk.volumes[volume].lineage(); one != nil {
			all = append(all, one)
		}
	}
	return all
}

// answered records the user's answers to the questions of an accepted request. layouts has those of its services.
func (l *ledger) answered(c *core.Core, plan api.Plan, choice api.DataChoice, layouts []*layout) {
	for _, q := range plan.Questions {
		answer, title := q.Answer(choice), plan.Project+"/"+q.Service
		l.w.logf("user: %s: %s", q.Text, answer)
		q.Volume = storedName(c, q.Volume)
		named := slices.DeleteFunc(slices.Clone(layouts), func(y *layout) bool { return !y.isNamedIn(q.Text) })
		switch {
		case q.Kind == api.FormerName:
		case q.Kind == api.SecondWriter && layouts == nil: // about the replicas of one service
			l.together[[2]string{title, title}] = true
		case q.Kind == api.SecondWriter:
			for _, y := range layouts { // there is one question for each volume
				l.together[[2]string{y.title()}] = true
			}
			if l.w.backups.restores > 0 { // a service from the backup may be among them, beside its own successor
				l.together[[2]string{q.Volume}] = true
			}
		case answer == q.Leave:
			l.leftAt[q.Volume] = l.w.elapsed
			for _, one := range l.lineages {
				if one.volume == q.Volume {
					one.left, one.leftAt = true, l.w.elapsed
				}
			}
			for _, y := range named {
				y.left = append(y.left, q.Volume)
			}
		case q.Kind == api.StartsEmpty:
			for _, one := range l.named(q.Volume) {
				one.aliased = l.w.elapsed
			}
			for _, y := range named {
				if y.service != q.Service { // the user has agreed to give its data to another service
					y.left = append(y.left, q.Volume)
				}
			}
		}
	}
}

// abandon takes the tasks that have a volume out of all checks, because the user has removed it. Those that are cut off may still
// start or write, but only to data that nobody wants.
func (l *ledger) abandon(volume string) {
	for _, t := range l.w.checks.tasks {
		if c := t.container; c != nil && c.volume == volume {
			t.abandoned, c.volume = true, ""
		} else if c == nil && strings.Contains(t.label(labels.Data), `"`+volume+`"`) {
			t.abandoned = true
		}
	}
}

// planned checks the snapshots that a restore or a recovery has chosen as the latest. None may have rows that the user has discarded.
func (l *ledger) planned(transfers []api.Transfer, chosenByUser bool) {
	for _, t := range transfers {
		for _, v := range t.Volumes {
			for _, one := range l.named(v.Name) {
				one.moved = true
			}
			s := l.snapshots[v.Snapshot]
			if s == nil || s.last == nil {
				continue
			}
			one := s.lineage()
			if !chosenByUser && one.restored != nil && s.last.number > one.restored.number && !one.last.descendsFrom(s.last) {
				l.w.fail(Discarded, "the %s of %s takes the snapshot with %v, although the user has gone back to row %d",
					t.Kind, v.Name, s.last, one.restored.number)
			}
			one.moved = true
		}
	}
}

// plannedEmpty is like planned for a recovery with --empty. No volume may start empty whose snapshot a leader has heard of.
func (l *ledger) plannedEmpty(transfers []api.Transfer) {
	l.planned(transfers, false /* chosenByUser */)
	for _, t := range transfers {
		for _, v := range t.Volumes {
			if t.Phase == api.Impossible || v.Snapshot != "" {
				continue
			}
			want := l.byName[v.Name]
			isKnown := func(s *snapshot) bool { return s.reported && want != nil && !want.givenUp && s.lineage() == want }
			for _, m := range l.w.machines {
				if slices.ContainsFunc(m.disk.repositories[repository{volume: v.Name}], isKnown) {
					l.w.fail(Lost, "the recovery of %s has advised --empty, but %s has a snapshot", v.Name, m.name)
				}
			}
			l.giveUpLost(v.Name)
		}
	}
}

// giveUpLost notes that the user has agreed to do without the lost data of a volume.
func (l *ledger) giveUpLost(volume string) {
	for _, one := range l.lineages {
		if one.volume == volume {
			one.givenUp = true
		}
	}
}

// checkCopies checks that the agent which the leader names for a volume has all its rows, or the data that a user has asked for.
func (l *ledger) checkCopies() {
	t := l.w.leader()
	if t == nil || t.tenant.busy || l.w.backups.restores > 0 { // the core may be ahead of the log, or behind the disks
		return
	}
	for _, v := range t.tenant.core.Volumes("") {
		v.Name = cmp.Or(v.StoredName, v.Name)
		if m, want := l.w.machine(v.Host), l.byName[v.Name]; m != nil && want != nil && !want.givenUp && !l.destroyed[v.AgentID] {
			if found := m.disk.volumes[v.Name]; found.last != want.last && !found.older {
				l.w.fail(NoCopy, "%s is on %s, which has %v and not %v", v.Name, m.name, found.content, want.last)
			}
		}
	}
}

// forget excuses what masters can't know after their restore from a backup of some time.
func (l *ledger) forget(taken time.Duration) {
	l.giveUpUnreported(l.w.machines...)
	clear(l.latest)
	for _, one := range l.lineages {
		one.restored, one.givenUp = nil, one.givenUp || one.aliased > taken // Only the masters know the later names of a volume.
		one.removed = 0
	}
	for _, y := range l.layouts[1:] {
		y.unknown = true
	}
}
