package project

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

// ServicesCommand returns `mezzo services`.
func ServicesCommand(d cmdutil.Deps) *cobra.Command {
	var everyone bool
	cmd := &cobra.Command{
		Use:   "services [PROJECT]",
		Short: "List your services, with their health and addresses",
		Long: `List your team's services and jobs, with their health and the addresses of their published ports.
` + "`mezzo describe SERVICE` shows the replicas and versions of one.",
		Example: `  mezzo services
  mezzo services shop -o json
  mezzo services --all           # those of all teams that you may see`,
		Args: cmdutil.ArgCount("", 0, 1),
	}
	cmd.Flags().BoolVarP(&everyone, "all", "a", false, "list the services of all teams that you may see")
	scope := &services.Scope{}
	cmd.AddCommand(retryCommand(d), rebalanceCommand(d), eventsCommand(d))
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if o.ListsAllTeams(everyone) {
			scope.Team = services.AllTeams
		}
		scope.Project = strings.TrimSuffix(strings.Join(args, ""), "/")
		status, err := op.Services().Status(ctx, *scope)
		switch {
		case cmdutil.WarnIfIncomplete(op, err) != nil || err != nil && len(status.Projects) == 0 && !o.JSON():
			return err
		case err == nil && len(status.Projects) == 0 && scope.Project != "":
			return fmt.Errorf("project %s is not up; `mezzo services` lists those that are%s", scope.Project, otherTeamsHint(ctx, op, scope.Project))
		case o.JSON():
			return op.PrintAny(status)
		case len(status.Projects) == 0:
			op.Progress("no services; `mezzo up` runs those of a Compose file%s", otherTeamsHint(ctx, op, ""))
			return nil
		}
		for _, p := range status.Projects {
			if p.Blocked != "" {
				op.Progress("no task of %s can be launched: %s", p.Name, output.OneLine(p.Blocked))
			}
		}
		severalTeams := status.Projects[0].Team != status.Projects[len(status.Projects)-1].Team
		return output.PrintServices(d.Stdout, status.Projects, everyone || severalTeams, d.HasColour())
	})
}

// otherTeamsHint returns the end of a message about an empty list: the teams that have services, or that project.
func otherTeamsHint(ctx context.Context, op *cmdutil.Operator, project string) string {
	status, err := op.Services().Status(ctx, services.Scope{Team: services.AllTeams, Project: project})
	if err != nil || len(status.Projects) == 0 {
		return ""
	}
	var names []string
	for _, p := range status.Projects {
		names = append(names, "team "+p.Team)
	}
	return "; `mezzo services --all` lists those of " + output.DistinctText(names)
}

func eventsCommand(d cmdutil.Deps) *cobra.Command {
	var follow bool
	cmd := &cobra.Command{
		Use:   "events [PROJECT|SERVICE]",
		Short: "Print what has happened to your services",
		Long: `Print the events of your team's services and runs, with the author of each change. Changes and rollouts
survive a restart of the masters. Only the leader's memory has the events of tasks.

` + resolve.ServiceNaming,
		Example: `  mezzo services events shop
  mezzo services events -f -o json`,
		Args:              cmdutil.ArgCount("", 0, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.ServiceNames),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "go on printing new events")
	scope := &services.Scope{}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		c, err := resolve.LoadCatalog(ctx, d, op, *scope)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			if *scope, err = eventScope(ctx, op, c, args[0]); err != nil {
				return err
			}
		}
		return readEvents(ctx, op, *scope, follow, func(e services.Event) (err error) {
			if o.JSON() {
				return json.NewEncoder(d.Stdout).Encode(e)
			}
			_, err = fmt.Fprintf(d.Stdout, "%s  %s\n", output.TimestampText(e.Time), output.OneLine(eventText(e)))
			return err
		})
	})
}

// eventScope returns the project or service that ref names. It may be down, if it has events.
func eventScope(ctx context.Context, op *cmdutil.Operator, c *resolve.Catalog, ref string) (services.Scope, error) {
	s, err := c.FindWhole(ref)
	if err == nil {
		return s.Scope(), nil
	}
	var scope services.Scope
	scope.Project, scope.Service, _ = strings.Cut(ref, "/")
	if changes, _ := op.Services().Changes(ctx, scope, 1); errors.Is(err, resolve.ErrUnknown) && changes != nil && len(changes.Events) > 0 {
		return scope, nil
	}
	return scope, err
}

// eventText returns the subject and the message of an event, and its user.
func eventText(e services.Event) string {
	subject := cmp.Or(strings.TrimSuffix(e.Project+"/"+e.Service, "/"), e.Task)
	text := strings.TrimPrefix(subject+": "+e.Message, ": ")
	if e.User != "" {
		text += " by " + e.User
	}
	return text
}

// readEvents calls handle for each event that the leader remembers and, with follow, for each later one.
func readEvents(ctx context.Context, op *cmdutil.Operator, scope services.Scope, follow bool, handle func(services.Event) error) error {
	caughtUp := errors.New("caught up")
	lines := 0
	var start services.Event // the first line, which only opens the stream
	err := op.Services().Events(ctx, scope, "", func(e services.Event) error {
		lines++
		switch {
		case lines == 1:
			start = e
			return nil
		case !follow && (e.Kind == services.Heartbeat || e.Time.After(start.Time)):
			return caughtUp
		case e.Kind == services.Gap:
			op.Progress("some events are missing, because another master leads")
			return nil
		case e.Kind == services.Heartbeat:
			return nil
		}
		return handle(e)
	})
	if errors.Is(err, caughtUp) {
		return nil
	}
	return err
}
