package sim

import (
	"errors"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/state"
)

// retryJob retries the latest job, array or gang that has not succeeded, as `mezzo queue retry` does.
func retryJob(w *world, _ arguments) {
	w.user.add(&request{acknowledged: func() {}, apply: func(c *core.Core) error {
		failed := c.OneOffs().Summaries.History(api.HistoryFilter{Failed: true, Limit: 1}).Jobs
		if len(failed) == 0 {
			return nil
		}
		retrier, err := c.OneOffs().Retry(w.nowOf(c), api.OneOffRetry{ID: failed[0].ID}, author, func(state.Granted) error { return nil })
		if errors.Is(err, errs.Conflict) { // Its outcome is unknown, or the masters were restored.
			return nil
		} else if err != nil {
			return err
		}
		retrier.Continue(w.nowOf(c)) // All fits into one Flush.
		result, _ := retrier.Result()
		for _, job := range result.Jobs {
			w.user.retried[job.ID]++
			checkRetried(w, c, job)
		}
		return nil
	}})
}

// checkRetried fails if a retry repeats a job or an element whose last task has succeeded.
func checkRetried(w *world, c *core.Core, retried api.RetriedJob) {
	ids := []string{retried.ID}
	for i := range retried.Indexes.All() {
		ids = append(ids, api.ElementID(retried.ID, i))
	}
	for _, id := range ids {
		job, _ := c.OneOffs().Get(id)
		if last := w.checks.tasks[api.TaskOf(id, max(job.Retried-1, 0))]; last != nil && last.succeeded && !last.killed {
			w.fail(RanTwice, "%s is retried, but %s has succeeded", id, last.id)
		}
	}
}

// allowedStarts returns how often the command of a task may start.
func (u *user) allowedStarts(t *launched) int {
	return (1 + t.number(labelRetries)) * (1 + u.retried[t.service])
}
