package catalog

import (
	"fmt"

	"mezzo/api/mezzo/repository"
	api "mezzo/api/mezzo/views"
	"mezzo/api/mezzo/webhooks"
)

// This file reports the volumes that default snapshots fail to protect. One cause, such as a full disk, usually hits many
// of them, so they share one problem for each cause, and one alert.

// addDefaultSnapshots adds the problems of the volumes that vis may see. A lack of machines is none in `mezzo local`, and an
// admin gets it together with the same problem of the masters' backups.
func (all findings) addDefaultSnapshots(vis *Visibility, o ExternalState) {
	oneMachine := o.Repository != nil && o.Repository.Local || vis.SeesAll() && o.Repository.HasWarning(repository.OneMachineWarning)
	shown := func(v *api.Volume) bool {
		return vis.seesServicesOf(v.Team) && (!oneMachine || v.Protection != api.VolumeNoMachine)
	}
	for _, gap := range api.DefaultGaps(o.Volumes, shown) {
		v := gap.Volumes[0]
		all.add(api.VolumeProblem, 0, string(v.Protection), func() api.Problem {
			return api.Problem{
				Title: gap.Title(), Detail: v.Advice,
				Next:   "if the data is disposable, run `mezzo volumes protect --off " + v.Name + " --team " + v.Team + "`, or use --all",
				Target: api.Ref{Kind: api.KindVolume, ID: v.ID, Name: v.Name, Team: v.Team},
			}
		})
	}
}

// judgeVolumes returns an alert for each of a team's volumes that has a policy, and one for all that get default snapshots.
func judgeVolumes(o ExternalState) (all []webhooks.Alert) {
	shared := webhooks.Alert{
		Topic: webhooks.Snapshots, Subject: defaultSnapshots, Verdict: webhooks.Good, Title: "All volumes have good snapshots again",
	}
	count := 0
	for i := range o.Volumes {
		v := &o.Volumes[i]
		if !v.ByDefault {
			all = append(all, judgeSnapshots(v))
			continue
		}
		count++
		if v.Protection == api.VolumePending {
			shared.Verdict = webhooks.Unknown
		}
	}
	if gaps := api.DefaultGaps(o.Volumes, func(*api.Volume) bool { return true }); len(gaps) > 0 {
		shared.Verdict, shared.Title, shared.Next = webhooks.Bad, gaps[0].Title(), "run `mezzo volumes`"
		shared.Cause = fmt.Sprintf("the state of %s is %q", gaps[0].Volumes[0].Name, gaps[0].Volumes[0].Protection.Words())
	}
	if count > 0 {
		all = append(all, shared)
	}
	return all
}

// defaultSnapshots is the subject of the alert about default snapshots. No volume has that name.
const defaultSnapshots = "default snapshots"
