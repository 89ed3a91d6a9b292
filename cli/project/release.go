package project

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

// ReleasesCommand returns `mezzo releases`.
func ReleasesCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "releases [PROJECT]",
		Short: "List the releases of a project, with their authors and commits",
		Long: "List the releases of a project: one for each `mezzo up` that has changed it. Ten are kept.\n" +
			"Without PROJECT, it uses the Compose file in this directory, or else lists the releases of all your team's projects.",
		Example: `  mezzo releases
  mezzo releases shop -o json`,
		Args:              cmdutil.ArgCount("", 0, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.ServiceNames),
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		scope := services.Scope{Project: strings.TrimSuffix(strings.Join(args, ""), "/")}
		if scope.Project == "" {
			scope.Project = resolve.LocalProject(ctx, d)
		}
		list, err := op.Services().Releases(ctx, scope)
		if err == nil && len(list.Releases)+len(args) == 0 {
			err = resolve.CheckElsewhere(ctx, op, o, resolve.Project, scope.Project)
		}
		switch {
		case cmdutil.WarnIfIncomplete(op, err) != nil:
			return err
		case err == nil && len(list.Releases) == 0 && len(args) > 0:
			return resolve.NotUpError(scope.Project)
		case list.NoTeam && scope.Project != "" && len(list.Releases) > 0:
			return resolve.NoTeamError(scope.Project)
		case o.JSON():
			return op.PrintAny(list)
		case len(list.Releases) == 0:
			op.Progress("no releases; `mezzo up` makes one from a Compose file")
			return nil
		}
		for _, r := range list.Releases {
			if r.Failure != nil && (o.Team != "" || list.NoTeam) {
				r.Failure.Next = teams.AddFlag(r.Failure.Next, r.Team)
			}
		}
		return printReleases(d, list.Releases)
	})
}

func printReleases(d cmdutil.Deps, all []services.Release) error {
	t := output.NewTable(d.Stdout, "PROJECT", "RELEASE", "STATE", "AGE", "BY", "COMMIT", "CHANGED")
	for _, r := range all {
		number, by, changed := strconv.FormatUint(r.Number, 10), r.User, output.Abridged(r.Changed, 5)
		if r.Current {
			number += " (current)"
		}
		if r.RolledBackBy != "" {
			by += fmt.Sprintf("; %s rolled back to it %s", r.RolledBackBy, readable.Ago(d.Now(), r.RolledBack))
		}
		if r.MoreChanged > 0 {
			changed = output.Counted(len(r.Changed)+r.MoreChanged, "service")
		}
		state := output.StateText(r.Outcome)
		switch {
		case r.Outcome == services.RolledBack:
			state = "failed, rolled back"
		case r.Undone:
			state = "undone"
		case len(r.UndoneServices) > 0:
			state = "undone for " + output.Abridged(r.UndoneServices, 3)
		}
		t.Row(r.Project, number, state, readable.Age(d.Now(), r.Created), by, r.Source.Short(), changed)
	}
	err := t.Flush()
	for _, r := range all {
		if f := r.Failure; f != nil && f.Next != "" {
			fmt.Fprintf(d.Stdout, "\n%s: %s\n%s\n", output.OneLine(f.Service), output.OneLine(f.Cause), joinLines(r.FailureLines()))
		}
	}
	return err
}

// RollbackCommand returns `mezzo rollback`.
func RollbackCommand(d cmdutil.Deps) *cobra.Command {
	var number uint64
	cmd := &cobra.Command{
		Use:   "rollback [PROJECT|SERVICE]",
		Short: "Return a project, or one service, to an earlier release",
		Long: `Roll a project back to its last successful release: all services get their images, variables and
uploaded files back. Services that were added since are removed, and removed ones return. No job
runs again, no volume is deleted, and data stays as it is. ` + "`mezzo releases` lists the releases." + `
If a service would get other data, such as its earlier volume, the command asks first.
If a failed release was already rolled back automatically, the command does nothing without --release.

With SERVICE, only that service is rolled back; ` + "`mezzo describe SERVICE` lists its releases.",
		Example: `  mezzo rollback                       # the project of the Compose file in this directory
  mezzo rollback shop
  mezzo rollback shop --release 12     # to release 12
  mezzo rollback shop/web --release 12 # only web, as it was in release 12`,
		Args: cmdutil.ArgCount("", 0, 1),
	}
	cmd.Flags().Uint64Var(&number, "release", 0, "the `number` of the release (default: the last that has worked)")
	var data services.DataChoice
	AddDataFlags(cmd.Flags(), &data)
	addYesFlag(cmd.Flags())
	dryRun := cmd.Flags().Bool("dry-run", false, "only show what would change")
	return changeCommand(d, cmd, func(c *resolve.Catalog, args []string) ([]services.Command, error) {
		ref := strings.Join(args, "")
		s, err := c.FindWhole(ref)
		if err != nil {
			return nil, err
		}
		if s.Service == nil {
			return []services.Command{{Scope: s.Scope(), Verb: services.Rollback, Release: number, Data: data, DryRun: *dryRun}}, nil
		}
		if s.Project.Name != ref && slices.ContainsFunc(c.Projects, func(p services.Project) bool { return p.Name == ref }) {
			return nil, failure.Invalid.Errorf("%s is both a project and a service; write %[1]s/ for the project, or %s", ref, s)
		}
		return []services.Command{{Scope: s.Scope(), Verb: services.Rollback, Release: number, Data: data, DryRun: *dryRun}}, nil
	})
}
