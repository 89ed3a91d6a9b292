package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core"
)

// directory is one copy of a volume.
type directory struct {
	content
	data     volumes.Identity
	alias    volumes.Alias // the latest that a launch or an Install has named
	snapshot string        // the ID of the snapshot that an Install has made it from, if any
	unseen   bool          // its agent has not seen its first write yet; see firstwrite.go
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

// whyTransferring returns why the volumes are not at rest, or "".
func (w *world) whyTransferring(t *tenant) string {
	excused := false
	for _, one := range t.core.Transfers("") {
		awaitsReplica := one.Phase == api.Resuming || strings.Contains(one.Message, "replicas with data stop one at a time")
		awaitsUser := w.file.blocksDrains || strings.Contains(one.Message, "`mezzo down ") ||
			strings.Contains(one.Message, "may still write") && w.file.hasOrphans()
		if one.Phase.Active() && (!awaitsReplica || !awaitsUser) {
			return "the " + string(one.Kind) + " of " + one.Volumes[0].Name + " is " + string(one.Phase) + ": " + one.Message
		}
		excused = excused || one.Phase.Active()
	}
	if excused || w.backups.restores > 0 { // Restored masters no longer know what the lost ones have begun.
		return ""
	}
	for _, v := range t.core.Volumes("") {
		v.Name = cmp.Or(v.StoredName, v.Name)
		for _, m := range w.machines {
			if one := m.disk.volumes[v.Name].lineage(); m.name != v.Host && one != nil && one.known != 0 {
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
			if r.scratch && !m.disk.late[r] && m.disks == 0 { // a new machine may have got what was sent to its address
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

// startTransfer returns the operation that asks for a transfer of a volume, to a host if the step names one. A restore with the
// argument "first" takes the oldest snapshot.
func startTransfer(kind api.TransferKind) func(*world, arguments) {
	return func(w *world, a arguments) {
		req := api.TransferRequest{Kind: kind, ID: fmt.Sprint(w.chance.Uint64()), Replace: kind == api.Restore || kind == api.Undelete}
		first := slices.Contains(a.step, "first")
		var stored string
		if len(a.step) > 2 && !first && len(a.hosts(1)) == 1 {
			req.Agent = a.hosts(1)[0].name
		}
		w.user.try(a.step.String(), func(c *core.Core) error {
			stored = cmp.Or(stored, w.volumeName(a.word(0)))
			req.Volume = c.CurrentName(stored)
			if all := c.Snapshots(w.nowOf(c)).Snapshots(stored); first && len(all) > 0 {
				req.Snapshot = slices.MinFunc(all, func(a, b api.Snapshot) int { return a.Time.Compare(b.Time) }).ID
			}
			plan, err := c.StartTransfers(w.nowOf(c), req, author.Name, anyVolume)
			w.ledger.planned(withStoredNames(c, plan.Transfers), first)
			return err
		})
	}
}

func cancelTransfer(w *world, a arguments) {
	w.user.try(a.step.String(), func(c *core.Core) error {
		_, err := c.CancelTransfer(w.nowOf(c), c.CurrentName(w.volumeName(a.word(0))), author.Name, anyVolume)
		return err
	})
}

func takeSnapshot(w *world, a arguments) {
	cmd := api.SnapshotCommand{Verb: api.TakeSnapshot, ID: fmt.Sprint(w.chance.Uint64())}
	w.user.try(a.step.String(), func(c *core.Core) error {
		cmd.Volumes = []string{w.volumeName(a.word(0))}
		_, err := c.Snapshots(w.nowOf(c)).Command(cmd)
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
				plan, err := c.StartTransfers(w.nowOf(c), req, author.Name, anyVolume)
				w.ledger.planned(withStoredNames(c, plan.Transfers), false /* chosenByUser */)
				if err == nil {
					w.ledger.giveUpUnreported(m)
				}
				return err
			})
		})
	}
}
