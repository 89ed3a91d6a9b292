package resolve

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// WaitingError is the error for commands that need a task to have started.
type WaitingError struct {
	Task      *views.Task
	recovered int // how many agents have yet to report their tasks to a new leader; the task may run on one of them
}

func (e *WaitingError) Error() string {
	if e.recovered > 0 {
		return fmt.Sprintf("task %s: not known to have started, but %s", output.OneLine(e.Task.ID), mayStillReport(e.recovered))
	}
	return fmt.Sprintf("task %s: has not started yet; `mezzo ps` shows what it waits for", output.OneLine(e.Task.ID))
}

// FailureReason implements failure.Explained.
func (*WaitingError) FailureReason() failure.Reason { return failure.Conflict }

// KillOneOff ends the one-off job of a task for good. If that has no task on an agent, it also sets the state of t to killed.
func KillOneOff(ctx context.Context, op *cmdutil.Operator, t *views.Task, policy *v1.KillPolicy) error {
	kill := services.OneOffKill{Team: t.Team, ID: t.ID}
	if policy != nil {
		kill.Grace = new(spec.Duration(policy.GetGracePeriod().GetNanoseconds()))
	}
	job, err := op.Services().KillOneOff(ctx, kill)
	if err != nil {
		return fmt.Errorf("kill task %s: %w", t.ID, err)
	}
	if job.AgentID == "" {
		t.State, t.Message = views.TaskKilled, job.Message
	}
	return nil
}

// maxExplained bounds the frameworks for which ReplaceGuesses asks, because the master looks at each agent for one.
const maxExplained = 5

// ReplaceGuesses replaces the messages of waiting tasks that are only guesses, if the allocator knows the cause.
func ReplaceGuesses(ctx context.Context, op *cmdutil.Operator, tasks []views.Task) {
	causes := map[string]string{} // by framework
	for i := range tasks {
		t := &tasks[i]
		if _, asked := causes[t.Framework]; t.Guessed && !asked && len(causes) < maxExplained {
			causes[t.Framework] = ""
			if e, err := cmdutil.View[views.Explanation](ctx, op, "explain", url.Values{"id": {t.Framework}}); err == nil {
				causes[t.Framework] = e.Obstacle
			}
		}
		if cause := causes[t.Framework]; t.Guessed && cause != "" {
			t.Message, t.Guessed = strings.TrimSuffix(cause+"; "+t.Hint, "; "), false
		}
	}
}
