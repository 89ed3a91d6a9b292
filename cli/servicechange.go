package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/services"
)

// changeCommand makes cmd send the commands that prepare returns, and wait for their results. prepare looks up
// all arguments first, so that a typo in the last one changes nothing.
func changeCommand(d Deps, cmd *cobra.Command, prepare func(c *catalog, args []string) ([]services.Command, error)) *cobra.Command {
	wait := addWaitFlags(cmd)
	cmd.Long += "\n\n" + serviceNaming
	cmd.ValidArgsFunction = completeArguments(d, math.MaxInt, serviceNames)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		return change(ctx, d, op, o, wait, args, prepare)
	})
}

// change is the work of a changeCommand.
func change(
	ctx context.Context, d Deps, op *operator, o *options, wait *waitFlags, args []string,
	prepare func(c *catalog, args []string) ([]services.Command, error),
) error {
	c, err := loadCatalog(ctx, d, op, services.Scope{})
	if err != nil {
		return err
	}
	commands, err := prepare(c, args)
	if err != nil {
		return err
	}
	if err := checkOriginOf(ctx, d, op, args, commands); err != nil {
		return err
	}
	var plans []*services.Plan // one for each run of commands on the same project
	for _, command := range commands {
		plan, err := op.services().Do(ctx, command)
		if err != nil {
			return explainRefusal(err)
		}
		if last := len(plans) - 1; last >= 0 && plans[last].Project == plan.Project && plans[last].Team == plan.Team {
			isRepeated := func(c services.Change) bool { // a start includes the dependencies
				return c.Action == services.Unchanged &&
					slices.ContainsFunc(plans[last].Changes, func(earlier services.Change) bool { return earlier.Service == c.Service })
			}
			plans[last].Changes = append(plans[last].Changes, slices.DeleteFunc(plan.Changes, isRepeated)...)
			plans[last].Warnings = append(plans[last].Warnings, plan.Warnings...)
		} else {
			plans = append(plans, plan)
		}
	}
	for _, plan := range plans {
		if !o.json() {
			printPlan(d.Stdout, plan)
		}
		err = errors.Join(err, wait.finish(ctx, d, op, plan, o.json()))
	}
	return err
}

// forEach returns a prepare function of changeCommand that applies the verb to each named project or service.
func forEach(verb services.Verb) func(*catalog, []string) ([]services.Command, error) {
	return func(c *catalog, args []string) (commands []services.Command, err error) {
		if len(args) == 0 {
			args = []string{""} // the project in the current directory
		}
		for _, ref := range args {
			s, err := c.findWhole(ref)
			if err != nil {
				return nil, err
			}
			commands = append(commands, services.Command{Scope: s.scope(), Verb: verb})
		}
		return commands, nil
	}
}

func scaleCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "scale SERVICE=REPLICAS...",
		Short: "Set the number of replicas of a service",
		Long:  "Set the number of replicas of a service, and wait until they are healthy. The next `mezzo up`\nsets the file's number again.",
		Example: `  mezzo scale web=5
  mezzo scale shop/web=2 shop/worker=0`,
		Args: argCount("SERVICE=REPLICAS: `mezzo services` lists the services", 1, math.MaxInt),
	}
	return changeCommand(d, cmd, func(c *catalog, args []string) (commands []services.Command, err error) {
		if len(args) == 2 && !strings.Contains(args[0]+args[1], "=") {
			args = []string{args[0] + "=" + args[1]} // mezzo scale web 5
		}
		for _, arg := range args {
			ref, number, _ := strings.Cut(arg, "=")
			n, err := strconv.Atoi(number)
			if err != nil || n < 0 || ref == "" {
				return nil, fmt.Errorf("%q: want SERVICE=REPLICAS, such as web=3", arg)
			}
			s, err := c.findService(ref)
			if err != nil {
				return nil, err
			}
			commands = append(commands, services.Command{Scope: s.scope(), Verb: services.Scale, Replicas: &n})
		}
		return commands, nil
	})
}

func restartCommand(d Deps) *cobra.Command {
	return changeCommand(d, &cobra.Command{
		Use:   "restart [SERVICE|PROJECT]...",
		Short: "Replace the tasks of a service, in turns",
		Long: "Replace the tasks of a service in turns, as an update does. The new tasks get the current\nvalues of stored secrets. " +
			"They run the same image, unless the file has `pull_policy: always`.",
		Example: `  mezzo restart web
  mezzo restart shop             # all services of the project
  mezzo restart                  # all those of the Compose file in this directory`,
	}, forEach(services.Restart))
}

func retryCommand(d Deps) *cobra.Command {
	return changeCommand(d, &cobra.Command{
		Use:     "retry [SERVICE|PROJECT]...",
		Short:   "Start failed replicas now, despite their back-off",
		Long:    "Start failed replicas now, despite their back-off. Healthy replicas keep running.",
		Example: "  mezzo services retry web",
	}, forEach(services.Retry))
}

func rebalanceCommand(d Deps) *cobra.Command {
	return changeCommand(d, &cobra.Command{
		Use:     "rebalance [SERVICE|PROJECT]...",
		Short:   "Spread replicas evenly again, such as onto a new agent",
		Long:    "Move replicas until they are spread evenly over the agents that may run them, and wait until\nthey have moved.",
		Example: "  mezzo services rebalance web",
	}, forEach(services.Rebalance))
}

func rollbackCommand(d Deps) *cobra.Command {
	var version uint64
	cmd := &cobra.Command{
		Use:   "rollback SERVICE",
		Short: "Return a service to an earlier version",
		Long: `Return a service to an earlier version, with its image, variables and uploaded files. Data in
volumes stays as it is. Ten versions are kept; ` + "`mezzo describe SERVICE` lists them.",
		Example: `  mezzo rollback web
  mezzo rollback web --to 3`,
		Args: argCount(missingService, 1, 1),
	}
	cmd.Flags().Uint64Var(&version, "to", 0, "the `version` to return to (default: the one before the current one)")
	return changeCommand(d, cmd, func(c *catalog, args []string) ([]services.Command, error) {
		s, err := c.findService(args[0])
		if err != nil {
			return nil, err
		}
		return []services.Command{{Scope: s.scope(), Verb: services.Rollback, Version: version}}, nil
	})
}
