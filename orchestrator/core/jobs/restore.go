package jobs

import (
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
)

// MayHaveRun is the reason why the run of a job fails that was waiting when the backup was taken.
const MayHaveRun = "it was waiting in the backup, and may have run since, so it is not launched; run it again if it has not"

// WaitedInBackup reports whether a job would launch a run that the lost masters may have completed. It is for the pause after a restore.
func WaitedInBackup(j *state.Service) bool { return owesRun(j) || len(waitingRuns(j)) > 0 }

// FailRunsOfBackup ends the runs that WaitedInBackup is about, so that nothing runs twice.
func FailRunsOfBackup(j *state.Service) {
	runs := waitingRuns(j)
	if owesRun(j) {
		StartRun(j, time.Time{})
		runs = j.ActiveRuns()
	}
	for _, r := range runs {
		endRun(j, r, api.GaveUp, MayHaveRun)
	}
}

// owesRun reports whether the version of the backup has not begun its one run, as when it waited for a dependency.
func owesRun(j *state.Service) bool {
	if j.Current.Spec.Job == nil || j.Current.Schedule != nil || j.Current.IsPlaceholder() {
		return false
	}
	isOfBackup := j.Rollout.InProgress() && j.Rollout.Started.Before(j.Store.Config.Restored)
	return isOfBackup && j.Job.Template != j.Current.Template && len(j.LiveTasks()) == 0
}

// waitingRuns returns the active runs of the backup that have had no task since the restore.
func waitingRuns(j *state.Service) []*state.Run {
	restored := j.Store.Config.Restored
	return slices.DeleteFunc(j.ActiveRuns(), func(r *state.Run) bool {
		hasTask := slices.ContainsFunc(j.Slots, func(sl *state.Slot) bool { return sl.Run == r.Number && len(sl.Tasks) > 0 })
		return hasTask || !r.Started.Before(restored) || r.Exited.After(restored)
	})
}
