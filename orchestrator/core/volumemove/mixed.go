package volumemove

import (
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
)

// This file handles groups that end up with data from different times. An agent installs the volumes of a group
// one by one. If a transfer that replaces data in place fails between two volumes, some contain the new data,
// and others may still contain the old. The scheduler marks the latter as mixed. A mixed volume gets no task
// and no snapshot until a user completes the transfer, or accepts the data.

// markMixed marks the volumes that an ended transfer may not have replaced, although it may have replaced
// others. The mark is the command that completes the transfer.
func (m *Mover) markMixed(t *transfer.Transfer) {
	for _, item := range t.Unfinished() {
		v := m.store.Volumes[item.Name]
		if v == nil || len(v.Tasks) > 0 { // A task shows that the transfer's record is from a backup, and that it ended long ago.
			continue
		}
		v.Edit().Mixed = fmt.Sprintf("mezzo volumes restore %s --snapshot %s --replace", v.CurrentName(), item.Snapshot)
		if t.Kind == api.Return {
			v.Edit().Mixed = fmt.Sprintf("mezzo volumes return %s --team %s # by an admin", m.store.CurrentName(item.Snapshot), m.store.Config.Role)
		}
	}
}

// warnOfPartialReturn adds a warning for each volume in members that keeps its present data while the others
// return to old copies.
func warnOfPartialReturn(t *transfer.Transfer, members []*state.Volume) {
	for _, v := range members {
		if !slices.Contains(t.Names(), v.Name) {
			t.Warnings = append(t.Warnings, "volume "+v.CurrentName()+" has no old copy from that moment, and keeps its present data")
		}
	}
}
