package state

import (
	"slices"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
)

// IsLive reports whether a state shows that the task exists on its agent.
func IsLive(s v1.TaskState) bool {
	switch s {
	case v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_KILLING:
		return true
	}
	return false
}

// IsLost reports whether a state leaves open whether the task still runs.
func IsLost(s v1.TaskState) bool {
	return s == v1.TaskState_TASK_UNREACHABLE || s == v1.TaskState_TASK_UNKNOWN || s == v1.TaskState_TASK_LOST
}

// FromAgent reports whether a status comes from the task's agent. Those of the master lack the agent's labels.
func FromAgent(status *v1.TaskStatus) bool {
	return status.Source == nil || status.GetSource() != v1.TaskStatus_SOURCE_MASTER
}

// RunsOnAgent reports whether the task's agent says in a status that the task runs. That status has all labels.
func RunsOnAgent(status *v1.TaskStatus) bool {
	return FromAgent(status) && status.GetState() == v1.TaskState_TASK_RUNNING
}

// Runs reports whether the task was running at its last status, and is not about to stop.
func (t *TaskRecord) Runs() bool { return t.State == v1.TaskState_TASK_RUNNING && !t.Stopping }

// Starting reports whether the task runs, and has never been ready.
func (t *TaskRecord) Starting() bool { return t.Runs() && !t.Passed && !t.Proven }

// Lifetime returns how long an ended task has run. It is 0 if the task was never seen running.
func (t *TaskRecord) Lifetime() time.Duration {
	if t.Running.IsZero() {
		return 0
	}
	return t.Ended.Sub(t.Running)
}

// IsOrphan reports whether the master has forgotten the task, which may still run.
func (t *TaskRecord) IsOrphan() bool { return !t.Orphaned.IsZero() }

// Unreachable reports whether the master has said that the task's agent is out of reach. The task may still run.
func (t *TaskRecord) Unreachable() bool { return IsLost(t.State) }

// Serving reports whether the task was ready at its last status, and is not about to stop. See also Task.Available.
func (t *TaskRecord) Serving() bool { return !t.Ready.IsZero() && !t.Stopping }

// IsFenced reports whether the task's lease has certainly run out. It will not run again, even if its agent returns.
func (t *TaskRecord) IsFenced() bool { return !t.Fenced.IsZero() }

// LeaseEnd returns when the task can be fenced if its agent stays silent. ok is false if it has no lease, or its agent answers.
func (t *Task) LeaseEnd() (at time.Time, ok bool) {
	if t.IsFenced() {
		return t.Fenced, true
	}
	return t.Node.silence.seen.Add(labels.LeaseWait(t.Lease)), t.Lease > 0 && t.Node.silence.mark != 0
}

// Unknown reports whether nobody can confirm the task's state.
func (t *Task) Unknown() bool { return t.Node.Verdict != Present }

// Silent reports whether the task's agent does not answer, but the master has not called the task unreachable yet.
func (t *Task) Silent() bool { return t.Unknown() && !t.Unreachable() }

// InContact reports whether the task's agent answers.
func (t *Task) InContact() bool { return !t.Unknown() && !t.Unreachable() }

// ShimIsSilent reports whether the task's agent answers, and says that the task's shim does not. The task may have exited unseen,
// and can't be stopped. It keeps its last readiness, and so its traffic.
func (t *Task) ShimIsSilent() bool { return t.Shim != "" && t.InContact() }

// SilentShimTask returns a task of the service whose shim does not answer, or nil.
func (s *Service) SilentShimTask() *Task {
	for _, sl := range s.Slots {
		if i := slices.IndexFunc(sl.Tasks, (*Task).ShimIsSilent); i >= 0 {
			return sl.Tasks[i]
		}
	}
	return nil
}

// WaitsForShim reports whether the last word about one of the service's tasks is that its shim does not answer. Unlike SilentShimTask,
// it stays true while the task's agent restarts. The deadline of the rollout starts again when it ends.
func (s *Service) WaitsForShim() bool {
	return slices.ContainsFunc(s.Slots, func(sl *Slot) bool {
		return slices.ContainsFunc(sl.Tasks, func(t *Task) bool { return t.Shim != "" && !t.Unreachable() })
	})
}

// Unheard reports whether the task is older than the subscription, and may have ended while no master led.
func (t *Task) Unheard() bool { return !t.Confirmed && t.Launched.Before(t.Store().Subscribed) }

// Available reports whether the task is known to be ready, and is not about to stop.
func (t *Task) Available() bool { return t.Serving() && !t.Unknown() }

// ConfirmedReady reports whether the task is available, and this leader has heard so.
func (t *Task) ConfirmedReady() bool { return t.Available() && t.Confirmed }

// Stays reports whether the task is neither stopping nor lost.
func (t *Task) Stays() bool { return !t.Stopping && !t.Lost() }

// Lost reports whether the core no longer waits for the task's agent. The task may still run.
func (t *Task) Lost() bool { return t.Unreachable() || t.Node.Verdict >= Missing && t.mayRunTwice() }

// mayRunTwice reports whether a second copy of the task may start while its agent is missing.
func (t *Task) mayRunTwice() bool {
	s, own := t.Service(), t.Version.Spec
	hasData := len(t.Version.Volumes) > 0 || t.Kept != "" || t.MayHaveData()
	if s.OneOff != nil || hasData || t.AtMostOnce() {
		return false
	}
	// A global job can't move, but its next run must not wait.
	globalJob := own.Global && own.Job != nil
	harmless := !own.IsAtMostOnce() && !own.Task.HostPaths()
	return s.Current.mayRunTwice || globalJob && harmless
}

// AtMostOnce reports whether a version with which the task's slot may launch again forbids a second copy.
func (t *Task) AtMostOnce() bool {
	s := t.Service()
	forbids := func(v *Version) bool { return v != nil && v.atMostOnce }
	byEarlier := s.Rollout.Held() && (forbids(s.Stable()) || forbids(t.Slot.AheadVersion()))
	byRun := t.Slot.Run != 0 && !t.Slot.Retired && t.Version.atMostOnce
	return s.Current.atMostOnce || byEarlier || byRun || t.bindsOtherMode()
}

// bindsOtherMode reports whether the task must end before its service, which runs at most once, starts in the other mode.
func (t *Task) bindsOtherMode() bool {
	own, current := t.Version.Spec, t.Service().Current.Spec
	if own.Global { // By the time that a user replaces the service, its slot would be gone.
		return own.Job == nil && own.AtMostOnce != nil && *own.AtMostOnce
	}
	return t.Version.atMostOnce && current.Global && current.IsAtMostOnce()
}

// Binding reports whether a lost task must be remembered until it is known to have ended, because no other may run beside it.
func (t *Task) Binding() bool {
	return len(t.Version.Writes) > 0 || t.Kept != "" || t.MayHaveData() || t.AtMostOnce()
}

// MayHaveData reports whether the task may make its first write to an anonymous volume at any moment, or may have made it unseen. Its
// replica must not start elsewhere then. That of a global service never does.
func (t *Task) MayHaveData() bool {
	return t.Unwritten && t.Kept == "" && t.Slot.Agent == "" && t.Service().Current.Spec.KeepsVolumes()
}

// Movable reports whether the task can be replaced on another agent by one of a version.
func (t *Task) Movable(v *Version) bool {
	return v.Movable() && t.Version.Movable() && len(t.Slot.Kept(v)) == 0
}

// KeepsData is like Version.KeepsData, and counts the anonymous volumes with data. The agent spares such a task by itself.
func (t *Task) KeepsData() bool { return t.Kept != "" || t.Version.KeepsData() }

// Initializing returns a task of the current version that may be halfway through setting up its data, or nil. A task with a Defect
// counts only if its volume is new: many databases listen only on the loopback address while they fill one, and a check that can't
// run says nothing.
func (s *Service) Initializing() *Task {
	for _, t := range s.LiveTasks() {
		started := t.Defect != "" && !t.Creates
		if t.Starting() && !started && t.Version.IsCurrent() && t.KeepsData() {
			return t
		}
	}
	return nil
}

// MayBeSettingUp reports whether only a person may stop the current version. Unlike Initializing, it also counts a task that has created
// a volume, and is ready only because nothing checks it. Such a task has until its Update.Deadline.
func (s *Service) MayBeSettingUp() bool {
	return s.Initializing() != nil || slices.ContainsFunc(s.LiveTasks(), func(t *Task) bool {
		verified := t.Version.Checked() || t.Listening != ""
		young := t.Runs() && s.Store.Now.Before(t.Running.Add(t.Spec().Update.Deadline.D()))
		return t.Creates && t.Version.IsCurrent() && young && !verified
	})
}
