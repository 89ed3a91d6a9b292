package role

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

// WeightsCommand returns `mezzo roles weights`, whose subcommands list and set the fair-share weights of
// roles.
func WeightsCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use:     "weights",
		Short:   "Show and change the weights of roles",
		Long:    weightsLong,
		Example: weightsExample + "\n  mezzo roles weights ls",
	}, weightsListCommand(d), weightsSetCommand(d))
}

const weightsLong = `A role with weight 2 gets twice the share of a role with weight 1 and the same parent.
Roles have weight 1 unless you set another. Weights start at 0.001 and have up to three
decimals. A change applies to new offers; running tasks and outstanding offers are not affected.`

const weightsExample = `  mezzo roles weights set eng=2.5 ops=0.5`

func weightsSetCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "set ROLE=WEIGHT...",
		Short:   "Set the weights of roles",
		Long:    "Set the weights of roles.\n\n" + weightsLong,
		Example: weightsExample,
		Args:    cmdutil.ArgCount(cmdutil.MissingWeight, 1, math.MaxInt),
	}
	force := cmd.Flags().Bool("force", false, "set it even for a role that is no team, and that nothing uses yet")
	// Complete role names as "ROLE=", without a trailing space, and skip roles that are already
	// given.
	complete := cmdutil.CompleteArguments(d, math.MaxInt, resolve.RoleNames)
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		roles := make([]string, len(args))
		for i, a := range args {
			roles[i], _, _ = strings.Cut(a, "=")
		}
		found, directive := complete(cmd, roles, typed)
		for i := range found {
			found[i] += "="
		}
		return found, directive | cobra.ShellCompDirectiveNoSpace
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		call := &master.Call_UpdateWeights{}
		var roles []string
		for _, a := range args {
			equals := strings.LastIndexByte(a, '=') // a role name may itself contain '='
			name := a[:max(equals, 0)]
			v, err := strconv.ParseFloat(a[equals+1:], 64)
			if equals < 0 || err != nil {
				return failure.Invalid.Errorf("set weight: %q: want ROLE=WEIGHT, as in eng=2.5", a)
			}
			call.WeightInfos = append(call.WeightInfos, &v1.WeightInfo{Role: &name, Weight: &v})
			roles = append(roles, name)
		}
		var err error
		if !*force {
			err = checkWeightNames(ctx, op, roles)
		}
		if err == nil {
			_, err = op.Call(ctx, &master.Call{Type: master.Call_UPDATE_WEIGHTS.Enum(), UpdateWeights: call})
		}
		if err != nil {
			return fmt.Errorf("set weight of %s: %w", strings.Join(roles, ", "), err)
		}
		return printWeights(ctx, d, op, o, roles)
	})
}

func weightsListCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use:   "ls",
		Short: "List the weights that are not 1",
		Args:  cmdutil.NoArgs,
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		return printWeights(ctx, d, op, o, nil)
	})
}

// printWeights prints the weights that are not 1, and those of the given roles.
func printWeights(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, roles []string) error {
	resp, err := op.Get(ctx, master.Call_GET_WEIGHTS)
	if err != nil {
		return err
	}
	if o.JSON() {
		return op.Print(resp.GetGetWeights())
	}
	weights := map[string]float64{}
	for _, name := range roles {
		weights[name] = 1 // the default, which the master does not list
	}
	for _, info := range resp.GetGetWeights().GetWeightInfos() {
		weights[info.GetRole()] = info.GetWeight()
	}
	w := output.NewTable(d.Stdout, "ROLE", "WEIGHT")
	for _, name := range slices.Sorted(maps.Keys(weights)) {
		w.Row(name, weightText(weights[name]))
	}
	return w.Flush()
}
