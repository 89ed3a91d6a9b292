package workload

import (
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/status"
)

// A service is down if it has been ready, should run, and has no ready replica. Each such time begins as a state.Gap:
//
//	a crash, a failed check, a silent machine        an outage after outageTime
//	a stop-first update, a move, a start after stop  an outage only if the plan fails; see planHasFailed
//
// An outage ends when a replica is known to be ready, or when the service should no longer run. A new rollout does not end it.
//
// A task without a health check is ready as soon as it starts, so each start in a crash loop ends a gap. If the task crashes before
// it has recovered, the outage that users see still counts from the first gap: see Service.FirstGap.

// outageTime is how long a service may lack a ready replica without being down. A quick restart is no outage.
const outageTime = 5 * time.Second

// noteGap keeps the Gap of a service. Call it after its slots are reconciled.
func noteGap(s *state.Service) {
	if gap := nextGap(s); gap != s.Gap {
		s.Edit().Gap = gap
	}
	if first := nextFirstGap(s); !first.Equal(s.FirstGap) {
		s.Edit().FirstGap = first
	}
}

// nextFirstGap returns the FirstGap of a service whose Gap is up to date.
func nextFirstGap(s *state.Service) time.Time {
	isOpen := !s.Gap.Since.IsZero()
	switch {
	case s.FirstGap.IsZero() && (s.Gap.Down || !s.Gap.Planned):
		return s.Gap.Since
	case s.FirstGap.IsZero(), isOpen:
		return s.FirstGap
	case s.Removed, !serves(s), !shouldRun(s), hasTask(s, hasRecovered):
		return time.Time{}
	}
	return s.FirstGap
}

// hasRecovered reports whether a task has been ready for so long that its end would begin a new outage. Without a health check,
// nothing shows that it has served, so it must also outlast the tasks that crashed before it.
func hasRecovered(t *state.Task) bool {
	wait := outageTime
	if !t.Version.Checked() {
		wait = max(wait, min(t.Slot.Probation, onexit.GoodRun))
	}
	return t.ConfirmedReady() && t.Service().DueOrRequeue(t.Ready.Add(wait))
}

func nextGap(s *state.Service) state.Gap {
	gap, begins := s.Gap, s.Gap == state.Gap{}
	switch {
	case s.Removed, !serves(s), begins && !wasReady(s):
		return state.Gap{}
	case !shouldRun(s):
		return state.Gap{Planned: true}
	case hasTask(s, (*state.Task).ConfirmedReady):
		return state.Gap{}
	case hasTask(s, (*state.Task).Available): // A new leader has only the stored state of that task so far.
		return gap
	case begins:
		gap.Planned = hasTask(s, stopsByPlan) || slices.ContainsFunc(s.Slots, rests)
	}
	if gap.Since.IsZero() {
		gap.Since = s.Store.Now
	}
	if !gap.Down && (!gap.Planned || planHasFailed(s, gap.Since)) {
		gap.Down = s.DueOrRequeue(gap.Since.Add(outageTime))
	}
	return gap
}

func hasTask(s *state.Service, is func(*state.Task) bool) bool {
	return slices.ContainsFunc(s.Slots, func(sl *state.Slot) bool { return slices.ContainsFunc(sl.Tasks, is) })
}

// serves reports whether anything can depend on the readiness of a workload. A job, or a command that runs once and has neither a
// port nor a check, can fail, but is never down.
func serves(s *state.Service) bool {
	own := s.Current.Spec
	return own.Job == nil && (!own.OneShot() || len(own.Task.Ports) > 0 || s.Current.Checked())
}

// wasReady reports whether a task of the service has ever proven itself.
func wasReady(s *state.Service) bool {
	lastWasProven := func(sl *state.Slot) bool { return !sl.Retired && sl.Last != nil && sl.Last.IsProven() }
	isProven := func(t *state.Task) bool { return t.IsProven() && !t.Slot.Retired }
	return s.StableNumber != 0 || hasTask(s, isProven) || slices.ContainsFunc(s.Slots, lastWasProven)
}

// shouldRun reports whether users expect a ready replica.
func shouldRun(s *state.Service) bool {
	if s.Stopped() || s.Replicas == 0 && !s.Current.Spec.Global {
		return false
	}
	mayFail := s.Current.Spec.IsPlain() // Its failure is reported as such, and not as an outage.
	hasWork := func(sl *state.Slot) bool { return !sl.Retired && (sl.Done == "" || sl.Done == api.GaveUp && !mayFail) }
	return !s.HasActiveSlot() || slices.ContainsFunc(s.Slots, hasWork)
}

// stopsByPlan reports whether the scheduler or a drain is stopping a task whose machine answers.
func stopsByPlan(t *state.Task) bool {
	return t.InContact() && (t.DrainAnnounced || t.Stopping && !t.Ready.IsZero())
}

// rests reports whether a worker has just finished without a crash, and waits for its next start.
func rests(sl *state.Slot) bool {
	finished := sl.Last != nil && sl.Last.State == v1.TaskState_TASK_FINISHED
	return finished && len(sl.Tasks) == 0 && sl.Probation == 0 && !sl.Retired
}

// planHasFailed reports whether a planned gap has left its bounds: its rollout has failed, a replica keeps crashing, finds no room
// or has lost its machine, or the time for an update is over.
func planHasFailed(s *state.Service, since time.Time) bool {
	own := s.Current.Spec
	allowed := own.Update.Deadline.D() + own.Restart.Delay.D() + own.Task.StopGrace.D()
	if own.Task.Health != nil {
		allowed += own.Task.Health.StartPeriod.D()
	}
	isStuck := func(sl *state.Slot) bool { return sl.GaveUp() || status.InCrashLoop(sl) || sl.Unplaced() }
	isCutOff := func(t *state.Task) bool { return !t.Stopping && !t.InContact() }
	return !s.Rollout.Failed.Before(since) || slices.ContainsFunc(s.Slots, isStuck) || hasTask(s, isCutOff) ||
		s.MissesDeadline(since.Add(allowed))
}
