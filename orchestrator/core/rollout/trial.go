package rollout

import (
	"fmt"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/recovery"
	"mezzo/orchestrator/core/restart"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/status"
)

// A rollout succeeds when its tasks have been ready for some seconds, and many faults take longer to show. So a new version then has
// a trial of ten minutes. It is the stable version meanwhile, and remembers the one before it as its fallback. If it crashes in a
// loop, its rollout is opened again, and fails like any other:
//
//	0:00  v2 succeeds; its trial begins      0:40  web.1 crashes again
//	0:20  web.1 crashes                      1:01  web.1 crashes a third time: v2 has failed, and v1 returns

// A replica is in a crash loop after loopCrashes crashes that span loopTime. The span gives the core time to notice a lost dependency.
const (
	loopCrashes = 3
	loopTime    = 15 * time.Second
)

// beginTrial starts the trial of the current version, which is about to become the stable one.
func beginTrial(s *state.Service) {
	v, before, r := s.Current, s.Stable(), &s.Rollout
	switch {
	case v.Good || v.Trial.Lost: // It has had its trial.
	case v.Spec.Job != nil || v.Spec.OneShot() || r.Trigger == state.Revert:
	case before == nil || before == v:
		v.Edit().Trial = state.Trial{ID: r.ID, Began: s.Store.Now}
	case v.HasProgramOf(before) && !before.Trial.Lost: // a restart, or another policy
		v.Edit().Trial = before.Trial
	default:
		v.Edit().Trial = state.Trial{ID: r.ID, Began: s.Store.Now, Fallback: s.StableNumber}
	}
}

// TaskCrashed counts a crash against the trial of the task's version. Call it after the restart policy was applied.
func TaskCrashed(t *state.Task, end restart.End) {
	s, sl := t.Service(), t.Slot
	v, now := s.Current, s.Store.Now
	switch {
	case !end.Ran || !t.Version.IsCurrent():
	case v.Trial.Lost:
		v.Edit().Trial.Steady = max(v.Trial.Steady, steadyAfter(t.Lifetime()))
	case !v.Trial.Running(now):
	case recovery.DownDependency(s) != "", recovery.MayLackServer(sl):
		sl.Edit().Strikes = state.Strikes{}
	case t.State == v1.TaskState_TASK_KILLED && !othersServe(sl): // It has failed its check, and so may anything that they all need.
	default:
		k := &sl.Edit().Strikes
		if k.Trial != v.Trial.ID {
			*k = state.Strikes{Trial: v.Trial.ID, First: now}
		}
		k.Count++
		k.Looped = k.Count >= loopCrashes && now.Sub(k.First) >= loopTime || sl.GaveUp()
	}
}

// steadyAfter returns Trial.Steady for a version whose task has crashed after some time.
func steadyAfter(lifetime time.Duration) time.Duration {
	return min(max(2*lifetime, restart.GoodRun), state.TrialTime)
}

// mayStillCrash reports whether the current version has lost its trial, and has yet to show that it has recovered.
func mayStillCrash(s *state.Service) bool {
	trial := s.Current.Trial
	return trial.Lost && slices.ContainsFunc(s.LiveTasks(), func(t *state.Task) bool {
		return t.Serving() && !s.DueOrRequeue(t.Ready.Add(trial.Steady))
	})
}

func othersServe(sl *state.Slot) bool {
	return slices.ContainsFunc(sl.Service.Slots, func(other *state.Slot) bool { return other != sl && other.Available() })
}

// judgeTrial fails the current version if too many of its replicas have crashed in a loop in its trial.
func judgeTrial(s *state.Service) {
	v, r := s.Current, &s.Rollout
	settled := r.Phase == state.Succeeded || r.Phase == state.RolledBack || r.Trigger == state.Scale && r.Released()
	restored := v.Trial.Began.Before(s.Store.Config.Restored) // The backup may be older than the data.
	if !settled || restored || !v.Trial.Running(s.Store.Now) || s.WhyCannotLaunch() != "" {
		return
	}
	looped, longest := 0, time.Duration(0)
	for _, sl := range s.Slots {
		if !sl.Retired && sl.Strikes.Trial == v.Trial.ID && sl.Strikes.Looped {
			looped++
			longest = max(longest, sl.Last.Lifetime())
		}
	}
	if float64(looped) <= v.Spec.Update.MaxFailureRatio*float64(s.Counts.Slots) {
		return
	}
	record, own := s.Edit(), v.Edit()
	own.Good, own.Trial.Lost, own.Trial.Steady = false, true, steadyAfter(longest)
	r = &record.Rollout
	if r.Version != v.Number || r.Trigger == state.Scale { // Another rollout has come in between.
		r.Release = v.Release()
	}
	r.Phase, r.Trigger, r.Version = state.Progressing, state.Deploy, v.Number
	r.Policy, r.Replaces, r.Ended = v.Spec.Update, v.Trial.Fallback != 0, time.Time{}
	if fallback := s.Version(v.Trial.Fallback); fallback != nil && canReturn(s, fallback) {
		record.StableNumber = fallback.Number
	}
	failUpdate(s, fmt.Sprintf("%d of %s crashed in a loop in its first ten minutes; %s",
		looped, state.ReplicasText(s.Counts.Slots), status.LastFailure(s)))
}

// canReturn reports whether the service can return to a version without the checks of `mezzo rollback`. The update has given up the
// volumes, the ports and the replicas that only that version had, so others may have them now.
func canReturn(s *state.Service, to *state.Version) bool {
	from := s.Current
	if to.Excess != nil || state.ModeOf(to.Spec) != state.ModeOf(from.Spec) || !slices.Equal(to.Volumes, from.Volumes) {
		return false
	}
	published := map[spec.Port]bool{}
	for _, p := range from.Spec.Task.Ports {
		p.Target = 0
		published[p] = true
	}
	for _, p := range to.Spec.Task.Ports {
		p.Target = 0
		if !published[p] {
			return false
		}
	}
	growth := s.AllowanceWith(to.Spec, s.ReplicasWith(to)) - s.Allowance()
	return growth <= 0 || len(to.Own) == 0 && s.Store.Allowances()+growth <= state.MaxReplicas
}

// markFailed records why the version of a rollout has failed. One that has worked before is not to blame.
func markFailed(s *state.Service, why string) {
	if r := &s.Rollout; r.Phase == state.Progressing && r.Trigger != state.Scale && !s.Current.Good {
		s.Current.Edit().Failure = readable.Cut(why, state.MaxMessageBytes)
	}
}
