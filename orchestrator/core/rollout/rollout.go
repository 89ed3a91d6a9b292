// Package rollout moves the rollout of a service or a job through its phases, which state.Phase shows. A rollout only waits for
// dependencies, and judges the result. The service's controller replaces the tasks.
//
//mezzo:pure package
package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/edits"
	"mezzo/orchestrator/core/state"
)

// Deploy starts the rollout of a version as a part of the release with that number. It also starts a stopped service.
func Deploy(s *state.Service, v *state.Version, release uint64) {
	begin(s, v, v.Spec.Update, state.Deploy, release)
}

// Begin is like Deploy for a rollout that is not a release, such as a restart.
func Begin(s *state.Service, v *state.Version, policy spec.Update) {
	begin(s, v, policy, state.Deploy, 0)
}

// BeginScaling starts a rollout that only changes the number of replicas.
func BeginScaling(s *state.Service) { begin(s, s.Current, s.Current.Spec.Update, state.Scale, 0) }

// Revert starts the return to the version of an earlier release, also after StartOver. It waits for no dependency.
//
// If the stable version is newer and has other mounts, v takes its place at once. A replica that has run v is not ahead of the
// newer version, so a later failure would otherwise return the replica to that version's data without a question.
func Revert(s *state.Service, v *state.Version, release uint64) {
	if stable := s.Stable(); stable != nil && stable.Number > v.Number &&
		!state.ClaimsOf(s.Project, stable.Spec, 0).SameMounts(state.ClaimsOf(s.Project, v.Spec, 0)) {
		s.Edit().StableNumber = v.Number
	}
	begin(s, v, cmp.Or(s.Current, v).Spec.Rollback, state.Revert, release)
	Release(s)
}

// Undo is like Revert, for a service whose release has failed. The version that it leaves no longer counts as one that has worked.
func Undo(s *state.Service, v *state.Version, release uint64) {
	if s.Current != nil {
		s.Current.Edit().Good = false
	}
	s.Edit().StableNumber = v.Number
	Revert(s, v, release)
}

// ExtendReturn opens a finished return to the stable version again, so that it waits for further replicas. A new rollout for them
// would hide the failure.
func ExtendReturn(s *state.Service) {
	if s.Rollout.Phase == state.RolledBack {
		r := &s.Edit().Rollout
		r.Phase, r.Progress, r.Ended = state.RollingBack, s.Store.Now, time.Time{}
	}
}

func begin(s *state.Service, v *state.Version, policy spec.Update, trigger state.Trigger, release uint64) {
	r, now := s.Edit(), s.Store.Now
	if supersedesBackup(s, v) { // as in Service.Freeze
		r.StableNumber = 0
	}
	r.FreezeReason, r.Quarantine = "", ""
	phase := state.Waiting
	if s.StoppedOrResuming() {
		phase = state.Resuming
	}
	EndStop(s)
	r.Rollout = state.Rollout{
		Phase: phase, Trigger: trigger, ID: r.Rollout.ID + 1, Version: v.Number, Release: release, Policy: policy,
		Started: now, Progress: now, Replaces: replaces(s, v),
	}
	s.SetCurrent(v)
	s.NotePublished()
	if trigger != state.Scale {
		s.Report(api.RolloutEvent, "%s begins", title(&r.Rollout))
	}
}

// title names a rollout in its events.
func title(r *state.Rollout) string {
	if r.Release == 0 {
		return "rollout"
	}
	return fmt.Sprint("rollout of release ", r.Release)
}

// replaces reports whether a rollout of v would take the place of a version that has worked.
func replaces(s *state.Service, v *state.Version) bool {
	stable := s.Stable()
	if stable != nil && stable.Template != v.Template {
		return true
	}
	return slices.ContainsFunc(s.AllTasks(), func(t *state.Task) bool {
		return (stable != nil || t.Version.IsPlaceholder()) && t.Version.Template != v.Template
	})
}

// EndStop lets a stopped service run again. A job does not make up for the runs that were due meanwhile.
func EndStop(s *state.Service) {
	r := s.Edit()
	if !r.StoppedAt.IsZero() {
		r.Job.Scheduled = state.Latest(r.Job.Scheduled, s.Store.Now)
		r.Job.AwaitSuccess(s.Current, s.Store.Now)
	}
	r.StoppedAt = time.Time{}
}

// AwaitDependencies releases the rollout once its dependencies are met. The rollout fails if one of them fails.
func AwaitDependencies(s *state.Service) {
	r := &s.Rollout
	s.SetWaiting(!r.Released())
	if r.Released() {
		return
	}
	switch d, on, failed := s.Dependency(); {
	case d == nil:
		Release(s)
	case !r.InProgress():
	case failed:
		failWait(s, fmt.Sprintf("it depends on %s, which %s", d.Service, on.Failure()))
	case on.Working || s.WhyCannotLaunch() != "": // The other service has its own deadline.
		s.RestartDeadline()
	case s.MissesDeadline(r.Deadline()):
		failWait(s, fmt.Sprintf("it depends on %s, which was not %s within %s", d.Service, d.Until, r.Policy.Deadline))
	}
}

// failWait ends a rollout that has changed no task yet.
func failWait(s *state.Service, why string) {
	if s.Rollout.Replaces && s.CanRollBack() && s.Current.Spec.Job == nil && !IsPastReturn(s) {
		rollBack(s, why)
	} else {
		Fail(s, why)
	}
}

// IsPastReturn reports whether an update has taken a replica beyond the stable version, and only a person may bring it back.
func IsPastReturn(s *state.Service) bool {
	return s.CanRollBack() && s.HasReplicaAhead() && s.Store.Releases.WhyNoReturn(s, s.Stable()) != ""
}

// Prevailing returns the version that the replicas launch next, or nil if there is none yet. If they differ, it returns the latest.
func Prevailing(s *state.Service) *state.Version {
	if !s.Rollout.Released() {
		return s.Stable()
	}
	if !s.Rollout.IsPaused() || !s.CanRollBack() {
		return s.Current
	}
	noReturn := IsPastReturn(s)
	var latest *state.Version
	for _, sl := range s.Slots {
		v := s.Stable()
		switch {
		case sl.Retired:
			continue
		case sl.MayChange():
			return s.Current
		case noReturn:
			v = cmp.Or(sl.AheadVersion(), v)
		}
		if latest == nil || v.Number > latest.Number {
			latest = v
		}
	}
	return cmp.Or(latest, s.Current)
}

// Release ends the rollout's wait for its dependencies.
func Release(s *state.Service) {
	s.SetWaiting(false)
	r := &s.Edit().Rollout
	r.Phase, r.Message = state.Progressing, ""
	r.Progress, r.Failed, r.Ended = s.Store.Now, time.Time{}, time.Time{}
}

// TaskProven records that a task has proven itself.
func TaskProven(s *state.Service, t *state.Task) {
	if !t.Version.IsCurrent() {
		return
	}
	if s.StableNumber == 0 && edits.Failure(s) == "" { // From now on, a bad update has something to return to.
		markStable(s)
	}
	if s.Rollout.InProgress() && t.Slot.FailedIn != s.Rollout.ID {
		s.Edit().Rollout.Progress = s.Store.Now
	}
}

func markStable(s *state.Service) {
	if s.Current.IsPlaceholder() {
		return
	}
	s.Edit().StableNumber = s.CurrentNumber
	s.TrimAhead()
	v := s.Current.Edit()
	v.Good, v.Failure = true, ""
}

// Succeed makes the current version the stable one, and ends the rollout or its rollback.
func Succeed(s *state.Service) {
	markStable(s)
	if s.Rollout.WentBack() {
		finish(s, state.RolledBack, s.Rollout.Message)
		return
	}
	s.Edit().Rollout.Failed = time.Time{}
	finish(s, state.Succeeded, "")
}

// afterFailure has the phase in which a rollout ends if it fails, for each phase that is in progress.
var afterFailure = map[state.Phase]state.Phase{
	state.Waiting:     state.DependencyFailed,
	state.Resuming:    state.ResumeFailed,
	state.Progressing: state.Failed,
	state.RollingBack: state.RollbackFailed,
}

// Fail ends a rollout that is in progress. The service keeps its current version.
func Fail(s *state.Service, why string) {
	markFailed(s, why)
	finish(s, afterFailure[s.Rollout.Phase], why)
}

// rollBack turns a failed rollout into a return to the stable version.
func rollBack(s *state.Service, why string) {
	r, now := &s.Edit().Rollout, s.Store.Now
	// The release will restore a user's scale. Its replicas keep running meanwhile, unless other volumes need the checks of a scale.
	kept, to := 0, s.Stable()
	if to.Spec.Autoscale == nil && slices.Equal(to.Volumes, s.Current.Volumes) && slices.Equal(to.Writes, s.Current.Writes) {
		kept = min(s.Replicas, s.Store.Releases.ScaleBefore(s))
	}
	s.ReportAs(api.SeverityError, api.RolloutEvent, "%s failed, rolling back: %s", title(r), why)
	r.ID++
	r.Phase, r.Message = state.RollingBack, why
	r.Policy = s.Current.Spec.Rollback
	if r.Trigger == state.Revert { // No user has asked for this return.
		r.Trigger = state.Deploy
	}
	r.Failed, r.Progress, r.NextTurn = now, now, time.Time{}
	s.SetCurrent(s.Stable())
	if kept > s.Replicas {
		s.Edit().Replicas = kept
		s.ClaimVolumes()
	}
}

func finish(s *state.Service, phase state.Phase, message string) {
	r, n := &s.Edit().Rollout, &s.Counts
	r.Phase, r.Message, r.Ended = phase, message, s.Store.Now
	s.TrimVersions()
	switch {
	case phase == state.RolledBack && n.Slots > 0 && n.Completed == n.Slots:
		s.Report(api.RolloutEvent, "rollback has succeeded; the earlier command has completed, and does not run again")
	case phase == state.RolledBack:
		s.Report(api.RolloutEvent, "rollback has succeeded")
	case phase == state.Succeeded && r.Trigger == state.Scale:
		s.ReportAs(api.SeveritySuccess, api.RolloutEvent, "scaling to %s has succeeded", state.ReplicasText(s.Replicas))
	case phase == state.Succeeded:
		s.ReportAs(api.SeveritySuccess, api.RolloutEvent, "%s has succeeded", title(r))
	case r.Trigger == state.Scale:
		s.ReportAs(api.SeverityError, api.RolloutEvent, "scaling to %s has failed: %s", state.ReplicasText(s.Replicas), message)
	default:
		r.Failed = s.Store.Now
		s.ReportAs(api.SeverityError, api.RolloutEvent, "%s has failed: %s", title(r), message)
	}
}
