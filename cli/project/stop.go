package project

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/origin"
	"mezzo/cli/task"
)

// StopCommand returns `mezzo stop`.
func StopCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stop [SERVICE|PROJECT]...",
		Short: "Stop services, and keep them for mezzo start",
		Long: `Stop the tasks of services, and wait until they have ended. The services keep their volumes,
releases, ports and replicas, and jobs skip their schedules. A service stops after those
that depend on it. Files outside of volumes are lost.

mezzo start starts them again, and so do up, restart, scale and rollback.
For tasks that belong to no service, this command does what mezzo kill does.

` + resolve.ServiceNaming,
		Example: `  mezzo stop                     # all services of the Compose file in this directory
  mezzo stop web worker`,
		ValidArgsFunction: cmdutil.CompleteArguments(d, math.MaxInt, resolve.ServiceNames),
	}
	wait := addWaitFlags(cmd)
	addYesFlag(cmd.Flags())
	origin.AddFlag(cmd.Flags())
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		onlyTasks := len(args) > 0
		for i := 0; onlyTasks && i < len(args); i++ {
			found, service, err := resolve.LookUpTaskOrService(ctx, d, op, args[i], false /* includeEnded */)
			if array, isArray := errors.AsType[*resolve.ArrayError](err); isArray && array.Job.ID == args[i] {
				continue // `mezzo ps` shows this ID while elements wait.
			}
			if err != nil {
				return err
			}
			onlyTasks = service == nil && found.Task != nil
		}
		if onlyTasks {
			return task.Kill(ctx, d, op, o, args, nil /* policy */, wait.detach)
		}
		return change(ctx, d, op, o, wait, NewAnswers(cmd.Flags()), args, func(c *resolve.Catalog, args []string) ([]services.Command, error) {
			commands, err := forEach(services.Stop)(c, args)
			if err != nil {
				return nil, err
			}
			return dependentsFirst(ctx, op, commands)
		})
	})
}

// dependentsFirst orders commands so that a service comes before those that it depends on. The cluster lets a stopped
// service wait only for the dependents that are stopped already.
func dependentsFirst(ctx context.Context, op *cmdutil.Operator, commands []services.Command) (ordered []services.Command, err error) {
	needs := map[services.Scope][]services.Scope{}
	for _, c := range commands {
		if c.Service == "" || len(commands) == 1 {
			continue
		}
		s, err := resolve.CurrentSpec(ctx, op, c.Scope)
		if err != nil {
			return nil, err
		}
		for _, dependency := range s.DependsOn {
			needs[c.Scope] = append(needs[c.Scope], services.Scope{Team: c.Team, Project: c.Project, Service: dependency.Service})
		}
	}
	for len(commands) > 0 {
		isFree := func(c services.Command) bool {
			return !slices.ContainsFunc(commands, func(other services.Command) bool { return slices.Contains(needs[other.Scope], c.Scope) })
		}
		next := max(slices.IndexFunc(commands, isFree), 0) // versions may form a cycle
		ordered = append(ordered, commands[next])
		commands = slices.Delete(commands, next, next+1)
	}
	return ordered, nil
}

// StartCommand returns `mezzo start`.
func StartCommand(d cmdutil.Deps) *cobra.Command {
	return changeCommand(d, &cobra.Command{
		Use:   "start [SERVICE|PROJECT]...",
		Short: "Start stopped services again",
		Long: `Start stopped services and those that they depend on, and wait until they are healthy. Each
gets the release and the replicas that it had. A job that has succeeded does not run again.`,
		Example: `  mezzo start                    # all services of the Compose file in this directory
  mezzo start web`,
	}, forEach(services.Start))
}
