package sim

import (
	"fmt"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/components/services/core"
	"mezzo/internal/sorted"
)

// writeInterval is the time between two writes of a program to each of its volumes. It also writes when it starts and ends.
const writeInterval = 700 * time.Millisecond

// content is a model of the files of a volume.
type content struct {
	write int // the number of its last write, unique in the story; 0 if it is empty
	// older is set if a user has asked for this data although it may lack writes, and no task has had it since.
	older bool
}

// directory is one copy of a volume.
type directory struct {
	content
	data     volumes.Identity
	snapshot string // the ID of the snapshot that an Install has made it from, if any
}

// store has the volumes of one machine. All changes are synced.
type store struct {
	revision uint64 // grows with each change of the inventory
	volumes  map[string]directory
	incoming map[string]string    // the ID of the snapshot in each incoming copy
	aside    map[string]directory // by "VOLUME@GENERATION"
	// seen has the highest generation of each volume that a step has named, and retired the highest of a Retire.
	seen, retired map[string]int64
	repositories  map[repository][]*snapshot
	// late marks the incoming copies (by volume) and the repositories that a step created after the scheduler had cancelled it or
	// received its report. A real agent removes them after one or two days, which is longer than a story.
	late map[any]bool
}

func newStore() store {
	return store{
		volumes: map[string]directory{}, incoming: map[string]string{}, aside: map[string]directory{},
		retired: map[string]int64{}, seen: map[string]int64{}, repositories: map[repository][]*snapshot{}, late: map[any]bool{},
	}
}

// ledger knows what programs have written. Each write counts as acknowledged.
type ledger struct {
	w         *world
	writes    int
	latest    map[string]int       // the last write to each volume
	snapshots map[string]*snapshot // all that were ever taken, by ID
	closed    map[string]bool      // the IDs of the steps that a scheduler has cancelled, or whose report it has got
}

func newLedger(w *world) *ledger {
	l := &ledger{w: w, latest: map[string]int{}, snapshots: map[string]*snapshot{}, closed: map[string]bool{}}
	w.outside.every(writeInterval, func() {
		for _, c := range w.running() {
			l.write(c)
		}
	})
	w.outside.every(11*time.Second, l.checkCopies)
	return l
}

// write lets a program write to its volumes, which must have all earlier writes.
func (l *ledger) write(c *container) {
	for _, name := range c.volumes {
		found := c.host.disk.volumes[name]
		if found.write != l.latest[name] && !found.older {
			l.w.fail(Lost, "%s on %s finds write %d in %s, but the last one was %d", c.task.id, c.host.name, found.write, name, l.latest[name])
		}
		l.writes++
		l.latest[name] = l.writes
		found.content = content{write: l.writes}
		c.host.disk.volumes[name] = found
	}
}

// checkCopies checks that the agent which the leader names for a volume has all its writes, or the data that a user has asked for.
func (l *ledger) checkCopies() {
	t := l.w.leader()
	if t == nil || t.tenant.busy { // the core may be ahead of the log
		return
	}
	for _, v := range t.tenant.core.Volumes("") {
		if m := l.w.machine(v.Host); m != nil {
			if found := m.disk.volumes[v.Name]; found.write != l.latest[v.Name] && !found.older {
				l.w.fail(NoCopy, "%s is on %s, which has write %d and not %d", v.Name, m.name, found.write, l.latest[v.Name])
			}
		}
	}
}

// whyTransferring returns why the volumes are not at rest, or "".
func (w *world) whyTransferring(t *tenant) string {
	for _, one := range t.core.Transfers("") {
		if one.Phase.Active() {
			return "the " + string(one.Kind) + " of " + one.Volumes[0].Name + " is " + string(one.Phase) + ": " + one.Message
		}
	}
	for _, v := range t.core.Volumes("") {
		for _, m := range w.machines {
			if m.name != v.Host && m.disk.volumes[v.Name].write != 0 {
				return m.name + " has not set its copy of " + v.Name + " aside"
			}
		}
	}
	for _, m := range w.machines {
		for _, name := range sorted.Keys(m.disk.incoming) {
			if !m.disk.late[name] {
				return m.name + " still has an incoming copy of " + name
			}
		}
		for r := range m.disk.repositories {
			if r.scratch && !m.disk.late[r] {
				return m.name + " still has the repository of a move"
			}
		}
	}
	return ""
}

// try makes a request that the scheduler may refuse.
func (u *user) try(what string, apply func(*core.Core) error) {
	u.add(&request{acknowledged: func() {}, apply: func(c *core.Core) error {
		if err := apply(c); err != nil {
			u.w.logf("%s is refused: %v", what, err)
		}
		return nil
	}})
}

func anyVolume(string) error { return nil }

// startTransfer returns the operation that asks for a transfer of a volume, to a host if the step names one.
func startTransfer(kind api.TransferKind) func(*world, arguments) {
	return func(w *world, a arguments) {
		req := api.TransferRequest{Kind: kind, ID: fmt.Sprint(w.chance.Uint64()), Volume: a.word(0), Replace: kind == api.Restore}
		if len(a.step) > 2 && len(a.hosts(1)) == 1 {
			req.Agent = a.hosts(1)[0].name
		}
		w.user.try(a.step.String(), func(c *core.Core) error {
			_, err := c.StartTransfers(w.now, req, author.Name, anyVolume)
			return err
		})
	}
}

func cancelTransfer(w *world, a arguments) {
	w.user.try(a.step.String(), func(c *core.Core) error {
		_, err := c.CancelTransfer(w.now, a.word(0), author.Name, anyVolume)
		return err
	})
}

func takeSnapshot(w *world, a arguments) {
	cmd := api.SnapshotCommand{Verb: api.TakeSnapshot, ID: fmt.Sprint(w.chance.Uint64()), Volumes: []string{a.word(0)}}
	w.user.try(a.step.String(), func(c *core.Core) error {
		_, err := c.Snapshots(w.now).Command(cmd)
		return err
	})
}

// recoverTimes says when after a power loss an operator tries `mezzo recover`.
var recoverTimes = []time.Duration{time.Second, 7 * time.Second, 20 * time.Second, 90 * time.Second}

// recoverMachine powers a machine off for a time. Meanwhile an operator recovers its volumes, and confirms only what is true.
func recoverMachine(w *world, a arguments) {
	hosts := a.hosts(0)
	if len(hosts) != 1 {
		return
	}
	m := hosts[0]
	powerOff(w, a)
	for _, after := range slices.DeleteFunc(slices.Clone(recoverTimes), func(d time.Duration) bool { return d >= a.duration(1) }) {
		w.after(after, func() {
			w.user.try("recover "+m.name, func(c *core.Core) error {
				req := api.TransferRequest{Kind: api.Recover, Agent: m.name, Off: m.faults.off > 0}
				_, err := c.StartTransfers(w.now, req, author.Name, anyVolume)
				return err
			})
		})
	}
}
