package project

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/output"
)

// returnTime is how long an unchanged service without a ready replica may take to start a task, counted from the submission.
// It covers a failover, and the restart of services whose tasks an operator has torn down.
const returnTime = 5 * time.Second

// isIdle reports whether a plan changes nothing.
func isIdle(plan *services.Plan) bool {
	return !slices.ContainsFunc(plan.Changes, func(c services.Change) bool { return c.Action != services.Unchanged })
}

// adopt returns the change by which to judge a service. If the plan is idle, and a rollout of the service is or was in
// progress during the wait, the user has repeated an earlier command. That rollout then counts as this command's update.
func (r *rollout) adopt(c services.Change, s *services.Service) services.Change {
	if s != nil && s.Rollout != nil && s.Rollout.Outcome == services.InProgress && s.NextRun.IsZero() && isIdle(r.plan) {
		r.adopted[c.Service] = cmp.Or(r.adopted[c.Service], s.Rollout.Version)
	}
	if version := r.adopted[c.Service]; version != 0 {
		c.Action, c.Version = services.Update, version
	}
	return c
}

// judgeUnchanged is judgeChange for a service that the plan leaves alone. The command does not wait for such a service,
// but fails if it has no ready replica. Only a command whose plan is idle waits for a task that is starting.
// waited is the time since the submission.
func judgeUnchanged(s *services.Service, idle bool, waited time.Duration) verdict {
	rolling := isRolling(s)
	crashing := isCrashing(s) && s.Failing >= s.Desired
	starting := hasLiveTask(s)
	needsNoReplica := s.IsJob() || s.Desired == 0 || s.State == services.Completed
	switch {
	case !s.NextRun.IsZero():
		return succeeded
	case idle && crashing && s.Ready > 0: // within a minute, the replica either recovers or crashes again
		return pending
	case s.State == services.Failed || crashing && !rolling:
		return failed
	case rolling || needsNoReplica || s.Ready > 0:
		return succeeded
	case starting && !idle:
		return succeeded
	case starting || waited < returnTime:
		return pending
	}
	return failed
}

// isCrashing reports whether replicas of a service keep failing, or have given up. The state "down" hides that.
func isCrashing(s *services.Service) bool {
	return s.State == services.Failing || s.State == services.IsDown && s.Failing > 0
}

// isDownAndIdle reports whether a service is down, and no task of it is on its way to being ready.
func isDownAndIdle(s *services.Service) bool { return s.State == services.IsDown && !hasLiveTask(s) }

func hasLiveTask(s *services.Service) bool {
	return slices.ContainsFunc(s.Tasks, func(t services.Task) bool {
		return t.State == "TASK_STAGING" || t.State == "TASK_STARTING" || t.State == "TASK_RUNNING"
	})
}

// notReadyError is the error for the unchanged services of a project that have no ready replica, or only short-lived ones.
func notReadyError(project string, names []string) error {
	return fmt.Errorf("%s is down or keeps failing, although this command has not changed it; `mezzo describe %s/%s` shows why",
		output.Abridged(names, 5), project, names[0])
}
