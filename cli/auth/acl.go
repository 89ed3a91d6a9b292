package auth

import (
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/accounts"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

const missingRule = "PRINCIPAL or ACTION: `mezzo acl actions` lists the actions"

// FileTester answers a question of `mezzo acl test` from an ACL file and a credentials file. One of the
// paths may be empty.
type FileTester func(acls, credentials string, q accounts.Question) (accounts.Answer, error)

// ACLCommand returns `mezzo acl`, whose subcommands manage the cluster's rules.
func ACLCommand(d cmdutil.Deps, testFiles FileTester) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use: "acl", Short: "Allow or deny actions, beyond what access levels do",
		Long: `Allow or deny actions, beyond what access levels do. A change reaches all masters and agents within seconds.

The most specific rule decides: one for a principal before one for everyone ('*'), and then one for an
object before one for all objects. The rules from --acls come next, and the caller's access level last.
Only admins, and root on a master, may manage rules.`,
		Example: "  mezzo acl allow spark use_host files\n  mezzo acl deny '*' run_tasks root\n" +
			"  mezzo acl ls\n  mezzo acl test spark run_tasks root\n  mezzo acl rm spark use_host files",
	}, aclPutCommand(d, accounts.Allow, &cobra.Command{
		Short: "Allow a principal an action, on some objects or on all",
		Example: "  mezzo acl allow spark use_host files network\n  mezzo acl allow team:shop reach_addresses host:5432\n" +
			"  mezzo acl allow spark register_frameworks analytics analytics/%",
	}), aclPutCommand(d, accounts.Deny, &cobra.Command{
		Short:   "Deny a principal an action, on some objects or on all",
		Example: "  mezzo acl deny ann access_sandboxes\n  mezzo acl deny '*' run_tasks root     # everyone",
	}), aclListCommand(d), aclRemoveCommand(d), aclTestCommand(d, testFiles))
}

// changeRules sends a change whose arguments are PRINCIPAL ACTION [OBJECT…], and prints done before them.
func changeRules(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, do, done string, args []string) error {
	change := accounts.RuleChange{Do: do}
	if len(args) > 0 {
		change.Principal, change.Action, change.Objects = args[0], args[1], args[2:]
	}
	var answer accounts.RuleAnswer
	if err := op.Exchange(ctx, "/acls", change, &answer); err != nil {
		return err
	}
	for _, warning := range answer.Warnings {
		fmt.Fprintln(d.Stderr, "warning:", output.OneLine(warning))
	}
	if o.JSON() {
		return op.PrintAny(change)
	}
	_, err := fmt.Fprintln(op.Out, strings.Join(append([]string{done}, args...), " "))
	return err
}

func aclPutCommand(d cmdutil.Deps, do string, cmd *cobra.Command) *cobra.Command {
	cmd.Use = do + " PRINCIPAL ACTION [OBJECT…]"
	cmd.Args = cmdutil.ArgCount(missingRule, 2, math.MaxInt)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		return changeRules(ctx, d, op, o, do, "added the rule: "+do, args)
	})
}

func aclRemoveCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm PRINCIPAL ACTION [OBJECT…]", Short: "Remove rules that allow or deny added",
		Example: "  mezzo acl rm spark use_host files\n  mezzo acl rm --file-rules",
	}
	fileRules := cmd.Flags().Bool("file-rules", false, "remove all rules that came from the masters' --acls")
	cmd.Args = func(c *cobra.Command, args []string) error {
		if *fileRules {
			return cmdutil.NoArgs(c, args)
		}
		return cmdutil.ArgCount(missingRule, 2, math.MaxInt)(c, args)
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if *fileRules {
			return changeRules(ctx, d, op, o, accounts.RemoveFile, "removed the rules that came from --acls", nil)
		}
		return changeRules(ctx, d, op, o, accounts.Remove, "removed the rule for", args)
	})
}

func aclListCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use: "ls", Short: "List the rules; for each action, the first one that matches decides", Args: cmdutil.NoArgs,
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		var list accounts.Rules
		if err := op.Exchange(ctx, "/acls", nil, &list); err != nil {
			return err
		}
		if o.JSON() {
			return op.PrintAny(list)
		}
		names := func(values []string, all string) string {
			if values == nil {
				return all
			}
			return strings.Join(values, ",")
		}
		w := output.NewTable(d.Stdout, "RULE", "PRINCIPAL", "ACTION", "OBJECT", "FROM")
		for _, r := range list.Rules {
			verb, from := accounts.Deny, "command"
			if r.Allow {
				verb = accounts.Allow
			}
			if r.FileRule > 0 {
				from = fmt.Sprint("--acls, rule ", r.FileRule)
			}
			w.Row(verb, names(r.Principals, "*"), r.Action, names(r.Objects, "(all)"), from)
		}
		if !list.Permissive {
			fmt.Fprintln(d.Stderr, "--acls is not permissive: callers without an access level may do only what a rule allows.")
		}
		return w.Flush()
	})
}

func aclTestCommand(d cmdutil.Deps, testFiles FileTester) *cobra.Command {
	cmd := &cobra.Command{
		Use: "test PRINCIPAL ACTION [OBJECT]", Short: "Show whether a principal may do something, and why",
		Long: `Show whether a principal may do something, and which rule or access level decides. The exit code is 1
if it may not. OBJECT is what "mezzo acl actions" names for the action; without it, the check covers all
objects.

The command asks the cluster. With --acls or --credentials, it reads only these files instead.`,
		Example: "  mezzo acl test spark register_frameworks analytics\n  mezzo acl test web teardown_frameworks ads --owner=ads\n" +
			"  mezzo acl test --acls=acls.json --credentials=credentials.json spark run_tasks root",
		Args: cmdutil.ArgCount(missingRule, 2, 3),
	}
	var q accounts.Question
	acls := cmd.Flags().String("acls", "", "`file` with the rules")
	credentials := cmd.Flags().String("credentials", "", "`file` with the accounts, for their access levels")
	cmd.Flags().StringVar(&q.Owner, "owner", "", "`principal` that created the object")
	cmd.Flags().StringVar(&q.Access, "access", "", "access `level` to assume, as for a person who uses single sign-on")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		q.Principal, q.Action = args[0], args[1]
		if len(args) > 2 {
			q.Object = args[2]
		}
		var answer accounts.Answer
		if *acls != "" || *credentials != "" {
			answer, err = testFiles(*acls, *credentials, q)
		} else {
			err = op.Exchange(ctx, "/acls/test", q, &answer)
		}
		switch {
		case err != nil:
			return err
		case o.JSON():
			err = op.PrintAny(answer)
		default:
			_, err = fmt.Fprintln(d.Stdout, output.OneLine(answer.Reason))
		}
		if err == nil && !answer.Allowed {
			return &cmdutil.ExitError{Code: 1}
		}
		return err
	})
}
