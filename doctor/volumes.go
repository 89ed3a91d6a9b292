package doctor

import (
	"cmp"
	"strings"

	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/views"
)

// volumes judges the snapshots and the copies of volumes. The volumes with default snapshots share one finding for each cause.
func (j *judge) volumes(all []views.Volume, status *repository.Status) {
	placed, protected := 0, 0
	for _, v := range all {
		title := v.Name + " of team " + v.Team
		j.copies(title, &v)
		if v.Agent == "" || v.Copy != nil { // it has no data yet, or it is no volume
			continue
		}
		placed++
		switch {
		case v.Protection == views.VolumeProtected:
			protected++
		case v.Failing() && !v.ByDefault:
			j.failingVolume(title, &v)
		case v.Protection == views.VolumeUnknown || v.Protection == "":
			j.add(Warning, "check.incomplete", "", v.ID, "the snapshots of the volume %s: their state is unknown", title)
		}
	}
	oneMachine := status != nil && status.Local || status.HasWarning(repository.OneMachineWarning) // intended, or reported already
	for _, gap := range views.DefaultGaps(all, func(v *views.Volume) bool { return !oneMachine || v.Protection != views.VolumeNoMachine }) {
		title := gap.Volumes[0].Name + " of team " + gap.Volumes[0].Team
		if more := len(gap.Volumes) - 1; more > 0 {
			title += ", and " + count(more, "more volume")
		}
		j.failingVolume(title, gap.Volumes[0])
	}
	if placed > 0 {
		j.saw("volume", "%d of %d protected", protected, placed)
	}
}

// failingIDs has the finding for each state for which views.Volume.Failing is true.
var failingIDs = map[views.VolumeProtection]string{
	views.VolumeOverdue: "volume.overdue", views.VolumeAtRisk: "volume.at_risk", views.VolumeOwnMachine: "volume.at_risk",
	views.VolumeNoMachine: "volume.no_machine", views.VolumeNoSpace: "volume.no_space", views.VolumeNoFreezer: "volume.no_freezer",
}

// copies reports the copies with data that a service may miss. A copy that belongs to no project is left out, because a framework may
// use it.
func (j *judge) copies(title string, v *views.Volume) {
	if old := v.Copy; old != nil && old.Kind == views.CopyUnclaimed && v.Project != "" {
		j.add(Warning, "volume.second_copy", old.Host, v.ID, "it has data of project %s that no service gets: %s", v.Project, title)
	}
	for _, old := range v.OldCopies {
		if old.Newer {
			j.add(Warning, "volume.newer_copy", old.Host, v.ID+old.Name, "the copy %s has newer data than %s", old.Name, title)
		} else if old.Kind == views.CopyUnclaimed {
			j.add(Warning, "volume.second_copy", old.Host, v.ID+old.Name, "it has a second copy of %s, named %s", title, old.Name)
		}
	}
}

// failingVolume reports a volume that lacks a good snapshot elsewhere, with the fix for its cause.
func (j *judge) failingVolume(title string, v *views.Volume) {
	id := failingIDs[v.Protection]
	why, fix := cmp.Or(v.Advice, v.Protection.Words()), kinds[id].fix
	if !strings.Contains(why, v.Error) {
		why += "; " + v.Error
	}
	if v.Protection == views.VolumeOwnMachine && v.Error != "" {
		fix = fixVolumeError
	} else if v.Protection == views.VolumeOwnMachine {
		fix = fixOwnMachine
	}
	if v.ByDefault { // A manual snapshot would ignore the budget, and outlive the volume.
		fix = strings.Replace(fix, fixSnapshot, fixRetry, 1)
	}
	at := len(j.findings)
	if j.add(Warning, id, "", v.ID, "%s: %s", title, why); at < len(j.findings) {
		j.findings[at].Fix = strings.NewReplacer("VOLUME", line(v.Name, 200), "TEAM", line(v.Team, 200)).Replace(fix)
	}
}
