package snapshots

import (
	"slices"
	"time"
)

// This file decides which volume a snapshot is of while one of them lacks a data ID. The record of a volume lacks it until its agent has
// reported the data, for example after `mezzo volumes use`. Two stored fields decide then, which the Controller always keeps up to date:
// entry.Former is set unless the snapshot is of the volume whose record has catalog.Created.
//
// A snapshot without an ID that a List finds may be of any volume with that name. If the present volume has an ID, the snapshot
// counts as former, and no recovery chooses it. Otherwise it is unproven: it gets no ID, and each plan that uses it has a warning.
// Retention keeps it in both cases. Only a restore makes it a snapshot of the present volume.

// formerWithoutID is catalog.former if the snapshot or the volume lacks an ID.
func (cat *catalog) formerWithoutID(e *entry) bool {
	v := cat.volume()
	return e.Former || v != nil && !v.Created.Equal(cat.Created)
}

// recallForks sorts the loaded entries, and adds the forks that they name.
func (cat *catalog) recallForks() {
	cat.sort()
	for _, e := range slices.Backward(cat.entries) {
		cat.addFork(fork{e.Fork, e.Data})
	}
}

// Identify gives the snapshots of the present volume the ID that this volume has got in place of none. They may have another one,
// if a transfer to an agent without a disk ID has cost the volume its first ID under release 0.2.0.
func (c *Controller) Identify(volume, id string) {
	cat := c.catalogs[volume]
	if cat == nil {
		return
	}
	c.hurry()
	for _, e := range cat.entries {
		if old := e.Data.ID; old != "" && old != id && !cat.formerWithoutID(e) && cat.renamed(old) != id {
			cat.Renames = append(cat.Renames[max(len(cat.Renames)+1-maxRenames, 0):], rename{old, id})
		}
	}
	for _, e := range cat.entries {
		next := cat.renamed(e.Data.ID)
		if !cat.formerWithoutID(e) && !e.Unproven {
			next = id
		}
		if next != e.Data.ID {
			e.Data.ID = next
			cat.saveEntry(e)
		}
	}
	for i, f := range cat.Forks {
		cat.Forks[i].Data.ID = cat.renamed(f.Data.ID)
	}
	cat.save()
}

// rename says that some data has another ID than the manifests of its earlier snapshots have.
type rename struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// maxRenames limits the renames of a catalog, which forgets the oldest.
const maxRenames = 8

// renamed returns the present ID of the data that has had an ID.
func (cat *catalog) renamed(id string) string {
	for _, r := range cat.Renames {
		if id == r.From {
			id = r.To
		}
	}
	return id
}

// adoptRestored makes a snapshot that a volume was restored from one of that volume, with the ID that the restore has chosen.
func (cat *catalog) adoptRestored(v *volume, restored *entry) {
	if cat.formerWithoutID(restored) {
		cat.beginVolume(v)
	}
	restored.Former, restored.Unproven = false, false
	if v.Data.ID != "" {
		restored.Data.ID = v.Data.ID
	}
	cat.saveEntry(restored)
}

// beginVolume records that another volume has the catalog's name now. Only an ID can then make a snapshot its own.
func (cat *catalog) beginVolume(v *volume) {
	if cat.taking() {
		cat.controller.cancel(cat.step)
	}
	for _, e := range cat.all(func(e *entry) bool { return !e.Former }) {
		e.Former = true
		cat.saveEntry(e)
	}
	cat.Created, cat.Since, cat.Trouble = v.Created, time.Time{}, trouble{}
	cat.save()
}

// settle brings the IDs of the entries and the fields Former and Created into line with each other.
func (cat *catalog) settle(v *volume) {
	if !v.Created.Equal(cat.Created) {
		cat.beginVolume(v)
	}
	for _, e := range cat.entries {
		former := cat.former(e)
		lacksID := !former && e.Data.ID == "" && v.Data.ID != "" && !e.Unproven
		if lacksID {
			e.Data.ID = v.Data.ID
		}
		if lacksID || former != e.Former {
			e.Former = former
			cat.saveEntry(e)
		}
	}
}
