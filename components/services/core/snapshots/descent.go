package snapshots

import (
	"cmp"
	"slices"

	"mezzo/api/volumes"
)

// A catalog has the snapshots of one name, and so perhaps of several volumes. The ID of the data says which volume a snapshot is of.
//
// The snapshots of one volume form a tree, because a restore goes back to an earlier one. The parents alone don't describe that
// tree, because retention deletes snapshots from its middle. So each snapshot has a sequence number, and each restore is a fork
// that skips a range of numbers, as a timeline does in PostgreSQL:
//
//	1 ── 2 ── 3 ── 4        a restore of 2 makes the fork {From: 2, To: 5}
//	      ╲
//	       (5) ── 6 ── 7    the data descends from 7, 6, 2 and 1; the snapshots 3 and 4 are discarded
//
// A move makes no fork. Each snapshot stores the latest fork before it, and the volume's alias, so a List brings both to a new cluster.
// Until a snapshot has them, the repositories would mislead that cluster. So one is due at once, also without a schedule.

const (
	maxForks    = 32      // of one catalog; it forgets the oldest
	maxSequence = 1 << 53 // JavaScript can't represent higher numbers
)

// fork is a restore or a return.
type fork struct {
	volumes.Fork
	Data volumes.Identity `json:"data,omitzero"` // of the copy that it has made
}

// concerns reports whether the fork may be in the history of the data with an ID.
func (f fork) concerns(id string) bool { return f.Data.ID == id || f.Data.ID == "" || id == "" }

// validDescent reports whether the numbers and names of a snapshot that an agent has reported are within their bounds.
func validDescent(s volumes.Snapshot) bool {
	numbers := []int64{s.Sequence, s.Fork.From, s.Fork.To}
	return volumes.Alias{Name: s.Alias}.Valid() && max(len(s.Data.ID), len(s.Parent)) <= volumes.MaxIDBytes &&
		slices.Min(numbers) >= 0 && slices.Max(numbers) < maxSequence
}

// addFork adds a fork, unless it is empty or the catalog has it.
func (cat *catalog) addFork(f fork) (added bool) {
	at, known := slices.BinarySearchFunc(cat.Forks, f, func(x, y fork) int { return cmp.Compare(y.To, x.To) })
	if known || f.To == 0 || at >= maxForks {
		return false
	}
	cat.Forks = slices.Insert(cat.Forks[:min(len(cat.Forks), maxForks-1)], at, f)
	return true
}

// nextSequence returns a number above all that the catalog knows. The clock only makes it likely to be above the unknown ones too.
func (cat *catalog) nextSequence() int64 {
	next := cat.now().UnixMicro()
	if len(cat.entries) > 0 {
		next = max(next, cat.entries[0].Sequence+1)
	}
	if len(cat.Forks) > 0 {
		next = max(next, cat.Forks[0].To+1)
	}
	return next
}

// nextDescent returns the place of a new snapshot in the history of the present volume.
func (cat *catalog) nextDescent() volumes.Descent {
	d, id := volumes.Descent{Sequence: cat.nextSequence()}, cat.presentID()
	if name := cat.currentName(); name != cat.name {
		d.Alias = name
	}
	if e := cat.first(func(e *entry) bool { return wanted(e) && cat.ancestor(e) }); e != nil {
		d.Parent = e.ID
	}
	if i := slices.IndexFunc(cat.Forks, func(f fork) bool { return f.concerns(id) }); i >= 0 {
		d.Fork = cat.Forks[i].Fork
	}
	return d
}

// lacksFork reports whether other masters would restore a snapshot that the present volume has discarded.
func (cat *catalog) lacksFork() bool {
	if len(cat.Forks) == 0 || cat.volume() == nil {
		return false
	}
	newest := cat.first(wanted)
	return newest != nil && newest.Sequence < cat.Forks[0].To && cat.Forks[0].concerns(cat.presentID()) && !cat.ancestor(newest)
}

// lacksAlias reports whether the volume has snapshots from which other masters would not learn its current name. v may be nil.
func (cat *catalog) lacksAlias(v *volume) bool {
	alias := cat.currentName()
	if v == nil || isOff(v.policy) {
		return false
	}
	newest := cat.first(func(e *entry) bool { return wanted(e) && cat.ancestor(e) })
	return newest != nil && cmp.Or(newest.Alias, cat.name) != alias
}

// misleads reports whether the repositories need a new snapshot to describe the volume rightly. v may be nil.
func (cat *catalog) misleads(v *volume) bool { return cat.lacksFork() || cat.lacksAlias(v) }

// LacksFork reports whether no snapshot has recorded a volume's latest restore yet, although that has discarded later ones. failure
// is the error of the last try.
func (c *Controller) LacksFork(volume string) (lacks bool, failure string) {
	if cat := c.catalogs[volume]; cat != nil && cat.lacksFork() {
		return true, cat.Trouble.Error
	}
	return false, ""
}

// presentID returns the ID of the volume that has the catalog's name, or else of the last one that had it. It is empty if it is unknown.
func (cat *catalog) presentID() string {
	if v := cat.volume(); v != nil {
		return v.Data.ID
	}
	if e := cat.first(func(e *entry) bool { return !e.Former }); e != nil {
		return e.Data.ID
	}
	return ""
}

// former reports whether a snapshot is not known to be of the present volume.
func (cat *catalog) former(e *entry) bool {
	if id := cat.presentID(); id != "" && e.Data.ID != "" {
		return e.Data.ID != id
	}
	return cat.formerWithoutID(e)
}

// discarded reports whether the latest data with a snapshot's ID does not descend from that snapshot.
func (cat *catalog) discarded(e *entry) bool {
	reach := int64(maxSequence) // the data descends from nothing between this number and the forks that were passed
	for _, f := range cat.Forks {
		if f.To <= reach && f.concerns(e.Data.ID) {
			if e.Sequence >= f.To {
				break
			}
			reach = f.From
		}
	}
	return e.Sequence > reach
}

// ancestor reports whether the present volume descends from a snapshot.
func (cat *catalog) ancestor(e *entry) bool { return !cat.former(e) && !cat.discarded(e) }

// Installed records that a transfer other than a move has given a volume new data. The Facts must show the volume's new identity.
// source is the ID of a snapshot, the name of a retained copy, or "" for an empty start.
//
// After a return, the volume descends from what it descended from when that copy was set aside.
func (c *Controller) Installed(volume, source string) {
	cat := c.catalogs[volume]
	if cat == nil {
		return
	}
	c.hurry()
	v, restored := cat.volume(), cat.entry(source)
	if v == nil {
		return
	}
	f := fork{Fork: volumes.Fork{To: cat.nextSequence()}, Data: v.Data}
	_, setAside, isReturn := volumes.ParseAside(source)
	switch {
	case isReturn:
		f.From = cat.lastBefore(setAside)
	case restored != nil:
		f.From = restored.Sequence
		cat.adoptRestored(v, restored)
	default: // It is empty, or has the snapshot of another name.
		cat.beginVolume(v)
		if source == "" || v.Data.ID == "" {
			return
		}
	}
	cat.Trouble = trouble{}
	cat.addFork(f)
	cat.save()
}

// lastBefore returns the highest number of the snapshots and forks of the generations before one.
func (cat *catalog) lastBefore(generation int64) (last int64) {
	if e := cat.first(func(e *entry) bool { return e.Data.Generation < generation }); e != nil {
		last = e.Sequence
	}
	if i := slices.IndexFunc(cat.Forks, func(f fork) bool { return f.Data.Generation < generation }); i >= 0 {
		last = max(last, cat.Forks[i].To)
	}
	return last
}
