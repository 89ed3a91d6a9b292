package resolve

import (
	"context"
	"net/url"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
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

// Elements returns the elements that the queue lists for an array or a gang, and all others that have a task. Those have only their
// ID, State, Retried, FrameworkID, AgentID and Started.
func Elements(ctx context.Context, op *cmdutil.Operator, array *services.OneOff) ([]services.OneOff, error) {
	list, err := op.Services().Queue(ctx, "", array.ID)
	if err != nil {
		return nil, err
	}
	all, listed, launched := list.Jobs, map[string]bool{}, 0
	for _, job := range all {
		listed[job.ID] = true
		if job.Phase() == services.PhaseLaunched {
			launched++
		}
	}
	if list.Omitted == 0 || list.Whole == nil || launched >= list.Whole.Array.Launched {
		return all, nil
	}
	query := url.Values{"q": {array.ID}, "state": {views.LaunchedStates}}
	tasks, err := cmdutil.ReadList[views.Task](ctx, op, "tasks", query, client.Everything)
	if err != nil {
		return nil, err
	}
	op.NoteIncomplete(tasks.Incomplete)
	for _, t := range tasks.Items {
		id, retried := services.JobOf(t.ID)
		if t.Framework != array.FrameworkID || t.Array != array.ID || listed[id] {
			continue
		}
		job := services.OneOff{ID: id, State: string(t.State), Retried: retried, FrameworkID: t.Framework, AgentID: t.Agent}
		if t.State != views.TaskStaging && t.State != views.TaskStarting {
			job.Started = t.Started
		}
		all = append(all, job)
	}
	return all, nil
}
