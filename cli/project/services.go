package project

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/services"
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
A second table shows their sites, with certificates and requests.
` + "`mezzo describe SERVICE` shows the replicas and releases of one.",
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
			return resolve.NotUpError(scope.Project)
		case status.NoTeam && scope.Project != "":
			return resolve.NoTeamError(scope.Project)
		case o.JSON():
			return op.PrintAny(status)
		case len(status.Projects) == 0:
			op.Progress("no services; `mezzo up` runs those of a Compose file")
			scope.Team = services.AllTeams
			if all, err := op.Services().StatusWith(ctx, *scope, -1, 1); err == nil && len(all.Projects) > 0 {
				op.Progress("--all lists those of other teams")
			}
			return nil
		}
		for i := range status.Projects {
			p := &status.Projects[i]
			if o.Team != "" || everyone || status.NoTeam {
				output.AddTeamFlags(p)
			}
			if p.Blocked != "" {
				op.Progress("no task of %s can be launched: %s", p.Name, output.OneLine(p.Blocked))
			}
		}
		severalTeams := status.Projects[0].Team != status.Projects[len(status.Projects)-1].Team
		return output.PrintServices(d.Stdout, status.Projects, everyone || severalTeams, d.HasColour())
	})
}
