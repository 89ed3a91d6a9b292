package catalog

import (
	"strings"

	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/mezzo/webhooks"
	"mezzo/api/readable"
)

// OldDiskAlerts returns the judgements of the masters' state and of the agents' disks. pause is nil unless the cluster is paused.
func OldDiskAlerts(pause *backup.Restore, disks []services.RevertedDisk) []webhooks.Alert {
	all := []webhooks.Alert{judgePause(pause)}
	for _, d := range disks {
		all = append(all, judgeRevertedDisk(d))
	}
	return all
}

func judgePause(r *backup.Restore) webhooks.Alert {
	a := webhooks.Alert{Topic: webhooks.Paused, Subject: "cluster", Verdict: webhooks.Good, Title: "The cluster is no longer paused"}
	if r != nil {
		a.Verdict, a.Title = webhooks.Bad, "The cluster is paused, and services launch no task"
		a.Since, a.Cause, a.Next = r.Restored, r.Cause(), backup.NextStep
	}
	return a
}

func judgeRevertedDisk(d services.RevertedDisk) webhooks.Alert {
	host := readable.Cut(d.Host, maxName)
	a := webhooks.Alert{
		Topic: webhooks.RevertedDisk, Subject: host, Since: d.Noticed, Title: "Volumes on " + host + " may lack their latest writes",
		Cause: volumes.RevertedCause(host),
		Next: "check the data of the volumes that `mezzo volumes --all --filter " + readable.QuoteWord(host) + "` lists; " +
			"their snapshots may be newer",
	}
	if len(d.Volumes) > 0 {
		a.Title += " (" + strings.Join(d.Volumes, ", ") + ")"
		a.Next = volumes.RevertedStepFor(d.Volumes[0])
	}
	return a
}

// addOldDisks adds the pause after a restore, and the agents whose disks are older than they were.
func (all findings) addOldDisks(c *Catalog, o ExternalState) {
	if o.Pause != nil {
		all.add(api.PausedCluster, 0, "", func() api.Problem { return problemOf(judgePause(o.Pause), leaderRef(o.Masters), "") })
	}
	for _, a := range c.troubledAgents {
		if noticed := a.src.DiskReverted(); !noticed.IsZero() {
			all.add(api.RevertedDisk, secondsOf(noticed), string(a.src.ID), func() api.Problem {
				return problemOf(judgeRevertedDisk(services.RevertedDisk{Host: a.host, Noticed: noticed}), a.ref(), "")
			})
		}
	}
}
