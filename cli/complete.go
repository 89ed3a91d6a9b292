package cli

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/views"
	"mezzo/client"
)

// completer asks the master for the possible values of an argument or flag, for shell completion. typed is the beginning
// of the value. The shell drops the values that begin differently, so it is only needed to narrow a long list.
type completer func(ctx context.Context, op *operator, typed string) ([]cobra.Completion, error)

// completeArguments returns a completion function for a command with up to maxArgs arguments. It
// omits values that are already on the command line.
func completeArguments(d Deps, maxArgs int, list completer) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) >= maxArgs {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		found := slices.DeleteFunc(fetchCompletions(cmd, d, list, typed), func(c cobra.Completion) bool {
			word, _, _ := strings.Cut(c, "\t") // a completion is "value\tdescription"
			return slices.Contains(args, word)
		})
		return found, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeFlag completes the values of a flag.
func completeFlag(cmd *cobra.Command, d Deps, flag string, list completer) {
	_ = cmd.RegisterFlagCompletionFunc(flag, func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return fetchCompletions(c, d, list, typed), cobra.ShellCompDirectiveNoFileComp
	})
}

// fetchCompletions runs list against the cluster that the flags name. It ignores errors and gives up after
// one second, so that the user's shell does not hang.
func fetchCompletions(cmd *cobra.Command, d Deps, list completer, typed string) []cobra.Completion {
	ctx, cancel := context.WithTimeout(cmd.Context(), time.Second)
	defer cancel()
	var flags clusterFlags
	flags.master, _ = cmd.Flags().GetString("master")
	flags.context, _ = cmd.Flags().GetString("context")
	flags.team, _ = cmd.Flags().GetString("team")
	op, err := newOperator(flags, d)
	if err != nil {
		return nil
	}
	found, _ := list(ctx, op, typed)
	return found
}

// completeList returns the completions for the first page of a list of /views. It does not wait for a current answer.
func completeList[T any](
	ctx context.Context, op *operator, name string, query url.Values, complete func(*T) cobra.Completion,
) (out []cobra.Completion, err error) {
	query.Set("limit", strconv.Itoa(taskRows))
	list, err := client.View[views.List[T]](ctx, op.client, name, query)
	if err != nil {
		return nil, err
	}
	for _, item := range list.Items {
		out = append(out, complete(&item))
	}
	slices.Sort(out)
	return out, nil
}

// taskIDs returns a completer for the IDs of active tasks and, optionally, ended ones.
func taskIDs(includeEnded bool) completer {
	return func(ctx context.Context, op *operator, typed string) ([]cobra.Completion, error) {
		query := url.Values{"prefix": {typed}, "sort": {"-phase"}, "state": {orEmpty(!includeEnded, "active")}}
		return completeList(ctx, op, "tasks", query, func(t *views.Task) cobra.Completion {
			return cobra.CompletionWithDesc(t.ID, stateWord(t.State))
		})
	}
}

func agentIDs(ctx context.Context, op *operator, typed string) ([]cobra.Completion, error) {
	query := url.Values{"prefix": {typed}, "state": {registeredStates}}
	return completeList(ctx, op, "agents", query, func(a *views.Agent) cobra.Completion {
		return cobra.CompletionWithDesc(a.ID, oneLine(a.Host)+" "+agentState(a))
	})
}

func frameworkIDs(ctx context.Context, op *operator, typed string) ([]cobra.Completion, error) {
	query := url.Values{"prefix": {typed}, "state": {liveFrameworkStates}}
	return completeList(ctx, op, "frameworks", query, func(f *views.Framework) cobra.Completion {
		return cobra.CompletionWithDesc(f.ID, oneLine(f.Name))
	})
}

func roleNames(ctx context.Context, op *operator, _ string) ([]cobra.Completion, error) {
	known, err := loadRoles(ctx, op)
	if err != nil {
		return nil, err
	}
	var out []cobra.Completion
	for _, r := range known {
		out = append(out, r.Name)
	}
	return out, nil
}
