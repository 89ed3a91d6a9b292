package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
)

// Tenants choose the IDs and names of their tasks, and an ID is unique only within its framework. So a tenant can launch a
// task that a user's ref matches, in order to get the user's files, connections and keystrokes, or to show forged logs.
// Three rules prevent that:
//
//   - A full ID, task/FRAMEWORK_ID/TASK_ID, matches no other task. Commands use it for the tasks of a service.
//   - snapshot.resolve refuses a ref that could mean the tasks of several principals.
//   - snapshot.taskOrService refuses a ref that could mean the user's service or another principal's task.

// fullIDHelp is a line for the help of the commands that take a task.
const fullIDHelp = "If a name or ID matches several tasks, use the full ID: task/FRAMEWORK_ID/TASK_ID."

// fullID returns the ref that matches only the task id of a framework.
func fullID(framework, id string) string { return "task/" + framework + "/" + id }

func fullIDOf(x *v1.Task) string {
	return fullID(x.GetFrameworkId().GetValue(), x.GetTaskId().GetValue())
}

// splitFullID is the inverse of fullID. No other ref has this form: IDs have no slash, and PROJECT/SERVICE has one.
func splitFullID(ref string) (framework, id string, ok bool) {
	rest, isTask := strings.CutPrefix(ref, "task/")
	framework, id, ok = strings.Cut(rest, "/")
	return framework, id, isTask && ok
}

func isFullID(ref string) bool {
	_, _, ok := splitFullID(ref)
	return ok
}

// shellWord returns a tenant's text in a form that the user can paste into a command.
func shellWord(text string) string { return printable(quoteWord(text)) }

// matchTasks is matchPools for tasks. A full ID never matches a name, or the beginning of an ID.
func matchTasks(ref string, pools ...[]*v1.Task) [][]*v1.Task {
	if !isFullID(ref) {
		return matchPools(ref, taskNames, pools...)
	}
	found := make([][]*v1.Task, len(pools))
	for i, pool := range pools {
		found[i] = slices.DeleteFunc(slices.Clone(pool), func(x *v1.Task) bool { return fullIDOf(x) != ref })
	}
	return found
}

// atMostOneTask is atMostOne for tasks. Its error lists full IDs if two tasks have the same ID.
func atMostOneTask(ref string, found []*v1.Task) (*v1.Task, error) {
	ids := map[string]bool{}
	for _, x := range found {
		ids[x.GetTaskId().GetValue()] = true
	}
	return atMostOne("task", ref, found, func(x *v1.Task) (id, name string) {
		if len(ids) < len(found) {
			return shellWord(fullIDOf(x)), ""
		}
		return shellWord(x.GetTaskId().GetValue()), ""
	})
}

// resolve is find for a command that acts on the task. If ref matches tasks of several principals in any way, resolve fails
// unless the best match is the user's own. For example, a tenant's task with the ID "web" would otherwise take precedence
// over the user's task with that name.
func (t *snapshot) resolve(ctx context.Context, op *operator, ref string, includeEnded bool) (*v1.Task, error) {
	x, err := t.find(ref, includeEnded)
	if isFullID(ref) || ref == "" {
		return x, err
	}
	matches := slices.DeleteFunc(slices.Concat(t.active, t.waiting, t.ended), func(y *v1.Task) bool {
		id, name := taskNames(y)
		return name != ref && !strings.HasPrefix(id, ref)
	})
	if !slices.ContainsFunc(matches, func(y *v1.Task) bool { return t.principalOf(y) != t.principalOf(matches[0]) }) {
		return x, err
	}
	best := x
	if waiting, ok := errors.AsType[*waitingError](err); ok {
		best = waiting.task
	}
	if best != nil && t.isOwn(ctx, op, best) {
		return x, err
	}
	return atMostOne("task", ref, matches, func(y *v1.Task) (id, name string) {
		ended := ""
		if isTerminal(y.GetState()) {
			ended = ", ended"
		}
		return fmt.Sprintf("%s (of %q%s)", shellWord(fullIDOf(y)), t.principalOf(y), ended), ""
	})
}

// isOwn reports whether the master confirms that x belongs to the user.
func (t *snapshot) isOwn(ctx context.Context, op *operator, x *v1.Task) bool {
	user, err := ownPrincipal(ctx, op)
	return err == nil && t.principalOf(x) == user
}

func (t *snapshot) principalOf(x *v1.Task) string {
	return t.frameworks[x.GetFrameworkId().GetValue()].GetFrameworkInfo().GetPrincipal()
}
