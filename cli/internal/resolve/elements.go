package resolve

import (
	"context"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
)

// lookUpWaiting corrects l, the lookup of ref among tasks, because all waiting elements of an array have one row there, with the
// array's ID. If ref means such an element, it returns that row with the element's ID. Otherwise it returns nil.
//
// Errors: *ArrayError if ref is the array's ID, among others.
func lookUpWaiting(ctx context.Context, op *cmdutil.Operator, l *views.Lookup, ref string) (*views.Lookup, error) {
	t, isOwn := l.Task, l.Task != nil && l.Task.OneOff && l.Own
	_, _, mayBeElement := services.SplitElementID(ref)
	switch {
	case isOwn && t.ID == ref && t.State == views.TaskWaiting:
	case !mayBeElement, isFullID(ref), l.Contested, t != nil && (!isOwn || t.ID == ref && !t.HasEnded()):
		return nil, nil
	}
	job, _ := Job(ctx, op, ref) // The caller handles the errors.
	if job == nil || !job.Ended.IsZero() {
		return nil, nil
	} else if job.Array.Count > 0 {
		return nil, &ArrayError{job, ref}
	}
	array, _, isElement := services.SplitElementID(job.ID)
	if !isElement || job.State != services.OneOffWaiting {
		return nil, nil
	}
	row, err := lookUpTask(ctx, op, views.FullID(job.FrameworkID, array), false /* includeEnded */)
	if err != nil || row.Task == nil || row.Task.ID != array || row.Task.State != views.TaskWaiting {
		return nil, err
	}
	row.Task.ID = services.TaskOf(job.ID, job.Retried)
	return row, nil
}

// UnlistedRunning returns how many elements have a task, but are missing from the list of a large array.
func UnlistedRunning(list *services.Queue) int {
	if list.Omitted == 0 || list.Whole == nil {
		return 0
	}
	unlisted := list.Whole.Array.Launched
	for _, job := range list.Jobs {
		if job.Ended.IsZero() && job.State != services.OneOffWaiting {
			unlisted--
		}
	}
	return max(unlisted, 0)
}
