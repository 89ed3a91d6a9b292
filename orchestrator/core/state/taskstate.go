package state

import (
	"slices"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
)

// IsLive reports whether a Mesos task state shows that the task exists on its agent.
func IsLive(s v1.TaskState) bool {
	switch s {
	case v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_KILLING:
		return true
	}
	return false
}

// IsLost reports whether a Mesos task state leaves it unknown whether the task is still running.
func IsLost(s v1.TaskState) bool {
	return s == v1.TaskState_TASK_UNREACHABLE || s == v1.TaskState_TASK_UNKNOWN || s == v1.TaskState_TASK_LOST
}

// FromAgent reports whether a status update originates at the task's agent. Updates that the master generates don't
// carry the agent's labels, so a missing label means nothing in them.
func FromAgent(status *v1.TaskStatus) bool {
	return status.Source == nil || status.GetSource() != v1.TaskStatus_SOURCE_MASTER
}

// RunsOnAgent reports whether a status update is a TASK_RUNNING from the task's agent. Such an update carries the
// agent's complete set of labels.
func RunsOnAgent(status *v1.TaskStatus) bool {
	return FromAgent(status) && status.GetState() == v1.TaskState_TASK_RUNNING
}

// Runs reports whether the task's latest state is TASK_RUNNING and the scheduler is not stopping it.
func (t *TaskRecord) Runs() bool { return t.State == v1.TaskState_TASK_RUNNING && !t.Stopping }

// Starting reports whether the task is running but has never been ready.
func (t *TaskRecord) Starting() bool { return t.Runs() && t.Readiness == NeverReady }

// Lifetime returns how long an ended task has run. It is 0 if the task was never seen running.
func (t *TaskRecord) Lifetime() time.Duration {
	if t.Running.IsZero() {
		return 0
	}
	return t.Ended.Sub(t.Running)
}

// IsOrphan reports whether the master has answered that it does not know the task, although the task may still be
// running.
func (t *TaskRecord) IsOrphan() bool { return !t.Orphaned.IsZero() }

// Unreachable reports whether the task's latest state is TASK_UNREACHABLE, TASK_UNKNOWN or TASK_LOST. The task may
// still be running.
func (t *TaskRecord) Unreachable() bool { return IsLost(t.State) }

// Serving reports whether the task was ready at its latest status update and the scheduler is not stopping it. It
// ignores whether the agent still answers; Task.Available checks that too.
func (t *TaskRecord) Serving() bool { return !t.Ready.IsZero() && !t.Stopping }

// IsFenced reports whether the task's lease has certainly expired. A fenced task no longer runs, and will not
// resume even if its agent returns.
func (t *TaskRecord) IsFenced() bool { return !t.Fenced.IsZero() }

// LeaseEnd returns when the task can be fenced if its agent stays silent, or when it was fenced. ok is false if the
// task has no lease or its agent is not silent. The wait counts from when this leader learned of the silence, so it
// does not depend on another machine's clock.
func (t *Task) LeaseEnd() (at time.Time, ok bool) {
	if t.IsFenced() {
		return t.Fenced, true
	}
	return t.Node.silence.seen.Add(labels.LeaseWait(t.Lease)), t.Lease > 0 && t.Node.silence.mark != 0
}

// Unknown reports whether the task's state can't be confirmed, because the master considers its agent suspect, lost
// or unreachable. See Verdict.
func (t *Task) Unknown() bool { return t.Node.Verdict != Present }

// Silent reports whether the task's agent has stopped answering, but the master has not yet reported the task
// unreachable.
func (t *Task) Silent() bool { return t.Unknown() && !t.Unreachable() }

// InContact reports whether the task's agent answers and the task is not unreachable.
func (t *Task) InContact() bool { return !t.Unknown() && !t.Unreachable() }

// ShimIsSilent reports whether the agent is in contact, but says that the task's shim does not answer. The task may
// then have exited unnoticed, and it can't be stopped. It keeps its last known readiness, so a ready task still
// receives traffic.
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

// WaitsForShim reports whether the latest status of one of the service's tasks says that the task's shim does not
// answer. Unlike SilentShimTask, it stays true while the task's agent restarts. The deadline of the rollout starts
// again when the wait ends.
func (s *Service) WaitsForShim() bool {
	return slices.ContainsFunc(s.Slots, func(sl *Slot) bool {
		return slices.ContainsFunc(sl.Tasks, func(t *Task) bool { return t.Shim != "" && !t.Unreachable() })
	})
}

// Unheard reports whether the task was launched before the current subscription and no status update has confirmed
// it since. It may have ended while there was no leader.
func (t *Task) Unheard() bool { return !t.Confirmed && t.Launched.Before(t.Store().Subscribed) }

// Available reports whether the task is ready, is not being stopped, and runs on an agent that answers.
func (t *Task) Available() bool { return t.Serving() && !t.Unknown() }

// ConfirmedReady reports whether the task is available and a status update in the current subscription has
// confirmed its state. Available alone may rest on a record that an earlier leader saved.
func (t *Task) ConfirmedReady() bool { return t.Available() && t.Confirmed }

// Stays reports whether the task is neither stopping nor lost.
func (t *Task) Stays() bool { return !t.Stopping && !t.Lost() }

// Lost reports whether the scheduler has stopped waiting for the task's agent. The task may still be running. Every
// task is lost once the master reports it unreachable. A task of which a second copy would be harmless is lost
// earlier, as soon as its agent is Missing, so that it is replaced quickly.
func (t *Task) Lost() bool { return t.Unreachable() || t.Node.Verdict >= Missing && t.mayRunTwice() }

// mayRunTwice reports whether a replacement may start while the task's agent is missing, at the risk that both
// copies run. That is never so for a one-off job, a task with data, or a task that must run at most once.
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

// AtMostOnce reports whether the task must be known to have ended before a replacement starts. The rule applies if
// any version that the slot might launch next forbids a second copy: the current version; the stable version or the
// slot's AheadVersion, while the rollout is held; or the task's own version, in an active slot of a job's run. See
// also bindsOtherMode.
func (t *Task) AtMostOnce() bool {
	s := t.Service()
	forbids := func(v *Version) bool { return v != nil && v.atMostOnce }
	byEarlier := s.Rollout.Held() && (forbids(s.Stable()) || forbids(t.Slot.AheadVersion()))
	byRun := t.Slot.Run != 0 && !t.Slot.Retired && t.Version.atMostOnce
	return s.Current.atMostOnce || byEarlier || byRun || t.bindsOtherMode()
}

// bindsOtherMode reports whether the task must end before its service, which runs at most once, may start in the
// other mode: as a replicated service after being global, or the reverse.
func (t *Task) bindsOtherMode() bool {
	own, current := t.Version.Spec, t.Service().Current.Spec
	// A global task binds even before any change of mode. Otherwise its slot would already be deleted by the time
	// that a user replaces the service.
	if own.Global {
		return own.Job == nil && own.AtMostOnce != nil && *own.AtMostOnce
	}
	return t.Version.atMostOnce && current.Global && current.IsAtMostOnce()
}

// Binding reports whether the scheduler must remember the task, even when it is lost, until it is known to have
// ended. That is so if the task may write to a volume or must run at most once, because no replacement may run
// beside it.
func (t *Task) Binding() bool {
	return len(t.Version.Writes) > 0 || t.Kept != "" || t.MayHaveData() || t.AtMostOnce()
}

// BlocksItsDisk reports whether the task, once it is lost, keeps its replacement waiting even if its disk is back with another
// agent ID. A service's replica just follows its volumes there, but a job tries again only after an attempt has ended.
func (t *Task) BlocksItsDisk() bool {
	return t.MayHaveData() || t.AtMostOnce() || t.Version.Spec.Job != nil && t.Binding()
}

// MayHaveData reports whether the task mounts anonymous volumes for which no write has been reported, but which it
// may write to at any moment, or may have written to unnoticed. Its replica must not start on another agent then,
// because the data would be left behind. The result is false for a global service, whose replicas never change
// agents.
func (t *Task) MayHaveData() bool {
	return t.Unwritten && t.Kept == "" && t.Slot.Agent == "" && t.Service().Current.Spec.KeepsVolumes()
}

// Movable reports whether a task of version v on another agent can replace this task. Both versions must be
// movable, and the replica must have no data in anonymous volumes.
func (t *Task) Movable(v *Version) bool {
	return v.Movable() && t.Version.Movable() && len(t.Slot.Kept(v)) == 0
}

// KeepsData reports whether the task writes to files that outlive it. Unlike Version.KeepsData, it also counts
// anonymous volumes that contain data. The agent spares a task with such volumes without being told to.
func (t *Task) KeepsData() bool { return t.Kept != "" || t.Version.KeepsData() }

// Initializing returns a task of the current version that may be halfway through setting up its data, or nil. Such
// a task keeps data, is running, and has never been ready.
//
// A task with a Defect normally counts as having finished its start, unless its volume is new. Many databases
// listen only on the loopback address while they initialize a volume, and a health check that can't run says
// nothing about their progress.
func (s *Service) Initializing() *Task {
	for _, t := range s.LiveTasks() {
		started := t.Defect != "" && !t.Creates
		if t.Starting() && !started && t.Version.IsCurrent() && t.KeepsData() {
			return t
		}
	}
	return nil
}

// MayBeSettingUp reports whether a task of the current version may be setting up its data, so that only a user may
// decide to stop it. Besides the result of Initializing, it counts a task that writes to a new volume and is ready
// only because no health check or listening port verifies it. Such a task counts until it has run for
// Update.Deadline.
func (s *Service) MayBeSettingUp() bool {
	return s.Initializing() != nil || slices.ContainsFunc(s.LiveTasks(), func(t *Task) bool {
		verified := t.Version.Checked() || t.Listening != ""
		young := t.Runs() && s.Store.Now.Before(t.Running.Add(t.Spec().Update.Deadline.D()))
		return t.Creates && t.Version.IsCurrent() && young && !verified
	})
}
