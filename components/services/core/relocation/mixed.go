package relocation

import (
	"fmt"
	"slices"

	api "mezzo/api/services"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/transfer"
)

// An agent installs the volumes of a group one by one. If a transfer in place ends between two of them, some volumes have the
// new data and others may have the old. The core marks the latter. A marked volume gets no task and no snapshot until a user
// completes the transfer, or accepts the data.

// markMixed marks the volumes that a failed transfer may have left behind their group.
func (m *Mover) markMixed(t *transfer.Transfer) {
	for _, item := range t.Unfinished() {
		v := m.store.Volumes[item.Name]
		if v == nil || len(v.Tasks) > 0 { // A task proves that the transfer is from a backup, and has ended since.
			continue
		}
		v.Edit().Mixed = fmt.Sprintf("mezzo volumes restore %s --snapshot %s --replace", v.CurrentName(), item.Snapshot)
		if t.Kind == api.Return {
			v.Edit().Mixed = "mezzo volumes return " + m.store.CurrentName(item.Snapshot)
		}
	}
}

// warnOfPartialReturn warns of each of the named volumes of a group that keeps its data while the others return to old copies.
func warnOfPartialReturn(t *transfer.Transfer, members []*state.Volume) {
	for _, v := range members {
		if !slices.Contains(t.Names(), v.Name) {
			t.Warnings = append(t.Warnings, "volume "+v.CurrentName()+" has no old copy from that moment, and keeps its present data")
		}
	}
}
