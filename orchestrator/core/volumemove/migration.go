package volumemove

import (
	"cmp"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
)

// This file records which migrations a volume's data lacks after a restore, a recovery or a return. A mark says
// how far the team's migrations had come when a copy of the data was made; see state/migration.go.

// markOf returns the mark of the data that a restore, a recovery or a return gives a volume.
func (m *Mover) markOf(kind api.TransferKind, item transfer.Item) state.Mark {
	v, deleted := m.store.Volumes[item.Name], m.store.Trash[item.Snapshot]
	switch {
	case item.Snapshot == "":
		return state.EmptyMark
	case kind != api.Return:
		return state.Mark(m.volumes.Snapshots.MarkOf(cmp.Or(item.Source, item.Name), item.Snapshot))
	case deleted != nil:
		return deleted.Mark
	case v == nil:
		return state.UnknownMark
	}
	for _, old := range v.OldCopies {
		i := slices.IndexFunc(v.Replaced, func(r state.ReplacedMark) bool { return r.Transfer == old.Transfer })
		if old.Name == item.Snapshot && i >= 0 && !old.Unused {
			return v.Replaced[i].Mark
		}
	}
	return state.UnknownMark
}

// restoredBy returns the state.Restored that a volume would get if the item's data replaced its data now.
func (m *Mover) restoredBy(item transfer.Item) state.Restored {
	return m.store.RestoredNow(state.Mark(item.Mark), m.store.ProjectOf(item.Source))
}

// planMarks sets the mark of each item of a planned transfer, and adds a warning for each migration that the
// item's data lacks.
func (m *Mover) planMarks(t *transfer.Transfer) {
	for i := range t.Items {
		item := &t.Items[i]
		item.Mark = int64(m.markOf(t.Kind, *item))
		if v := m.store.Volumes[item.Name]; v != nil {
			t.Warnings = append(t.Warnings, v.DescribeLacks(m.restoredBy(*item), "gets")...)
		}
	}
}

// keepMark stores the mark of the data that a transfer is about to set aside, so that a later return to that
// old copy knows which migrations it lacks. v may be nil.
func keepMark(v *state.Volume, t *transfer.Transfer) {
	if v.HasData() {
		earlier := v.Replaced[max(len(v.Replaced)+1-maxOldCopies, 0):]
		v.Edit().Replaced = append(slices.Clone(earlier), state.ReplacedMark{Transfer: t.ID, Mark: v.Mark()})
	}
}

// noteRestored records which migrations a volume's new data lacks, and warns of them. For a copy of another
// replica's data, it also records which version may have written it. awaited is set if the volume had no data
// before the transfer.
func (m *Mover) noteRestored(v *state.Volume, item transfer.Item, awaited bool) {
	if item.Source != "" {
		m.store.CopyAhead(item.Source, v)
	}
	if awaited && v.Restored.Upto != 0 && v.Restored.Mark == state.Mark(item.Mark) {
		return // Package claims chose this data for a file, and has already asked about its migrations.
	}
	v.SetRestored(m.restoredBy(item))
	for _, text := range v.DescribeLacks(v.Restored, "has") {
		m.report(api.SeverityWarning, text, v.Name)
	}
}
