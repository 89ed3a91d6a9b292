package cli

import (
	"context"
	"fmt"
	"slices"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// runFrameworkPrefix precedes the name of the task in the name of the framework of `mezzo run`.
const runFrameworkPrefix = "mezzo run "

// checkNameFree returns an error if another `mezzo run` that the user may see has a running or waiting task with this name.
// The user names a detached task in order to refer to it later, which would then be ambiguous. A task on an unreachable
// agent does not count, so that it can be replaced. Two runs that start at the same moment may both pass.
func checkNameFree(ctx context.Context, op *operator, name string) error {
	// The frameworks are far fewer than the tasks, so look at them first.
	resp, err := op.get(ctx, master.Call_GET_FRAMEWORKS)
	hasName := func(f *master.Response_GetFrameworks_Framework) bool {
		return f.GetFrameworkInfo().GetName() == runFrameworkPrefix+name
	}
	if err != nil || !slices.ContainsFunc(resp.GetGetFrameworks().GetFrameworks(), hasName) {
		return err
	}
	tasks, _, err := loadTasks(ctx, op)
	if err != nil {
		return err
	}
	for _, t := range slices.Concat(tasks.active, tasks.waiting) {
		if hasName(tasks.frameworks[t.GetFrameworkId().GetValue()]) && t.GetState() != v1.TaskState_TASK_UNREACHABLE {
			id := shellWord(t.GetTaskId().GetValue())
			return fmt.Errorf("--name %s: task %s has this name: choose another one, or end that task with `mezzo kill %s`", name, id, id)
		}
	}
	return nil
}

// lastEnded returns the task that ended last. The history of the agents orders tasks in the same way.
func lastEnded(tasks []*v1.Task) *v1.Task {
	last := tasks[0]
	for _, t := range tasks {
		if lastStatus(t).GetTimestamp() >= lastStatus(last).GetTimestamp() {
			last = t
		}
	}
	return last
}

// sameTask reports whether two tasks have the same ID in the same framework. A framework may use an ID again once its
// task has ended.
func sameTask(a, b *v1.Task) bool {
	return a.GetTaskId().GetValue() == b.GetTaskId().GetValue() && a.GetFrameworkId().GetValue() == b.GetFrameworkId().GetValue()
}

// isRefused reports whether the master has refused a task, so that no agent knows it.
func isRefused(t *v1.Task) bool {
	return t.GetState() == v1.TaskState_TASK_ERROR && lastStatus(t).GetSource() == v1.TaskStatus_SOURCE_MASTER
}
