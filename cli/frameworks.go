package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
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
  mezzo frameworks teardown spark`,
		Args: noArgs,
	}
	cmd.AddCommand(teardownCommand(d))
	cmd.Flags().BoolVarP(&all, "all", "a", false, "include frameworks that have ended")
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		resp, err := op.get(ctx, master.Call_GET_FRAMEWORKS)
		if err != nil {
			return err
		}
		if o.json() {
			return op.print(resp.GetGetFrameworks())
		}
		w := newTable(d.Stdout, "NAME", "STATE", "ROLES", "CPUS", "MEM", "OFFERS", "OFFERED", "OLDEST", "AGE", "FRAMEWORK")
		addRows := func(fs []*master.Response_GetFrameworks_Framework, ended bool) {
			slices.SortFunc(fs, func(a, b *master.Response_GetFrameworks_Framework) int {
				return cmp.Compare(a.GetFrameworkInfo().GetId().GetValue(), b.GetFrameworkInfo().GetId().GetValue())
			})
			for _, f := range fs {
				w.row(f.GetFrameworkInfo().GetName(), frameworkState(f, ended), frameworkRoles(f),
					cpus(sumScalar(f.GetAllocatedResources(), "cpus")), mib(sumScalar(f.GetAllocatedResources(), "mem")),
					strconv.Itoa(len(f.GetOffers())), amountsText(sumScalars(f.GetOfferedResources())),
					age(d.Now(), timeFromInfo(f.GetOldestOfferTime())), age(d.Now(), timeFromInfo(f.GetRegisteredTime())),
					f.GetFrameworkInfo().GetId().GetValue())
			}
		}
		addRows(resp.GetGetFrameworks().GetFrameworks(), false)
		if all {
			addRows(resp.GetGetFrameworks().GetCompletedFrameworks(), true)
		}
		return w.flush()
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
			targets = append(targets, f.GetFrameworkInfo().GetId())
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

// frameworkNames returns the ID and the name by which users can refer to a framework (see matchRef).
func frameworkNames(f *master.Response_GetFrameworks_Framework) (id, name string) {
	return f.GetFrameworkInfo().GetId().GetValue(), f.GetFrameworkInfo().GetName()
}

// findFramework returns the framework that ref identifies by ID, ID prefix or name. It fails if that
// framework has ended.
func findFramework(ctx context.Context, op *operator, ref string) (*master.Response_GetFrameworks_Framework, error) {
	resp, err := op.get(ctx, master.Call_GET_FRAMEWORKS)
	if err != nil {
		return nil, err
	}
	live := resp.GetGetFrameworks().GetFrameworks()
	ended := resp.GetGetFrameworks().GetCompletedFrameworks()
	// Search both lists together, so that an exact match of an ended framework beats a prefix match of a live one.
	found := matchPools(ref, frameworkNames, live, ended)
	if liveMatches, endedMatches := found[0], found[1]; len(liveMatches) == 0 && len(endedMatches) > 0 {
		return nil, fmt.Errorf("framework %q: has ended", ref)
	}
	return resolveRef("framework", ref, "`mezzo frameworks`", live, frameworkNames)
}

// isDetached reports whether f launched its tasks and then disconnected on purpose, as `mezzo run
// --detach` does.
func isDetached(f *master.Response_GetFrameworks_Framework) bool {
	return f != nil && !f.GetConnected() && labels.IsDetached(f.GetFrameworkInfo().GetLabels())
}

func frameworkState(f *master.Response_GetFrameworks_Framework, ended bool) string {
	switch {
	case ended:
		return "ENDED"
	case isDetached(f):
		return "DETACHED"
	case !f.GetConnected():
		return "DISCONNECTED"
	case !f.GetActive():
		return "INACTIVE"
	}
	return "ACTIVE"
}

// frameworkRoles returns f's roles separated by commas, falling back to the legacy single role.
func frameworkRoles(f *master.Response_GetFrameworks_Framework) string {
	info := f.GetFrameworkInfo()
	if len(info.GetRoles()) > 0 {
		return strings.Join(info.GetRoles(), ",")
	}
	return info.GetRole()
}
