package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mezzo/reasons"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
)

func isChange(c api.Awaited) bool { return c.Action != api.Unchanged }

// change returns how far one change has got, and why.
func (j *judge) change(c api.Awaited) (api.Outcome, string) {
	s := j.services[c.Service]
	switch {
	case s == nil && c.Action == api.Remove:
		return api.Succeeded, "removed"
	case s == nil:
		return api.GaveUp, "another request has removed it"
	case c.Action == api.Remove, c.Action == api.StopTasks:
		return judgeEnd(c, s)
	case isChange(c) && isStopped(s):
		return api.GaveUp, "another request has stopped it"
	}
	if outcome, reason := j.judgeRollout(c, s); outcome != api.Succeeded {
		return outcome, reason
	}
	outcome, reason := j.judgeState(c, s), describe(s)
	if c.Action == api.Adjust {
		outcome, reason = j.judgeMoves(s, outcome, reason)
	}
	if outcome != api.GaveUp && hasSites(s) && !servesSites(s) {
		return j.judgeUnserved(s), reason + "; its host names lead to no ready replica"
	}
	return outcome, reason
}

// judgeEnd judges a change that stops or removes a service, which still exists.
func judgeEnd(c api.Awaited, s *api.Service) (api.Outcome, string) {
	isUnreachable := func(t api.Task) bool { return t.State == "TASK_UNREACHABLE" }
	switch {
	case c.Action == api.Remove && s.State == api.Removing:
	case c.Action == api.Remove || !isStopped(s):
		return api.GaveUp, "another request has started it again"
	case s.State == api.Stopped:
		return api.Succeeded, "stopped"
	case slices.ContainsFunc(s.Tasks, isUnreachable) && !hasTask(s, "TASK_KILLING"):
		return api.GaveUp, describe(s)
	}
	return api.InProgress, describe(s)
}

// judgeRollout returns the result of the rollout that a change waits for. It returns Succeeded if there is none.
func (j *judge) judgeRollout(c api.Awaited, s *api.Service) (api.Outcome, string) {
	r := s.Rollout
	bringsVersion := c.Action == api.Create || c.Action == api.Update || c.Action == api.Resize
	switch {
	case !isChange(c) && (!j.awaitsAll || !s.NextRun.IsZero() || isStopped(s)):
	case s.State == api.RollingBack:
		return api.InProgress, describe(s)
	case r.Version != c.Version && bringsVersion && s.Version != c.Version:
		return api.GaveUp, "another request has replaced this update"
	case r.Version != c.Version:
	case r.Outcome == api.InProgress:
		return r.Outcome, describe(s)
	case r.Outcome == api.RolledBack:
		return r.Outcome, "the rollout failed, and this service was rolled back: " + r.Message
	case r.Outcome == api.GaveUp:
		return r.Outcome, "the rollout failed: " + cmp.Or(r.Message, describe(s))
	}
	return api.Succeeded, ""
}

// judgeState judges a service that waits for no rollout. A changed service must get well. An unchanged one only needs a ready
// replica, unless the cluster itself has stopped it for a while, as for the move of a volume.
func (j *judge) judgeState(c api.Awaited, s *api.Service) api.Outcome {
	isCrashing := s.State == api.Failing || s.State == api.IsDown && s.Failing > 0
	isWell := slices.Contains([]api.State{api.Healthy, api.Scheduled, api.Completed}, s.State) || s.OnlyClosedPort()
	switch {
	case isWell, !s.NextRun.IsZero(): // No plan waits for a scheduled run.
		return api.Succeeded
	case s.State == api.Failed:
		return api.GaveUp
	case isChange(c) && isCrashing && s.Ready < s.Desired:
		return api.GaveUp
	case isChange(c):
		return api.InProgress
	case isRolling(*s), s.IsJob(), s.Desired == 0, s.Interrupted:
		return api.Succeeded
	case isCrashing && s.Failing >= s.Desired:
		if j.awaitsAll && s.Ready > 0 { // The replica will either recover or crash again.
			return api.InProgress
		}
		return api.GaveUp
	case s.Ready > 0, hasTask(s) && !j.awaitsAll:
		return api.Succeeded
	case hasTask(s), j.wait.Waited() < returnTime:
		return api.InProgress
	}
	return api.GaveUp
}

// judgeMoves corrects the result of judgeState for a rebalance, during which the service stays healthy.
func (j *judge) judgeMoves(s *api.Service, outcome api.Outcome, reason string) (api.Outcome, string) {
	moving, stayed := 0, 0
	for _, t := range s.Tasks {
		wasMoving := j.wasMoving[t.ID]
		if t.Moving && !wasMoving && len(j.Moving) < api.MaxMoving {
			j.Moving = append(j.Moving, t.ID)
		}
		if t.Moving {
			moving++
		} else if wasMoving && t.Ready {
			stayed++
		}
	}
	switch {
	case moving > 0:
		return api.InProgress, strings.TrimSuffix("moving "+state.ReplicasText(moving)+": "+steadyMessage(s), ": ")
	case stayed > 0 && outcome == api.Succeeded:
		return api.GaveUp, state.ReplicasText(stayed) + " could not move in time"
	}
	return outcome, reason
}

// hasSites reports whether a service has a host name, and should have replicas. s may be nil.
func hasSites(s *api.Service) bool { return s != nil && len(s.Sites) > 0 && s.Desired > 0 }

// servesSites reports whether the host names of a service lead to a ready replica. During a rollout, the old replicas may lack a
// name. After it, the service waits or updates for as long as a name can lead to a service that has given it up.
func servesSites(s *api.Service) bool {
	if isRolling(*s) {
		return s.UpToDate > 0
	}
	return s.Ready > 0 && s.State != api.Waiting && s.State != api.Updating
}

// judgeUnserved judges a service whose host names lead to no ready replica. The plan waits only for a replica that is on its way.
func (j *judge) judgeUnserved(s *api.Service) api.Outcome {
	isClosed := s.Reason == reasons.NotListening || s.Reason == reasons.ListensElsewhere || s.Reason == reasons.ServerError
	isOnItsWay := isRolling(*s) || s.Interrupted || hasTask(s) && !isClosed
	if isOnItsWay || j.wait.Waited() < returnTime {
		return api.InProgress
	}
	return api.GaveUp
}

func isStopped(s *api.Service) bool { return s.State == api.Stopping || s.State == api.Stopped }

// isRolling reports whether a rollout of the service is under way. That of a stopped service only rests.
func isRolling(s api.Service) bool { return s.Rollout.Outcome == api.InProgress && !isStopped(&s) }

// isActive reports whether a service is changing in a way that ends by itself. A removed service that keeps ready tasks waits for
// another service to serve its host names.
func isActive(s *api.Service) bool {
	if slices.Contains([]api.State{api.Waiting, api.Degraded, api.IsDown}, s.State) {
		return s.Interrupted && !isRolling(*s)
	}
	return s.State != api.Removing || s.Ready == 0
}

// hasTask reports whether the service has a task that starts or runs, or is in one of the further states.
func hasTask(s *api.Service, further ...string) bool {
	states := append([]string{"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING"}, further...)
	return slices.ContainsFunc(s.Tasks, func(t api.Task) bool { return slices.Contains(states, t.State) })
}

// describe returns a text such as "updating, 2 of 3 ready, 1 updated".
func describe(s *api.Service) string {
	text := strings.ReplaceAll(string(s.State), "_", " ")
	if s.Desired > 0 && !s.IsJob() && s.State != api.Completed {
		text += fmt.Sprintf(", %d of %d ready", min(s.Ready, s.Desired), s.Desired)
	}
	if s.State == api.Updating {
		text += fmt.Sprintf(", %d updated", s.UpToDate)
	}
	return strings.TrimSuffix(text+": "+steadyMessage(s), ": ")
}

// steadyMessage returns the message of a service without the state of its next attempt, which changes every second.
func steadyMessage(s *api.Service) string {
	if s.Reason == reasons.Retrying {
		return s.Detail + "; trying again"
	}
	return s.Message
}
