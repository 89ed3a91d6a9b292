package status

import (
	"cmp"
	"fmt"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
)

// showOverdue returns api.Service.Overdue.
func (rep *Reporter) showOverdue(j *state.Service) *api.OverdueJob {
	if !j.IsOverdue() {
		return nil
	}
	cause, next := rep.explainOverdue(j)
	return &api.OverdueJob{Since: j.Job.Deadline, Cause: cause, Next: cmp.Or(next, "run `mezzo describe "+j.Title()+"`")}
}

// overdueText begins the message of an overdue job.
func overdueText(j *state.Service) string {
	return "no run has succeeded since " + minuteText(cmp.Or(j.Job.Succeeded, j.Job.Awaited))
}

func minuteText(t time.Time) string { return t.UTC().Format("Jan 2 15:04 UTC") }

// explainOverdue returns why no run of a job succeeds, and what to do. next may be empty. Webhooks send both, as they do for an outage.
func (rep *Reporter) explainOverdue(j *state.Service) (cause, next string) {
	f, active, failed := examine(j), j.ActiveRuns(), showFailedRun(j)
	silent := cmp.Or(f.unknown, f.lost)
	// A run that has only just begun explains less than the failure of the one before it.
	isStuck := len(active) > 0 && j.Store.Now.Sub(active[0].Started) >= state.UnplacedTime
	hasFailed := failed != nil && failed.Time.After(j.Job.Awaited)
	_, transfers := rep.mover.Explain(j)
	switch {
	case transfers:
		return "its volume is being moved or restored", "run `mezzo volumes`"
	case !j.Rollout.Released():
		return "it waits for a service that it depends on", ""
	case j.WhyCannotLaunch() != "":
		return "no task can be launched", ""
	case silent != nil:
		return "its machine " + silent.Host + " does not answer", "run `mezzo agents`"
	case f.blocked != nil:
		return blockedCause, ""
	case hasFailed && !isStuck:
		return fmt.Sprintf("run %d has failed: %s", failed.Number, failed.Cause), cmp.Or(failed.Next, "run `mezzo queue "+j.Title()+"`")
	case len(f.unplaced) > 0:
		return unplacedText(f.unplaced, rep.placer.Explain(f.unplaced[0])), ""
	case isStuck:
		return fmt.Sprintf("run %d has been active since %s", active[0].Number, minuteText(active[0].Started)),
			"run `mezzo logs " + j.Title() + "`; if the run hangs, end it with `mezzo kill " + j.Title() + "`, and give the job a timeout"
	}
	return "no run has started in time", "run `mezzo queue " + j.Title() + "`"
}
