package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1/master"
)

// completer asks the master for the possible values of an argument or flag, for shell completion.
type completer func(ctx context.Context, op *operator) ([]cobra.Completion, error)

// completeArguments returns a completion function for a command with up to maxArgs arguments. It
// omits values that are already on the command line.
func completeArguments(d Deps, maxArgs int, list completer) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) >= maxArgs {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		found := slices.DeleteFunc(fetchCompletions(cmd, d, list), func(c cobra.Completion) bool {
			word, _, _ := strings.Cut(c, "\t") // a completion is "value\tdescription"
			return slices.Contains(args, word)
		})
		return found, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeFlag completes the values of a flag.
func completeFlag(cmd *cobra.Command, d Deps, flag string, list completer) {
	_ = cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return fetchCompletions(cmd, d, list), cobra.ShellCompDirectiveNoFileComp
	})
}

// fetchCompletions runs list against the cluster that the flags name. It ignores errors and gives up after
// one second, so that the user's shell does not hang.
func fetchCompletions(cmd *cobra.Command, d Deps, list completer) []cobra.Completion {
	ctx, cancel := context.WithTimeout(cmd.Context(), time.Second)
	defer cancel()
	var flags clusterFlags
	flags.master, _ = cmd.Flags().GetString("master")
	flags.context, _ = cmd.Flags().GetString("context")
	op, err := newOperator(flags, d)
	if err != nil {
		return nil
	}
	found, _ := list(ctx, op)
	return found
}

// taskIDs returns a completer for the IDs of active tasks and, optionally, ended ones.
func taskIDs(includeEnded bool) completer {
	return func(ctx context.Context, op *operator) ([]cobra.Completion, error) {
		t, _, err := loadTasks(ctx, op)
		if err != nil {
			return nil, err
		}
		shown := t.active
		if includeEnded {
			shown = t.all()
		}
		var out []cobra.Completion
		for _, x := range shown {
			out = append(out, cobra.CompletionWithDesc(x.GetTaskId().GetValue(), stateName(x.GetState())))
		}
		return out, nil
	}
}

func agentIDs(ctx context.Context, op *operator) ([]cobra.Completion, error) {
	agents, err := loadAgents(ctx, op)
	if err != nil {
		return nil, err
	}
	var out []cobra.Completion
	for _, a := range agents {
		out = append(out, cobra.CompletionWithDesc(agentID(a), a.GetAgentInfo().GetHostname()+" "+agentState(a)))
	}
	return out, nil
}

func frameworkIDs(ctx context.Context, op *operator) ([]cobra.Completion, error) {
	resp, err := op.get(ctx, master.Call_GET_FRAMEWORKS)
	if err != nil {
		return nil, err
	}
	var out []cobra.Completion
	for _, f := range resp.GetGetFrameworks().GetFrameworks() {
		id, name := frameworkNames(f)
		out = append(out, cobra.CompletionWithDesc(id, oneLine(name)))
	}
	return out, nil
}

func roleNames(ctx context.Context, op *operator) ([]cobra.Completion, error) {
	known, _, err := loadRoles(ctx, op)
	if err != nil {
		return nil, err
	}
	var out []cobra.Completion
	for _, r := range known {
		out = append(out, r.Name)
	}
	return out, nil
}
