package framework

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

// Command returns `mezzo frameworks`, which lists the frameworks, and its subcommand
// teardown.
func Command(d cmdutil.Deps) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "frameworks",
		Short: "List frameworks with the resources that they use and are offered",
		Long: `List frameworks with the resources that they use and are offered.

CPUS and MEM are allocated to the framework's tasks. OFFERS is the number of offers that
the framework has neither accepted nor declined, and OFFERED their resources: no other
framework can use them meanwhile. OLDEST is the age of the oldest such offer.

If a framework gets no offers, mezzo frameworks explain shows why.`,
		Example: `  mezzo frameworks --all
  mezzo describe framework spark
  mezzo frameworks teardown spark`,
		Args: cmdutil.NoArgs,
	}
	cmd.AddCommand(teardownCommand(d))
	cmd.Flags().BoolVarP(&all, "all", "a", false, "include frameworks that have ended, and the built-in scheduler of services")
	var rows cmdutil.ListFlags
	rows.Add(cmd, views.MaxLimit)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		query := url.Values{"state": {resolve.LiveFrameworkStates}, "external": {"true"}}
		if all {
			query = nil
		}
		list, err := cmdutil.ReadRows[views.Framework](ctx, op, rows, "frameworks", query)
		if err != nil {
			return err
		}
		// The IDs are in the order of registration. Those that have ended come last.
		slices.SortStableFunc(list.Items, func(a, b views.Framework) int {
			ended := func(f views.Framework) string { return output.OrEmpty(f.State == views.FrameworkCompleted, "ended") }
			return cmp.Or(cmp.Compare(ended(a), ended(b)), cmp.Compare(a.ID, b.ID))
		})
		return cmdutil.PrintList(op, o, "frameworks", list, func(frameworks []views.Framework) error {
			w := output.NewTable(d.Stdout, "NAME", "STATE", "ROLES", "CPUS", "MEM", "BORROWED", "OFFERS", "OFFERED", "OLDEST", "AGE", "FRAMEWORK")
			for _, f := range frameworks {
				w.Row(f.Name, output.FrameworkState(&f), strings.Join(f.Roles, ","), readable.CPUs(f.Allocated.CPUs),
					readable.Bytes(f.Allocated.MemBytes), output.CPUsAndMem(f.Borrowed.CPUs, f.Borrowed.MemBytes),
					strconv.Itoa(f.Offers), output.AmountsText(output.AmountsByName(f.Offered)), readable.Age(d.Now(), f.OldestOffer),
					readable.Age(d.Now(), f.Started), f.ID)
			}
			return w.Flush()
		})
	})
}

func teardownCommand(d cmdutil.Deps) *cobra.Command {
	const short = "End frameworks and kill all their tasks"
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use:   "teardown FRAMEWORK...",
		Short: short,
		Long: short + `. The framework can't subscribe
again with the same ID.

FRAMEWORK is an ID, the beginning of an ID, or a name.`,
		Example:           "  mezzo frameworks teardown spark",
		Args:              cmdutil.ArgCount(cmdutil.MissingFramework, 1, math.MaxInt),
		ValidArgsFunction: cmdutil.CompleteArguments(d, math.MaxInt, resolve.FrameworkIDs),
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		var targets []*v1.FrameworkID
		for _, ref := range args {
			f, err := resolve.FindFramework(ctx, op, ref)
			if err != nil {
				return err
			}
			targets = append(targets, &v1.FrameworkID{Value: &f.ID})
		}
		for _, id := range targets {
			_, err := op.Call(ctx, &master.Call{Type: master.Call_TEARDOWN.Enum(), Teardown: &master.Call_Teardown{FrameworkId: id}})
			switch {
			case err != nil:
				return fmt.Errorf("end framework %s: %w", id.GetValue(), err)
			case o.JSON():
				err = op.Print(id)
			default:
				_, err = fmt.Fprintf(d.Stdout, "%s\tENDED\n", id.GetValue())
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
