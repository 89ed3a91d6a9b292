package cli

import (
	"context"
	"fmt"
	"net/url"

	"mezzo/api/views"
)

// runFrameworkPrefix precedes the name of the task in the name of the framework of `mezzo run`.
const runFrameworkPrefix = "mezzo run "

// checkNameFree returns an error if another `mezzo run` that the user may see has a running or waiting task with this name.
// The user names a detached task in order to refer to it later, which would then be ambiguous. A task on an unreachable
// agent does not count, so that it can be replaced. Two runs that start at the same moment may both pass.
func checkNameFree(ctx context.Context, op *operator, name string) error {
	list, err := readList[views.Task](ctx, op, "tasks", url.Values{"state": {"active"}, "q": {"mezzo run"}, "prefix": {name}}, everything)
	if err != nil {
		return err
	}
	for _, t := range list.Items {
		if t.FrameworkName == runFrameworkPrefix+name && t.State != views.TaskUnreachable {
			id := shellWord(t.ID)
			return fmt.Errorf("--name %s: task %s has this name: choose another one, or end that task with `mezzo kill %s`", name, id, id)
		}
	}
	return nil
}
