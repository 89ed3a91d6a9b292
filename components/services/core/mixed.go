package core

import (
	"fmt"
	"slices"

	api "mezzo/api/services"
	"mezzo/components/services/transfer"
)

// An agent installs the volumes of a group one by one. If a transfer in place ends between two of them, some volumes have the
// new data and others may have the old. The core marks the latter. A marked volume gets no task and no snapshot until a user
// completes the transfer, or accepts the data.

// markMixed marks the volumes that a failed transfer may have left behind their group.
func markMixed(c *Core, t *transfer.Transfer) {
	for _, item := range t.Unfinished() {
		v := c.volumes[item.Name]
		if v == nil || len(v.tasks) > 0 { // A task proves that the transfer is from a backup, and has ended since.
			continue
		}
		v.Mixed = fmt.Sprintf("mezzo volumes restore %s --snapshot %s --replace", item.Name, item.Snapshot)
		if t.Kind == api.Return {
			v.Mixed = "mezzo volumes return " + item.Snapshot
		}
		c.saveVolume(v)
	}
}

// whyMixed returns why no task may start with a volume, and the ways out. It returns "" if the volume is not marked.
func whyMixed(v *volume) string {
	if v.Mixed == "" {
		return ""
	}
	return fmt.Sprintf("volume %s may not match the other volumes, because their replacement has failed halfway; "+
		"`%s` completes it, and `mezzo volumes use %s %[1]s` accepts the data as it is", v.Name, v.Mixed, v.Host)
}

// warnOfPartialReturn warns of each volume of a group that keeps its data while the others return to old copies.
func warnOfPartialReturn(t *transfer.Transfer, members []*volume) {
	for _, v := range members {
		if !v.standIn() && !slices.Contains(t.Names(), v.Name) {
			t.Warnings = append(t.Warnings, "volume "+v.Name+" has no old copy from that moment, and keeps its present data")
		}
	}
}
