package describe

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

// arrayOr describes the whole array or gang that a failed lookup of a task has found, and returns any other error of the lookup.
// `mezzo ps` shows the ID of an array for the elements that wait.
func (x *describer) arrayOr(ctx context.Context, lookupErr error) error {
	found, isArray := errors.AsType[*resolve.ArrayError](lookupErr)
	if !isArray {
		return lookupErr
	}
	job := found.Job
	queue, err := x.op.Services().Queue(ctx, job.Team, job.ID)
	if err != nil {
		return fmt.Errorf("list the elements of %s: %w", job.ID, err)
	}
	job = cmp.Or(queue.Whole, job)
	for i := range queue.Jobs {
		job.WaitsFor = cmp.Or(job.WaitsFor, queue.Jobs[i].WaitsFor)
	}
	if x.json {
		return x.op.PrintAny(job)
	}
	kind, parts, a := "Array", "Elements", job.Array
	if job.Gang {
		kind, parts = "Gang", "Ranks"
	}
	var text description
	text.addFact(kind, job.ID)
	text.addFact("Name", job.Name)
	text.addFact("State", output.StateWord(job.State))
	text.addFact("Waits for", job.WaitsFor)
	text.addFact(parts, fmt.Sprintf("%d succeeded, %d failed, %d running, %d waiting",
		a.Succeeded, a.FailedCount, a.Launched, a.Count-a.Succeeded-a.FailedCount-a.Launched))
	text.addFact("Command", job.Command)
	text.addFact("Image", job.Image)
	text.addFact("User", job.User)
	text.addFact("Team", job.Team)
	text.addEvent(job.Submitted, "submitted", "")
	text.addEvent(job.Ended, "ended", job.Message)
	defer x.op.Progress("`mezzo queue %s` lists its tasks", output.ShellWord(job.ID))
	return text.print(x.d)
}
