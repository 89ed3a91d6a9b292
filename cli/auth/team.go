package auth

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client/login"
)

const missingTeam = "TEAM: `mezzo team ls` lists them"

// TeamCommand returns `mezzo team`, whose subcommands manage teams and their members.
func TeamCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use: "team", Short: "List teams, choose yours, and manage their members, usage reports and webhooks",
		Long: `Projects, volumes, secrets, uploaded images and networks belong to a team. All its members see and
change the same ones, and no other team can use them. A new cluster has the team "default".

Each command is about one team: the one of --team, of MEZZO_TEAM or of "mezzo team use", in this order.
Without these, it is your only team, or "default". Lists leave out other teams, unless you add --all.
Only admins may add and remove teams and members.`,
		Example: "  mezzo team ls\n  mezzo team add payments ann bob\n  mezzo team use payments\n  mezzo team leave payments bob",
	}, teamListCommand(d), teamUseCommand(d),
		teamChangeCommand(d, accounts.Add, &cobra.Command{
			Use: "add TEAM [ACCOUNT...]", Short: "Add a team, with its first members", Args: cmdutil.ArgCount("TEAM", 1, math.MaxInt),
			Example: "  mezzo team add payments ann bob\n  mezzo team add research",
		}),
		teamChangeCommand(d, accounts.Join, &cobra.Command{
			Use: "join TEAM ACCOUNT...", Short: "Make accounts members of a team", Args: cmdutil.ArgCount("TEAM or ACCOUNT", 2, math.MaxInt),
			Example: "  mezzo team join payments ci\n  mezzo team join default ann@example.org     # uses single sign-on\n" +
				"  mezzo team join payments group:dev          # all who are in the identity provider's group dev",
		}),
		teamChangeCommand(d, accounts.Leave, &cobra.Command{
			Use: "leave TEAM ACCOUNT...", Short: "Remove members from a team; its services keep running",
			Long: "Remove members from a team. Their streams and their webhooks stop at once, and they must log in again.\n" +
				"The team's services keep running.",
			Example: "  mezzo team leave payments bob", Args: cmdutil.ArgCount("TEAM or ACCOUNT", 2, math.MaxInt),
		}),
		teamChangeCommand(d, accounts.Remove, &cobra.Command{
			Use: "rm TEAM", Short: "Remove a team that owns nothing", Example: "  mezzo team rm research", Args: cmdutil.ArgCount(missingTeam, 1, 1),
		}))
}

func teamListCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use: "ls", Short: "List the teams that you may see, with their members", Example: "  mezzo team ls", Args: cmdutil.NoArgs,
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		var list accounts.Teams
		if err := op.Exchange(ctx, "/teams", nil, &list); err != nil {
			return err
		}
		if o.JSON() {
			return op.PrintAny(list)
		}
		me, err := op.Identity(ctx)
		if err != nil {
			return err
		}
		w := output.NewTable(d.Stdout, "TEAM", "CURRENT", "MEMBERS")
		for _, t := range list.Teams {
			w.Row(t.Name, map[bool]string{true: "yes", false: "no"}[t.Name == me.Team], output.Abridged(t.Members, 10))
		}
		if me.NoTeam != "" {
			defer op.Progress("%s", output.OneLine(me.NoTeam))
		}
		return w.Flush()
	})
}

// teamChangeCommand makes cmd send a change whose arguments are a team and logins.
func teamChangeCommand(d cmdutil.Deps, do string, cmd *cobra.Command) *cobra.Command {
	var reuse bool
	hooks := handOver{d: d}
	if do == accounts.Leave {
		hooks.addFlag(cmd)
	}
	if do == accounts.Add {
		cmd.Flags().BoolVar(&reuse, "reuse", false, "accept the name of a removed team; the new one gets its quota, rules and old logs")
	} else {
		cmd.ValidArgsFunction = cmdutil.CompleteArguments(d, 1, cmdutil.TeamNames)
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		if err := hooks.check(ctx, op); err != nil {
			return err
		}
		var team accounts.Team
		change := accounts.TeamChange{Do: do, Name: args[0], Members: args[1:], Reuse: reuse}
		if err := op.Exchange(ctx, "/teams", change, &team); err != nil {
			return err
		}
		if do == accounts.Leave {
			op.Progress("%s must run `mezzo login` again, and `mezzo team use` in a context that uses the team %s",
				output.OneLine(output.Abridged(args[1:], 10)), args[0])
			if err := hooks.offer(ctx, op, args[0], args[1:]); err != nil {
				return err
			}
		}
		switch members := cmp.Or(output.OneLine(output.Abridged(team.Members, 10)), "none"); {
		case o.JSON():
			return op.PrintAny(team)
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

func teamUseCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use: "use TEAM", Short: "Make a team the one that commands are about in this context", Example: "  mezzo team use payments",
		Args: cmdutil.ArgCount(missingTeam, 1, 1), ValidArgsFunction: cmdutil.CompleteArguments(d, 1, cmdutil.TeamNames),
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		op.Flags.Team = args[0]
		team, err := op.Team(ctx)
		if err != nil {
			return err
		}
		name := op.Logins.Context()
		if name == "" && !op.Logins.IsLocal() {
			return failure.Conflict.Errorf("this cluster has no context to remember the team; run `mezzo login`, or set MEZZO_TEAM=%s", team)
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
			op.Progress("MEZZO_TEAM is set, and overrides the team of the context")
		}
		if o.JSON() {
			return op.PrintAny(accounts.Team{Name: team})
		}
		_, err = fmt.Fprintf(d.Stdout, "the context %s uses the team %s\n", cmp.Or(name, login.LocalContext), team)
		return err
	})
}
