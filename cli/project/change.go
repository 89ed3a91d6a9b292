package project

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/origin"
	"mezzo/client"
)

// changeCommand makes cmd send the commands that prepare returns, and wait for their results. prepare looks up
// all arguments first, so that a typo in the last one changes nothing.
func changeCommand(
	d cmdutil.Deps, cmd *cobra.Command, prepare func(c *resolve.Catalog, args []string) ([]services.Command, error),
) *cobra.Command {
	wait := addWaitFlags(cmd)
	origin.AddFlag(cmd.Flags())
	cmd.Long += "\n\n" + resolve.ServiceNaming
	cmd.ValidArgsFunction = cmdutil.CompleteArguments(d, math.MaxInt, resolve.ServiceNames)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		return change(ctx, d, op, o, wait, NewAnswers(cmd.Flags()), args, prepare)
	})
}

// change is the work of a changeCommand.
func change(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, wait *waitFlags, answers *Answers, args []string,
	prepare func(c *resolve.Catalog, args []string) ([]services.Command, error),
) error {
	c, err := resolve.LoadCatalog(ctx, d, op, services.Scope{})
	if err != nil {
		return err
	}
	commands, err := prepare(c, args)
	if err != nil {
		return err
	}
	if len(commands) == 1 && commands[0].DryRun {
		return preview(ctx, d, op, o, answers, commands[0])
	}
	if err := wait.check(ctx, op); err != nil {
		return err
	}
	if err := confirmCommands(ctx, d, op, answers, commands); err != nil {
		return err
	}
	defer warnOfEditedVariables(ctx, d, op, commands)
	var plans []*services.Plan // one for each run of commands on the same project
	for _, command := range commands {
		plan, err := send(ctx, d, op, command)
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
			plans[last].Risks = append(plans[last].Risks, plan.Risks...)
			plans[last].Questions = append(plans[last].Questions, plan.Questions...)
		} else {
			plans = append(plans, plan)
		}
	}
	for _, plan := range plans {
		if plan.Replaces != nil {
			op.Progress("rolling %s", rollbackText(plan))
		}
		if !o.JSON() {
			takeRisks(plan) // The user has seen them.
			printPlan(d.Stdout, plan)
		}
		err = errors.Join(err, wait.finish(ctx, d, op, plan, o.JSON()))
	}
	return err
}

// isIdle reports whether a plan changes nothing.
func isIdle(plan *services.Plan) bool {
	return !slices.ContainsFunc(plan.Changes, func(c services.Change) bool { return c.Action != services.Unchanged })
}

// rollbackText describes the rollback of a project, as a phrase that follows "roll". The target is the current release itself if
// the rollback only restores services that have left that release.
func rollbackText(plan *services.Plan) string {
	if plan.Replaces.Number == plan.Release {
		return fmt.Sprintf("all services of %s back to release %d", plan.Project, plan.Release)
	}
	return fmt.Sprintf("%s back from release %d to release %d", plan.Project, plan.Replaces.Number, plan.Release)
}

// preview prints the plan of a command that is a dry run, with its questions.
func preview(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, answers *Answers, command services.Command,
) error {
	plan, err := op.Services().Do(ctx, command)
	if err != nil {
		return explainRefusal(err)
	}
	questions := takeRisks(plan)
	answers.preview = d.Stderr
	if !o.JSON() {
		answers.preview = d.Stdout
		if plan.Replaces != nil {
			op.Progress("this would roll %s", rollbackText(plan))
		}
		printPlan(d.Stdout, plan)
		(&consent{flags: command.Data}).print(d.Stdout, plan.Questions)
	}
	if err := confirmOrigins(ctx, d, op, answers, []services.Command{command}); err != nil {
		return err
	}
	if err := answers.settle(ctx, d, questions...); err != nil || !o.JSON() {
		return err
	}
	plan.Risks = answers.open
	return op.PrintAny(plan)
}

// send performs a command. If the master refuses it for an open question, send asks the user, and tries again.
func send(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, command services.Command) (*services.Plan, error) {
	answers := consent{flags: command.Data}
	done, refusal := op.Services().Do(ctx, command)
	if refusal == nil {
		answers.print(d.Stderr, done.Questions)
	}
	if client.StatusOf(refusal) != http.StatusConflict {
		return done, refusal
	}
	for {
		command.Data, command.DryRun = answers.choice(), true
		plan, err := op.Services().Do(ctx, command)
		if len(answers.agreed) == 0 && (err != nil || !slices.ContainsFunc(plan.Questions, answers.isOpen)) {
			return nil, refusal
		} else if err != nil {
			return nil, err
		}
		answers.print(d.Stderr, plan.Questions)
		answered, err := answers.ask(ctx, d, plan.Questions)
		if err != nil {
			return nil, err
		} else if !answered {
			command.DryRun, command.IfRevision = false, &plan.Revision
			return op.Services().Do(ctx, command)
		}
	}
}

// forEach returns a prepare function of changeCommand that applies the verb to each named project or service.
func forEach(verb services.Verb) func(*resolve.Catalog, []string) ([]services.Command, error) {
	return func(c *resolve.Catalog, args []string) (commands []services.Command, err error) {
		if len(args) == 0 {
			args = []string{""} // the project in the current directory
		}
		for _, ref := range args {
			s, err := c.FindWhole(ref)
			if err != nil {
				return nil, err
			}
			commands = append(commands, services.Command{Scope: s.Scope(), Verb: verb})
		}
		return commands, nil
	}
}

// ScaleCommand returns `mezzo scale`.
func ScaleCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "scale SERVICE=REPLICAS...",
		Short: "Set the number of replicas of a service",
		Long:  "Set the number of replicas of a service, and wait until they are healthy. The next `mezzo up`\nsets the file's number again.",
		Example: `  mezzo scale web=5
  mezzo scale shop/web=2 shop/worker=0`,
		Args: cmdutil.ArgCount("SERVICE=REPLICAS: `mezzo services` lists the services", 1, math.MaxInt),
	}
	addYesFlag(cmd.Flags())
	var data services.DataChoice
	AddDataFlags(cmd.Flags(), &data)
	return changeCommand(d, cmd, func(c *resolve.Catalog, args []string) (commands []services.Command, err error) {
		if len(args) == 2 && !strings.Contains(args[0]+args[1], "=") {
			args = []string{args[0] + "=" + args[1]} // mezzo scale web 5
		}
		for _, arg := range args {
			ref, number, _ := strings.Cut(arg, "=")
			n, err := strconv.Atoi(number)
			if err != nil || n < 0 || ref == "" {
				return nil, failure.Invalid.Errorf("%q: want SERVICE=REPLICAS, such as web=3", arg)
			}
			s, err := c.FindService(ref)
			if err != nil {
				return nil, err
			}
			commands = append(commands, services.Command{Scope: s.Scope(), Verb: services.Scale, Replicas: &n, Data: data})
		}
		return commands, nil
	})
}

// RestartCommand returns `mezzo restart`.
func RestartCommand(d cmdutil.Deps) *cobra.Command {
	cmd := changeCommand(d, &cobra.Command{
		Use:   "restart [SERVICE|PROJECT]...",
		Short: "Replace the tasks of a service, in turns",
		Long: "Replace the tasks of a service in turns, as an update does. The new tasks get the current\nvalues of stored secrets. " +
			"They run the same image, unless the file has `pull_policy: always`.\n\n" +
			"A restart applies no edit of a file, and no change of `mezzo variables`. Use `mezzo up` for that.",
		Example: `  mezzo restart web
  mezzo restart shop             # all services of the project
  mezzo restart                  # all those of the Compose file in this directory`,
	}, forEach(services.Restart))
	addYesFlag(cmd.Flags())
	return cmd
}

func retryCommand(d cmdutil.Deps) *cobra.Command {
	return changeCommand(d, &cobra.Command{
		Use:     "retry [SERVICE|PROJECT]...",
		Short:   "Start failed replicas now, despite their back-off",
		Long:    "Start failed replicas now, despite their back-off. Healthy replicas keep running.",
		Example: "  mezzo services retry web",
	}, forEach(services.Retry))
}

func rebalanceCommand(d cmdutil.Deps) *cobra.Command {
	return changeCommand(d, &cobra.Command{
		Use:   "rebalance [SERVICE|PROJECT]...",
		Short: "Spread replicas evenly again, such as onto a new agent",
		Long: "Move replicas until they are spread evenly over the agents that may run them, and wait until\nthey have moved. " +
			"Replicas with data that share a machine move with their volumes, one at a time.\n" +
			"So do services with data that drains have brought together.",
		Example: "  mezzo services rebalance web",
	}, forEach(services.Rebalance))
}
