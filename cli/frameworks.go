package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/views"
)

// frameworksCommand returns `mezzo frameworks`, which lists the frameworks, and its subcommand
// teardown.
func frameworksCommand(d Deps) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "frameworks",
		Short: "List frameworks with the resources that they use and are offered",
		Long: `List frameworks with the resources that they use and are offered.

CPUS and MEM are allocated to the framework's tasks. OFFERS is the number of offers that
the framework has neither accepted nor declined, and OFFERED their resources: no other
framework can use them meanwhile. OLDEST is the age of the oldest such offer.

If a framework gets no offers, mezzo explain shows why.`,
		Example: `  mezzo frameworks --all
  mezzo describe framework spark
  mezzo frameworks teardown spark`,
		Args: noArgs,
	}
	cmd.AddCommand(teardownCommand(d))
	cmd.Flags().BoolVarP(&all, "all", "a", false, "include frameworks that have ended, and the built-in scheduler of services")
	var rows listFlags
	rows.add(cmd, views.MaxLimit)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		query := url.Values{"state": {liveFrameworkStates}, "external": {"true"}}
		if all {
			query = nil
		}
		list, err := readRows[views.Framework](ctx, op, rows, "frameworks", query)
		if err != nil {
			return err
		}
		// The IDs are in the order of registration. Those that have ended come last.
		slices.SortStableFunc(list.Items, func(a, b views.Framework) int {
			ended := func(f views.Framework) string { return orEmpty(f.State == views.FrameworkCompleted, "ended") }
			return cmp.Or(cmp.Compare(ended(a), ended(b)), cmp.Compare(a.ID, b.ID))
		})
		return printList(op, o, "frameworks", list, func(frameworks []views.Framework) error {
			w := newTable(d.Stdout, "NAME", "STATE", "ROLES", "CPUS", "MEM", "OFFERS", "OFFERED", "OLDEST", "AGE", "FRAMEWORK")
			for _, f := range frameworks {
				w.row(f.Name, frameworkState(&f), strings.Join(f.Roles, ","), cpus(f.Allocated.CPUs), size(f.Allocated.MemBytes),
					strconv.Itoa(f.Offers), amountsText(amountsByName(f.Offered)), age(d.Now(), f.OldestOffer), age(d.Now(), f.Started), f.ID)
			}
			return w.flush()
		})
	})
}

func teardownCommand(d Deps) *cobra.Command {
	const short = "End frameworks and kill all their tasks"
	return operatorCommand(d, &cobra.Command{
		Use:   "teardown FRAMEWORK...",
		Short: short,
		Long: short + `. The framework can't subscribe
again with the same ID.

FRAMEWORK is an ID, the beginning of an ID, or a name.`,
		Example:           "  mezzo frameworks teardown spark",
		Args:              argCount(missingFramework, 1, math.MaxInt),
		ValidArgsFunction: completeArguments(d, math.MaxInt, frameworkIDs),
	}, func(ctx context.Context, op *operator, o *options, args []string) error {
		var targets []*v1.FrameworkID
		for _, ref := range args {
			f, err := findFramework(ctx, op, ref)
			if err != nil {
				return err
			}
			targets = append(targets, &v1.FrameworkID{Value: &f.ID})
		}
		for _, id := range targets {
			_, err := op.call(ctx, &master.Call{Type: master.Call_TEARDOWN.Enum(), Teardown: &master.Call_Teardown{FrameworkId: id}})
			switch {
			case err != nil:
				return fmt.Errorf("end framework %s: %w", id.GetValue(), err)
			case o.json():
				err = op.print(id)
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

// liveFrameworkStates selects the frameworks that have not ended.
const liveFrameworkStates = "connected,disconnected,reconnecting"

// errFrameworkEnded is the error for a ref that matches only frameworks that have ended.
var errFrameworkEnded = errors.New("has ended")

// findFramework returns the framework that ref identifies by ID, name or ID prefix. An exact match of a framework that has
// ended hides a live one whose ID merely begins with ref.
//
// Errors: errUnknown and errFrameworkEnded, among others.
func findFramework(ctx context.Context, op *operator, ref string) (*views.Framework, error) {
	found, err := matchRef[views.Framework](ctx, op, "frameworks", ref, liveFrameworkStates)
	if err != nil {
		return nil, err
	}
	if found.Total == 0 && len(found.States) > 0 {
		return nil, fmt.Errorf("framework %q: %w", ref, errFrameworkEnded)
	}
	return onlyFramework(ref, found)
}

func onlyFramework(ref string, found *views.List[views.Framework]) (*views.Framework, error) {
	return onlyMatch("framework", ref, "`mezzo frameworks`", found, func(f views.Framework) string { return f.ID })
}

func frameworkState(f *views.Framework) string {
	words := map[views.FrameworkState]string{
		views.FrameworkConnected: "ACTIVE", views.FrameworkReconnecting: "DISCONNECTED", views.FrameworkCompleted: "ENDED",
	}
	return cmp.Or(words[f.State], stateWord(f.State))
}
