package cmdutil

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/teams"
	"mezzo/cli/internal/output"
)

// Identity returns the user as the masters see it.
func (o *Operator) Identity(ctx context.Context) (me accounts.Identity, err error) {
	err = o.Exchange(ctx, "/whoami", nil, &me)
	return me, err
}

// Team returns the team that the command is about. It returns "" for a framework's login that names none.
func (o *Operator) Team(ctx context.Context) (string, error) {
	me, err := o.Identity(ctx)
	return me.Team, cmp.Or(err, noTeamError(me))
}

// noTeamError returns why the master has found no team for the user, or nil.
func noTeamError(me accounts.Identity) error {
	if me.NoTeam == "" {
		return nil
	}
	return failure.Reason(me.NoTeamReason).Wrap(errors.New(output.OneLine(me.NoTeam)))
}

// selfCheckingCommands fail by themselves for an unknown team. Two of them also work for a team that has been removed, and the
// error of `user add` says how to add the team.
var selfCheckingCommands = []string{"team usage", "volumes export", "user add"}

// checkTeamFlag returns an error if --team names a team that the user does not have. Many commands only filter by the team, or don't
// need one, and would succeed despite a typo. MEZZO_TEAM and the context's team get no such check, because `mezzo team add` and
// `mezzo team use` must work while those are wrong.
func checkTeamFlag(ctx context.Context, cmd *cobra.Command, op *Operator, o *Options) error {
	if o.Team == "" || slices.Contains(selfCheckingCommands, CommandName(cmd)) {
		return nil
	}
	_, err := op.Team(ctx)
	return SuspectServer(err)
}

// Owner returns the principal that owns what the command creates: that of its team, or a framework's login.
func (o *Operator) Owner(ctx context.Context) (string, error) {
	me, err := o.Identity(ctx)
	switch {
	case err != nil:
		return "", err
	case me.NoTeam != "":
		return "", noTeamError(me)
	case me.Team != "":
		return teams.Principal(me.Team), nil
	}
	return me.Principal, nil
}

// ActForTeam gives a framework the principal and the role of the command's team, and so its secrets, uploads, volumes,
// networks and quota. A framework's login that names no team keeps its own.
func (o *Operator) ActForTeam(ctx context.Context, info *v1.FrameworkInfo) error {
	team, err := o.Team(ctx)
	if team != "" {
		info.Principal, info.Roles = new(teams.Principal(team)), []string{team}
	}
	return err
}

// AddLoginFlag adds --login to a command for secrets or uploads. The function returns its value, or nil if it is not set.
func AddLoginFlag(cmd *cobra.Command) func() *string {
	name := cmd.Flags().String("login", "", "act on what belongs to the `account` of a program such as Spark, instead of to a team")
	return func() *string {
		if !cmd.Flags().Changed("login") {
			return nil
		}
		return name
	}
}

// ChosenTeam returns the team that the flag, the environment or the context names, or "".
func (o *Operator) ChosenTeam() string { return cmp.Or(o.Flags.Team, o.Logins.Team()) }

// TeamNames is the completer for teams.
func TeamNames(ctx context.Context, op *Operator, _ string) (names []cobra.Completion, err error) {
	var list accounts.Teams
	err = op.Exchange(ctx, "/teams", nil, &list)
	for _, t := range list.Teams {
		names = append(names, t.Name)
	}
	return names, err
}
