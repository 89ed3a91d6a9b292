package jobs

import (
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// lateTime is how late a scheduled run may start before it counts as missed.
const lateTime = time.Minute

// followSchedule starts at most one run, for the latest time of the schedule that has come.
func (c *controller) followSchedule() {
	j := c.job
	now, schedule := j.Store.Now, j.Current.Schedule
	if due := schedule.Latest(j.ScheduledUpTo(), now); !due.IsZero() {
		if uninformed(j) {
			return
		}
		c.reconcileRuns() // A run whose last task has just ended does not overlap.
		j.Edit().Job.Scheduled = due
		switch {
		case hasHad(j, due):
		case now.Sub(due) > lateTime && j.Current.Spec.Job.Missed == spec.SkipMissed:
			skipRun(j, due, "its time was missed")
		case !MayOverlap(j):
			skipRun(j, due, "the previous run was still active")
		default:
			StartRun(j, due)
		}
	}
	j.RequeueAt(schedule.Next(j.ScheduledUpTo()))
}

// hasHad reports whether the job has had its run for a time that the clock shows again after a step. That run counts only
// until the job's interval has really passed, so that a large step does not stop the job until the clock has caught up.
func hasHad(j *state.Service, due time.Time) bool {
	interval := j.Current.Schedule.Next(due).Sub(due)
	return slices.ContainsFunc(j.Runs, func(r *state.Run) bool {
		return r.Scheduled.Equal(due) && r.Outcome != api.Skipped && r.Age() < interval
	})
}

// skipRun records a run that does not start. It replaces a skipped run before it, so that skipped runs don't push
// the others out of the history.
func skipRun(j *state.Service, scheduled time.Time, why string) {
	if last := j.LastRun(); last != nil && last.Outcome == api.Skipped {
		j.DeleteRuns(func(r *state.Run) bool { return r == last })
	}
	endRun(j, j.AddRun(scheduled), api.Skipped, why)
}

// overlapOf returns the job's overlap policy. Runs that would write to the same files never overlap.
func overlapOf(v *state.Version) spec.Overlap {
	writes := len(v.Writes) > 0 || state.SoleShare(v.Spec) != ""
	if v.Schedule == nil || v.Spec.Job.Overlap == spec.Allow && writes {
		return spec.Skip
	}
	return v.Spec.Job.Overlap
}

// MayOverlap reports whether a further run may start beside the active ones, or in their place.
func MayOverlap(j *state.Service) bool {
	active := j.ActiveRuns()
	if overlapOf(j.Current) == spec.Skip {
		return !slices.ContainsFunc(active, func(r *state.Run) bool { return lostTaskOf(j, r) == nil })
	}
	return len(active) < state.MaxActiveRuns
}

// lostTaskOf returns one of a run's tasks if only lost tasks are left and the next run may start beside them. Otherwise it returns nil.
func lostTaskOf(j *state.Service, r *state.Run) (lost *state.Task) {
	for _, sl := range j.Slots {
		if sl.Run != r.Number || sl.Retired {
			continue
		}
		if len(sl.Tasks) == 0 || !sl.Tasks[0].Lost() || sl.Tasks[0].Binding() {
			return nil
		}
		lost = sl.Tasks[0]
	}
	return lost
}

// uninformed reports whether a task may have ended unnoticed while no master led. That lasts for at most ReconcileTime.
func uninformed(j *state.Service) bool {
	unheard := func(t *state.Task) bool { return t.Unheard() && !t.Lost() }
	return slices.ContainsFunc(j.Slots, func(sl *state.Slot) bool { return slices.ContainsFunc(sl.Tasks, unheard) }) &&
		!j.DueOrRequeue(j.Store.Subscribed.Add(state.ReconcileTime))
}
