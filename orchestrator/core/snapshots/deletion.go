package snapshots

import (
	"slices"
	"time"

	"mezzo/internal/sorted"
)

// This file ends default snapshots together with their volume. Only a stored deletion does that. A name that merely has
// no volume keeps its snapshots, because restored or new masters may never have known the volume.

// deletion records that a user has deleted a volume. It covers the default snapshots of that data, including one that
// was under way, and that only a later List finds.
type deletion struct {
	Data       string    `json:"data,omitempty"` // the volume's data ID
	Generation int64     `json:"generation"`     // of the copy that its agent has set aside; a purge names it
	Before     int64     `json:"before"`         // the covered snapshots have lower sequence numbers
	Expires    time.Time `json:"expires"`        // when the undelete period ends
	Purged     bool      `json:"purged,omitempty"`
}

// Deleted records that a user has deleted a volume with the given data ID. Its default snapshots stay until expires, or until
// Purged is called with the same generation. They stay for good if the data comes back, by an undelete or a restore.
func (c *Controller) Deleted(volume, data string, generation int64, expires time.Time) {
	cat := c.catalogs[volume]
	if cat == nil || len(cat.Repositories) == 0 {
		return
	}
	d := deletion{Data: data, Generation: generation, Before: cat.nextSequence(), Expires: expires}
	if cat.taking() {
		for _, descent := range cat.step.Step.Take.Descents {
			d.Before = max(d.Before, descent.Sequence+1)
		}
	}
	cat.Deletions = append(slices.DeleteFunc(cat.Deletions, func(old deletion) bool { return old.Data == data }), d)
	cat.save()
	c.hurry()
}

// Purged records that the copy of a deleted volume is being erased, so that its default snapshots go too.
func (c *Controller) Purged(volume string, generation int64) {
	cat := c.catalogs[volume]
	if cat == nil {
		return
	}
	if i := slices.IndexFunc(cat.Deletions, func(d deletion) bool { return d.Generation == generation }); i >= 0 {
		cat.Deletions[i].Purged = true
		cat.save()
		c.hurry()
	}
}

func (d *deletion) covers(e *entry) bool {
	return e.Default && e.Data.ID == d.Data && e.Sequence < d.Before
}

// ending returns the deletion with which a snapshot ends, or nil.
func (cat *catalog) ending(e *entry) *deletion {
	for i := range cat.Deletions {
		if d := &cat.Deletions[i]; d.covers(e) && (cat.volume() == nil || cat.former(e)) {
			return d
		}
	}
	return nil
}

// endDeleted deletes the default snapshots whose volume was purged or can't be undeleted any more. It forgets the deletions that
// were undone, or have nothing left to cover.
func (s *syncPass) endDeleted(cat *catalog) {
	if len(cat.Deletions) == 0 || s.held[cat.name] {
		return
	}
	// A project that resets its data very often must not fill the catalogs. The oldest snapshots then go early.
	surplus := len(cat.all(wanted)) - (MaxSnapshots - 2*maxManual)
	for _, e := range slices.Backward(cat.entries) {
		d := cat.ending(e)
		if d == nil || !wanted(e) {
			continue
		}
		early := d.Purged || surplus > 0 || s.controller.scarce()
		if early || !s.waitUntil(d.Expires) && !s.clockUnsettled {
			cat.markDeleting(e)
			surplus--
		}
	}
	v, count := s.volumes[cat.name], len(cat.Deletions)
	mayFindMore := cat.step != nil || slices.ContainsFunc(cat.Repositories, func(r *repository) bool { return !r.Listed })
	cat.Deletions = slices.DeleteFunc(cat.Deletions, func(d deletion) bool {
		undone := v != nil && v.HasData && d.Data != "" && v.Data.ID == d.Data
		return undone || cat.first(d.covers) == nil && (!mayFindMore || count > MaxSnapshots)
	})
	if len(cat.Deletions) != count {
		cat.save()
	}
}

// HasLasting is like Has, but ignores the default snapshots of deleted volumes, and those that are being deleted. A service may
// start empty in spite of those, because a user has given that data up.
func (c *Controller) HasLasting(volume string) bool {
	cat := c.catalogs[volume]
	return cat != nil && cat.first(func(e *entry) bool { return !e.Default || wanted(e) && cat.ending(e) == nil }) != nil
}

// Lasting returns the sorted names for which HasLasting is true.
func (c *Controller) Lasting() []string {
	return slices.DeleteFunc(sorted.Keys(c.catalogs), func(name string) bool { return !c.HasLasting(name) })
}

// Vanishing reports whether all snapshots of a volume are being deleted, and nothing is known to hinder that.
func (c *Controller) Vanishing(volume string) bool {
	cat := c.catalogs[volume]
	stays := func(e *entry) bool {
		return wanted(e) || !cat.reachable(e) || cat.repository(e.Store).Trouble.Count > 0
	}
	return cat != nil && !c.paused && cat.first(stays) == nil
}

// replaceable reports whether the loss of a snapshot would cost nothing that a user has asked for. That holds for a default
// snapshot if its volume was deleted, or if the volume is still there to take another one.
func (s *syncPass) replaceable(cat *catalog, e *entry) bool {
	return e.Default && (cat.ending(e) != nil || s.readable(s.volumes[cat.name]))
}

// forgetRemoved forgets the default snapshots on removed machines, which no step could delete. It spares those that may be the only
// copy of a volume, because the machine may join again.
func (s *syncPass) forgetRemoved(cat *catalog) {
	for _, r := range cat.Repositories {
		if s.held[cat.name] || s.controller.reachable(r.Store) || !s.controller.cluster.Removed(r.Store.Place()) {
			continue
		}
		for _, e := range cat.in(r) {
			if e.Default && !wanted(e) || s.replaceable(cat, e) {
				cat.dropEntry(e)
			}
		}
	}
}
