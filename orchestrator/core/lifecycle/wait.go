package lifecycle

import (
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/state"
)

// A launch is blocked if its agent reports that the program has not begun, and that the error is not known to be the task's own. The
// launch is then repeated for free, until onexit.MaxWait is spent. See docs/design/jobs.md#blocked-launches.

// blockedCauses has the causes for the reason codes of blocked launches.
var blockedCauses = map[reasons.Code]onexit.Cause{
	reasons.AgentFault: onexit.AgentFailed, reasons.LaunchBlocked: onexit.Blocked, reasons.NoClusterNetwork: onexit.Blocked,
}

// blockedCause returns the cause of a task's end, and true, if its launch was blocked.
//
// A one-off job keeps its task ID for the next launch. The master refuses that ID as invalid until the earlier update is acknowledged,
// which a failover can delay. The same task has been valid before, so that refusal is part of the wait.
func blockedCause(t *state.Task, status *v1.TaskStatus) (onexit.Cause, bool) {
	cause, blocked := blockedCauses[labels.ReasonOf(status)]
	switch r := t.Service().OneOff; {
	case r == nil:
	case r.AnyNetwork && labels.ReasonOf(status) == reasons.NoClusterNetwork: // It starts again at once, on the host's network.
		blocked = false
	case r.ReusesID && status.GetReason() == v1.TaskStatus_REASON_TASK_INVALID:
		cause, blocked = onexit.AgentFailed, true
	case r.PullOnly && cause == onexit.Blocked: // It has no program, and its user wants to know whether the image can be had now.
		blocked = false
	}
	return cause, blocked && t.Running.IsZero()
}

// isAboutEarlierLaunch reports whether a status repeats the end of a blocked launch whose task ID t has now. An agent repeats an update
// until it is acknowledged. It reports TASK_STARTING before it tries a launch, so the end of t itself can't arrive first.
// The master may also answer late that the agent of that launch was removed.
func isAboutEarlierLaunch(t *state.Task, status *v1.TaskStatus) bool {
	if status.GetReason() == v1.TaskStatus_REASON_AGENT_REMOVED && status.AgentId != nil {
		return status.GetAgentId().GetValue() != t.Agent
	}
	r := t.Service().OneOff
	unreported := r != nil && r.ReusesID && !r.Arrived
	_, blocked := blockedCauses[labels.ReasonOf(status)]
	byAgent := status.GetState() != v1.TaskState_TASK_ERROR // The master refuses an agent that it knows to lack the cluster network.
	return blocked && byAgent && (unreported || status.GetAgentId().GetValue() != t.Agent)
}

// NoteWait updates the slot's LaunchWait at the end of a task or a pull. It returns the cause and the message with which the task ends.
// They differ from its arguments only if the wait has reached its limit.
func NoteWait(t *state.Task, cause onexit.Cause, message string) (onexit.Cause, string) {
	sl, s := t.Slot, t.Service()
	if !cause.IsBlocked() {
		if cause != onexit.Dropped && !s.IsRank { // The other ranks end because of the one that is blocked.
			sl.SetLaunchWait(nil)
		}
		return cause, message
	}
	limit, limitText := limitOfWait(s)
	w := sl.LaunchWait().After(onexit.BlockedLaunch{
		Launched: t.Launched, Failed: s.Store.Now, Led: s.Store.Subscribed,
		Why: readable.Cut("it could not start on "+t.Host+": "+message, state.MaxLongMessageBytes),
	}, limit)
	sl.SetLaunchWait(w)
	// An element that still runs may hold what the others lack.
	if othersRun := s.Array != nil && !s.IsRank && s.Array.Launched > 1; othersRun || w.Spent < limit {
		return cause, message
	}
	return onexit.BlockedTooLong, "it could not start for " + limitText + ": " + message
}

// limitOfWait returns how long the launches of a service or a job may be blocked, and that time in words.
func limitOfWait(s *state.Service) (time.Duration, string) {
	if s.IsRank && s.Array.Gang.Attached || s.OneOff != nil && s.OneOff.Attached {
		return onexit.MaxAttachedWait, "ten minutes"
	}
	return onexit.MaxWait, "a day"
}

// endWait ends the LaunchWait of a task that has begun to run. A gang does that itself, when all its ranks run.
func endWait(t *state.Task) {
	s := t.Service()
	if t.Slot.LaunchWait() == nil || s.IsRank {
		return
	}
	t.Slot.SetLaunchWait(nil)
	for _, r := range s.ActiveRuns() {
		if r.Number == t.Slot.Run { // The wait takes nothing of its timeout.
			r.Edit().Preempted = s.Store.Now
		}
	}
	if failed := s.Failed(); t.Spec().Job != nil && failed.Find(s.Store.Now, t.Agent) != nil {
		failed.Forget(t.Agent)
		s.SaveFailed()
	}
}
