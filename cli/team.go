package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"mezzo/api/accounts"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/teams"
	"mezzo/client/login"
)

const missingTeam = "TEAM: `mezzo team ls` lists them"

// teamCommand returns `mezzo team`, whose subcommands manage teams and their members.
func teamCommand(d Deps) *cobra.Command {
	return commandGroup(&cobra.Command{
		Use: "team", Short: "List teams, choose yours, and manage their members",
		Long: `Projects, volumes, secrets, uploaded images and networks belong to a team. All its members see and
change the same ones, and no other team can use them. A new cluster has the team "default".

Each command is about one team: the one of --team, of MEZZO_TEAM or of "mezzo team use", in this order.
Without these, it is your only team, or "default". Lists leave out other teams, unless you add --all.
Only admins may add and remove teams and members.`,
		Example: "  mezzo team ls\n  mezzo team add payments ann bob\n  mezzo team use payments\n  mezzo team leave payments bob",
	}, teamListCommand(d), teamUseCommand(d),
		teamChangeCommand(d, accounts.Add, &cobra.Command{
			Use: "add TEAM [LOGIN...]", Short: "Add a team, with its first members", Args: argCount("TEAM", 1, math.MaxInt),
			Example: "  mezzo team add payments ann bob\n  mezzo team add research",
		}),
		teamChangeCommand(d, accounts.Join, &cobra.Command{
			Use: "join TEAM LOGIN...", Short: "Make logins members of a team", Args: argCount("TEAM or LOGIN", 2, math.MaxInt),
			Example: "  mezzo team join payments ci\n  mezzo team join default ann@example.org     # uses single sign-on",
		}),
		teamChangeCommand(d, accounts.Leave, &cobra.Command{
			Use: "leave TEAM LOGIN...", Short: "Remove members from a team; its services keep running",
			Long:    "Remove members from a team. Their streams end at once, and they must log in again. The team's services keep running.",
			Example: "  mezzo team leave payments bob", Args: argCount("TEAM or LOGIN", 2, math.MaxInt),
		}),
		teamChangeCommand(d, accounts.Remove, &cobra.Command{
			Use: "rm TEAM", Short: "Remove a team that owns nothing", Example: "  mezzo team rm research", Args: argCount(missingTeam, 1, 1),
		}))
}

func teamListCommand(d Deps) *cobra.Command {
	return operatorCommand(d, &cobra.Command{
		Use: "ls", Short: "List the teams that you may see, with their members", Example: "  mezzo team ls", Args: noArgs,
	}, func(ctx context.Context, op *operator, o *options, _ []string) error {
		var list accounts.Teams
		if err := op.exchange(ctx, "/teams", nil, &list); err != nil {
			return err
		}
		if o.json() {
			return op.printAny(list)
		}
		me, err := op.identity(ctx)
		if err != nil {
			return err
		}
		w := newTable(d.Stdout, "TEAM", "CURRENT", "MEMBERS")
		for _, t := range list.Teams {
			w.row(t.Name, map[bool]string{true: "yes", false: "no"}[t.Name == me.Team], abridged(t.Members, 10))
		}
		if me.NoTeam != "" {
			defer op.progress("%s", oneLine(me.NoTeam))
		}
		return w.flush()
	})
}

// teamChangeCommand makes cmd send a change whose arguments are a team and logins.
func teamChangeCommand(d Deps, do string, cmd *cobra.Command) *cobra.Command {
	var reuse bool
	if do == accounts.Add {
		cmd.Flags().BoolVar(&reuse, "reuse", false, "accept the name of a removed team; the new one gets its quota, rules and old logs")
	} else {
		cmd.ValidArgsFunction = completeArguments(d, 1, teamNames)
	}
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) (err error) {
		var team accounts.Team
		change := accounts.TeamChange{Do: do, Name: args[0], Members: args[1:], Reuse: reuse}
		if err := op.exchange(ctx, "/teams", change, &team); err != nil {
			return err
		}
		if do == accounts.Leave {
			op.progress("%s must run `mezzo login` again, and `mezzo team use` in a context that uses the team %s",
				oneLine(abridged(args[1:], 10)), args[0])
		}
		switch members := cmp.Or(oneLine(abridged(team.Members, 10)), "none"); {
		case o.json():
			return op.printAny(team)
		case do == accounts.Remove:
			_, err = fmt.Fprintf(d.Stdout, "removed the team %s\n", args[0])
		case do == accounts.Add:
			_, err = fmt.Fprintf(d.Stdout, "added the team %s; its members: %s\n", args[0], members)
		default:
			_, err = fmt.Fprintf(d.Stdout, "the members of the team %s: %s\n", args[0], members)
		}
		return err
	})
}

func teamUseCommand(d Deps) *cobra.Command {
	return operatorCommand(d, &cobra.Command{
		Use: "use TEAM", Short: "Make a team the one that commands are about in this context", Example: "  mezzo team use payments",
		Args: argCount(missingTeam, 1, 1), ValidArgsFunction: completeArguments(d, 1, teamNames),
	}, func(ctx context.Context, op *operator, o *options, args []string) error {
		op.flags.team = args[0]
		team, err := op.team(ctx)
		if err != nil {
			return err
		}
		name := op.logins.Context()
		if name == "" && !op.logins.IsLocal() {
			return fmt.Errorf("this cluster has no context to remember the team; run `mezzo login`, or set MEZZO_TEAM=%s", team)
		}
		err = d.Logins.Store.Update(func(all *login.Contexts) error {
			if name == "" {
				all.LocalTeam = team
				return nil
			}
			l, err := all.Get(name)
			if err == nil {
				l.Team = team
			}
			return err
		})
		if err != nil {
			return err
		}
		if d.Env("MEZZO_TEAM") != "" {
			op.progress("MEZZO_TEAM is set, and overrides the team of the context")
		}
		if o.json() {
			return op.printAny(accounts.Team{Name: team})
		}
		_, err = fmt.Fprintf(d.Stdout, "the context %s uses the team %s\n", cmp.Or(name, login.LocalContext), team)
		return err
	})
}

// teamNames is the completer for teams.
func teamNames(ctx context.Context, op *operator, _ string) (names []cobra.Completion, err error) {
	var list accounts.Teams
	err = op.exchange(ctx, "/teams", nil, &list)
	for _, t := range list.Teams {
		names = append(names, t.Name)
	}
	return names, err
}

// identity returns the user as the masters see it.
func (o *operator) identity(ctx context.Context) (me accounts.Identity, err error) {
	err = o.exchange(ctx, "/whoami", nil, &me)
	return me, err
}

// team returns the team that the command is about. It returns "" for a framework's login that names none.
func (o *operator) team(ctx context.Context) (string, error) {
	me, err := o.identity(ctx)
	if err == nil && me.NoTeam != "" {
		err = errors.New(oneLine(me.NoTeam))
	}
	return me.Team, err
}

// owner returns the principal that owns what the command creates: that of its team, or a framework's login.
func (o *operator) owner(ctx context.Context) (string, error) {
	me, err := o.identity(ctx)
	switch {
	case err != nil:
		return "", err
	case me.NoTeam != "":
		return "", errors.New(oneLine(me.NoTeam))
	case me.Team != "":
		return teams.Principal(me.Team), nil
	}
	return me.Principal, nil
}

// actForTeam gives a framework the principal and the role of the command's team, and so its secrets, uploads, volumes,
// networks and quota. A framework's login that names no team keeps its own.
func (o *operator) actForTeam(ctx context.Context, info *v1.FrameworkInfo) error {
	team, err := o.team(ctx)
	if team != "" {
		info.Principal, info.Roles = new(teams.Principal(team)), []string{team}
	}
	return err
}

// ownerText names the owner with a principal in a table: a team, or "login NAME".
func ownerText(principal string) string {
	return cmp.Or(teams.Of(principal), "login "+cmp.Or(principal, "anonymous"))
}

// tenantText is like ownerText for volumes and networks, which a framework's login has in each of its roles.
func tenantText(principal, role string) string {
	if teams.Of(principal) == role {
		return role
	}
	return ownerText(principal) + " in " + role
}

// addLoginFlag adds --login to a command for secrets or uploads. The function returns its value, or nil if it is not set.
func addLoginFlag(cmd *cobra.Command) func() *string {
	name := cmd.Flags().String("login", "", "use the things of the `login` of a program such as Spark, instead of a team's")
	return func() *string {
		if !cmd.Flags().Changed("login") {
			return nil
		}
		return name
	}
}

// distinctText returns a few of the different names, sorted.
func distinctText(names []string) string {
	return oneLine(abridged(slices.Compact(slices.Sorted(slices.Values(names))), 5))
}

// chosenTeam returns the team that the flag, the environment or the context names, or "".
func (o *operator) chosenTeam() string { return cmp.Or(o.flags.team, o.logins.Team()) }
