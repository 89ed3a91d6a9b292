package doctor

import (
	"cmp"

	"mezzo/api/views"
	"mezzo/internal/sorted"
)

// volumes judges the snapshots of volumes. Each team gets one finding for all its volumes without snapshots.
func (j *judge) volumes(all []views.Volume) {
	unprotected := map[string][]string{} // by team
	placed, protected := 0, 0
	for _, v := range all {
		if v.Agent == "" { // it has no data yet
			continue
		}
		placed++
		title := v.Name + " of team " + v.Team
		why := cmp.Or(v.Advice, v.Error, v.Protection.Words())
		switch v.Protection {
		case views.VolumeProtected:
			protected++
		case views.VolumePending:
		case views.VolumeUnprotected:
			if !v.Waived {
				unprotected[v.Team] = append(unprotected[v.Team], v.Name)
			}
		case views.VolumeOverdue:
			j.add(Warning, "volume.overdue", "", v.ID, "%s: %s", title, why)
		case views.VolumeOwnMachine, views.VolumeAtRisk:
			j.add(Warning, "volume.at_risk", "", v.ID, "%s: %s", title, why)
		default:
			j.add(Warning, "check.incomplete", "", v.ID, "the snapshots of the volume %s: their state is unknown", title)
		}
		for _, old := range v.OldCopies {
			if old.Newer {
				j.add(Warning, "volume.newer_copy", old.Host, v.ID+old.Name, "the copy %s has newer data than %s", old.Name, title)
			}
		}
	}
	for _, team := range sorted.Keys(unprotected) {
		names := unprotected[team]
		j.add(Warning, "volume.unprotected", "", team, "team %s has %s without snapshots: %s", team, count(len(names), "volume"), someOf(names))
	}
	if placed > 0 {
		j.saw("volume", "%d of %d protected", protected, placed)
	}
}
