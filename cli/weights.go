package cli

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// weightsCommand returns `mezzo weights`, whose subcommands list and set the fair-share weights of
// roles.
func weightsCommand(d Deps) *cobra.Command {
	return commandGroup(&cobra.Command{
		Use:     "weights",
		Short:   "Show and change the weights of roles",
		Long:    weightsLong,
		Example: weightsExample + "\n  mezzo weights ls",
	}, weightsListCommand(d), weightsSetCommand(d))
}

const weightsLong = `A role with weight 2 gets twice the share of a role with weight 1 and the same parent.
Roles have weight 1 unless you set another. Weights start at 0.001 and have up to three
decimals. A change applies to new offers; running tasks and outstanding offers stay.`

const weightsExample = `  mezzo weights set eng=2.5 ops=0.5`

func weightsSetCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "set ROLE=WEIGHT...",
		Short:   "Set the weights of roles",
		Long:    "Set the weights of roles.\n\n" + weightsLong,
		Example: weightsExample,
		Args:    argCount(missingWeight, 1, math.MaxInt),
	}
	// Complete role names as "ROLE=", without a trailing space, and skip roles that are already
	// given.
	complete := completeArguments(d, math.MaxInt, roleNames)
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
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		call := &master.Call_UpdateWeights{}
		var roles []string
		for _, a := range args {
			equals := strings.LastIndexByte(a, '=') // a role name may itself contain '='
			name := a[:max(equals, 0)]
			v, err := strconv.ParseFloat(a[equals+1:], 64)
			if equals < 0 || err != nil {
				return fmt.Errorf("set weight: %q: want ROLE=WEIGHT, as in eng=2.5", a)
			}
			call.WeightInfos = append(call.WeightInfos, &v1.WeightInfo{Role: &name, Weight: &v})
			roles = append(roles, name)
		}
		_, err := op.call(ctx, &master.Call{Type: master.Call_UPDATE_WEIGHTS.Enum(), UpdateWeights: call})
		if err != nil {
			return fmt.Errorf("set weight of %s: %w", strings.Join(roles, ", "), err)
		}
		return printWeights(ctx, d, op, o, roles)
	})
}

func weightsListCommand(d Deps) *cobra.Command {
	return operatorCommand(d, &cobra.Command{
		Use:   "ls",
		Short: "List the weights that are not 1",
		Args:  noArgs,
	}, func(ctx context.Context, op *operator, o *options, _ []string) error {
		return printWeights(ctx, d, op, o, nil)
	})
}

// printWeights prints the weights that are not 1, and those of the given roles.
func printWeights(ctx context.Context, d Deps, op *operator, o *options, roles []string) error {
	resp, err := op.get(ctx, master.Call_GET_WEIGHTS)
	if err != nil {
		return err
	}
	if o.json() {
		return op.print(resp.GetGetWeights())
	}
	weights := map[string]float64{}
	for _, name := range roles {
		weights[name] = 1 // the default, which the master does not list
	}
	for _, info := range resp.GetGetWeights().GetWeightInfos() {
		weights[info.GetRole()] = info.GetWeight()
	}
	w := newTable(d.Stdout, "ROLE", "WEIGHT")
	for _, name := range slices.Sorted(maps.Keys(weights)) {
		w.row(name, weightText(weights[name]))
	}
	return w.flush()
}
