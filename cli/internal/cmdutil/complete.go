package cmdutil

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// Completer asks the master for the possible values of an argument or flag, for shell completion. typed is the beginning
// of the value. The shell drops the values that begin differently, so it is only needed to narrow a long list.
type Completer func(ctx context.Context, op *Operator, typed string) ([]cobra.Completion, error)

// CompleteArguments returns a completion function for a command with up to maxArgs arguments. It
// omits values that are already on the command line.
func CompleteArguments(d Deps, maxArgs int, list Completer) cobra.CompletionFunc {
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

// CompleteFlag completes the values of a flag.
func CompleteFlag(cmd *cobra.Command, d Deps, flag string, list Completer) {
	_ = cmd.RegisterFlagCompletionFunc(flag, func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return fetchCompletions(c, d, list, typed), cobra.ShellCompDirectiveNoFileComp
	})
}

// fetchCompletions runs list against the cluster that the flags name. It ignores errors and gives up after
// one second, so that the user's shell does not hang.
func fetchCompletions(cmd *cobra.Command, d Deps, list Completer, typed string) []cobra.Completion {
	ctx, cancel := context.WithTimeout(cmd.Context(), time.Second)
	defer cancel()
	op, err := NewOperator(ClusterFlagsOf(cmd), d)
	if err != nil {
		return nil
	}
	found, _ := list(ctx, op, typed)
	return found
}
