package cli

import (
	"fmt"
	"slices"
	"time"

	"mezzo/api/services"
)

// returnTime is how long a command that changes nothing waits for a service without a ready replica to start a task. It
// covers a failover, and the restart of services whose tasks an operator has torn down.
const returnTime = 5 * time.Second

// isIdle reports whether a plan changes nothing.
func isIdle(plan *services.Plan) bool {
	return !slices.ContainsFunc(plan.Changes, func(c services.Change) bool { return c.Action != services.Unchanged })
}

// judgeUnchanged is judgeChange for a service that the plan leaves alone. The command does not wait for such a service,
// but fails if it has no ready replica. Only a repeated command, whose plan is idle, waits for what an earlier one has begun.
// waited is the time since the submission.
func judgeUnchanged(s *services.Service, idle bool, waited time.Duration) verdict {
	rolling := s.Rollout != nil && s.Rollout.Outcome == services.InProgress
	crashing := s.State == services.Failing && s.Failing >= s.Desired
	starting := slices.ContainsFunc(s.Tasks, func(t services.Task) bool {
		return t.State == "TASK_STAGING" || t.State == "TASK_STARTING" || t.State == "TASK_RUNNING"
	})
	switch {
	case !s.NextRun.IsZero():
		return succeeded
	case idle && (rolling || crashing && s.Ready > 0): // its probation ends within a minute, one way or the other
		return pending
	case s.State == services.Failed || crashing && !rolling:
		return failed
	case rolling || isJob(s) || s.Ready > 0 || s.Desired == 0 || s.State == services.Completed:
		return succeeded
	case idle && (starting || waited < returnTime):
		return pending
	}
	return failed
}

// notReadyError is the error for the unchanged services of a project that have no ready replica.
func notReadyError(project string, names []string) error {
	return fmt.Errorf("no replica of %s is ready, although this command has not changed it; `mezzo describe %s/%s` shows why",
		abridged(names, 5), project, names[0])
}
