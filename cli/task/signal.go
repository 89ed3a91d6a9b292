package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

var commonSignals = []string{"HUP", "INT", "QUIT", "USR1", "USR2", "TERM", "STOP", "CONT", "KILL"}

// signalAll is the work of `mezzo kill --signal`. It prints the tasks that have got the signal, and fails if another one has not.
// It finds all tasks first, so that a wrong name sends nothing, and a task that is named twice gets one signal.
func signalAll(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, args []string, signal string) error {
	var refs []string
	for _, ref := range args {
		found, err := tasksToSignal(ctx, d, op, ref)
		if err != nil {
			return err
		}
		refs = append(refs, found...)
	}
	refs = slices.Compact(slices.Sorted(slices.Values(refs)))
	tasks, problems := make([]*views.Task, len(refs)), make([]error, len(refs))
	cmdutil.InParallel(len(refs), func(i int) { tasks[i], problems[i] = signalTask(ctx, d, op, refs[i], signal) })
	for i, t := range tasks {
		switch {
		case problems[i] != nil: // returned below
		case o.JSON():
			problems[i] = op.PrintAny(t)
		default:
			fmt.Fprintln(d.Stdout, output.OneLine(t.ID))
		}
	}
	if !slices.ContainsFunc(problems, func(err error) bool { return !errors.Is(err, errs.Invalid) }) {
		return cmp.Or(problems...) // No agent knows the signal, and one error says so.
	}
	return errors.Join(problems...)
}

// tasksToSignal returns the full IDs of the tasks that ref means. Of a service, a project, an array or a gang, it leaves out the tasks
// that have not started or have ended. It keeps those whose state is unknown, so that the user learns that they got no signal.
func tasksToSignal(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, ref string) (all []string, err error) {
	l, s, err := resolve.LookUpTaskOrService(ctx, d, op, ref, false /* includeEnded */)
	var array *resolve.ArrayError
	switch {
	case errors.As(err, &array):
		if err := resolve.CheckNamed(array.Job, ref); err != nil {
			return nil, err
		}
		all, err = startedElements(ctx, op, array.Job)
	case err != nil:
	case s != nil:
		all, err = startedReplicas(ctx, op, *s)
	default:
		t, err := resolve.AwaitTaskOrService(ctx, op, l, ref, false /* includeEnded */)
		if err != nil {
			return nil, err
		}
		if err := resolve.CheckNamedTask(ctx, op, l, &t.Task, ref); err != nil {
			return nil, err
		}
		all = []string{t.FullID()}
	}
	if err == nil && len(all) == 0 {
		err = failure.Conflict.Errorf("%s has no running task; `mezzo ps` lists the tasks", output.ShellWord(ref))
	}
	return all, err
}

func startedReplicas(ctx context.Context, op *cmdutil.Operator, s resolve.Selection) (all []string, err error) {
	if s.MayLackTasks() {
		if s, err = s.WithAllTasks(ctx, op); err != nil {
			return nil, err
		}
	}
	for _, service := range s.All() {
		for _, t := range s.Tasks(service, false /* ended */) {
			if t.State != v1.TaskState_TASK_STAGING.String() && t.State != v1.TaskState_TASK_STARTING.String() {
				all = append(all, s.FullID(t))
			}
		}
	}
	return all, nil
}

func startedElements(ctx context.Context, op *cmdutil.Operator, array *services.OneOff) (all []string, err error) {
	jobs, err := resolve.Elements(ctx, op, array)
	if err != nil {
		return nil, err
	}
	for _, job := range jobs {
		// A rank shows the end of its task before it has ended itself.
		if job.Ended.IsZero() && slices.Contains([]string{"running", "killing", "unreachable", "unknown"}, job.State) {
			job.FrameworkID = array.FrameworkID
			all = append(all, resolve.TaskIDOf(&job))
		}
	}
	return all, nil
}

// signalTask sends a signal to the task with a full ID, and returns the task.
func signalTask(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, id, signal string) (*views.Task, error) {
	t, agent, container, err := runningTask(ctx, d, op, id)
	if err != nil {
		return nil, err
	}
	if err := agent.SignalTask(ctx, container, signal); err != nil {
		return nil, fmt.Errorf("signal task %s: %w", output.OneLine(t.ID), err)
	}
	return t, nil
}
