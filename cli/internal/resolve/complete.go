package resolve

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
)

// completeList returns the completions for the first page of a list of /views. It does not wait for a current answer.
func completeList[T any](
	ctx context.Context, op *cmdutil.Operator, name string, query url.Values, complete func(*T) cobra.Completion,
) (out []cobra.Completion, err error) {
	query.Set("limit", strconv.Itoa(cmdutil.TaskRows))
	list, err := client.View[views.List[T]](ctx, op.Client, name, query)
	if err != nil {
		return nil, err
	}
	for _, item := range list.Items {
		out = append(out, complete(&item))
	}
	slices.Sort(out)
	return out, nil
}

// TaskIDs returns a completer for the IDs of active tasks and, optionally, ended ones.
func TaskIDs(includeEnded bool) cmdutil.Completer {
	return func(ctx context.Context, op *cmdutil.Operator, typed string) ([]cobra.Completion, error) {
		query := url.Values{"prefix": {typed}, "sort": {"-phase"}, "state": {output.OrEmpty(!includeEnded, "active")}}
		colleagues := sync.OnceValue(func() map[string]*services.OneOff { return jobsOfColleagues(ctx, op) })
		all, err := completeList(ctx, op, "tasks", query, func(t *views.Task) cobra.Completion {
			id, _ := services.JobOf(t.ID)
			if !t.OneOff {
				return cobra.CompletionWithDesc(t.ID, output.StateWord(t.State))
			}
			job := cmp.Or(colleagues()[id], colleagues()[arrayOf(t)])
			switch {
			case job == nil:
				return cobra.CompletionWithDesc(t.ID, output.StateWord(t.State))
			case strings.HasPrefix(job.Name, typed): // A name must not grow into the ID of a colleague's job.
				return output.OneLine(job.User + "/" + job.Name)
			}
			return cobra.CompletionWithDesc(t.ID, output.StateWord(t.State)+", of "+output.OneLine(job.User))
		})
		return slices.Compact(all), err
	}
}

// jobsOfColleagues returns the waiting and running jobs of the user's colleagues, by ID. It returns none after an error.
func jobsOfColleagues(ctx context.Context, op *cmdutil.Operator) map[string]*services.OneOff {
	found := map[string]*services.OneOff{}
	if q, err := op.Services().Queue(ctx, "", ""); err == nil {
		for i := range q.Jobs {
			if job := &q.Jobs[i]; job.OfColleague {
				found[job.ID] = job
			}
		}
	}
	return found
}

// JobNames completes the argument JOB with the names of the user's jobs, and with USER/NAME for the jobs of colleagues.
func JobNames(ctx context.Context, op *cmdutil.Operator, _ string) (names []cobra.Completion, err error) {
	q, err := op.Services().Queue(ctx, "", "")
	if err != nil {
		return nil, err
	}
	ended, err := op.Services().JobHistory(ctx, "", services.HistoryFilter{Limit: cmdutil.TaskRows})
	if err != nil {
		return nil, err
	}
	for _, job := range slices.Concat(q.Jobs, ended.Jobs) {
		names = append(names, output.OneLine(output.OrEmpty(job.OfColleague, job.User+"/")+job.Name))
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// AgentIDs completes the argument AGENT.
func AgentIDs(ctx context.Context, op *cmdutil.Operator, typed string) ([]cobra.Completion, error) {
	query := url.Values{"prefix": {typed}, "state": {RegisteredStates}}
	return completeList(ctx, op, "agents", query, func(a *views.Agent) cobra.Completion {
		return cobra.CompletionWithDesc(a.ID, output.OneLine(a.Host)+" "+output.AgentState(a))
	})
}

// FrameworkIDs completes the argument FRAMEWORK.
func FrameworkIDs(ctx context.Context, op *cmdutil.Operator, typed string) ([]cobra.Completion, error) {
	query := url.Values{"prefix": {typed}, "state": {LiveFrameworkStates}}
	return completeList(ctx, op, "frameworks", query, func(f *views.Framework) cobra.Completion {
		return cobra.CompletionWithDesc(f.ID, output.OneLine(f.Name))
	})
}

// RoleNames completes the argument ROLE.
func RoleNames(ctx context.Context, op *cmdutil.Operator, _ string) ([]cobra.Completion, error) {
	known, err := LoadRoles(ctx, op)
	if err != nil {
		return nil, err
	}
	var out []cobra.Completion
	for _, r := range known {
		out = append(out, r.Name)
	}
	return out, nil
}
