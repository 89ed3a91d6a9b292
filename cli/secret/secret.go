// Package secret has `mezzo secret` and `mezzo variables`.
package secret

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/secrets"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/teams"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// missingSecret names the missing argument in a usage error.
const missingSecret = "NAME: `mezzo secret ls` lists them"

// Command returns `mezzo secret`, whose subcommands manage the secrets that the masters store
// for tasks.
func Command(d cmdutil.Deps) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use:   "secret",
		Short: "Store secrets for tasks, such as passwords",
		Long: `Store secrets for tasks, such as passwords. The masters encrypt them, and only the agent that
runs a task gets the secrets that the task uses. No command prints a value.

A secret belongs to a team, whose tasks use it by name:

  mezzo run --secret NAME …`,
		Example: secretExample + "\n  mezzo secret ls\n  mezzo secret rm db-password",
	}, secretPutCommand(d), secretListCommand(d), secretRemoveCommand(d))
}

const secretExample = `  mezzo secret put db-password
  mezzo secret put tls.key < server.key
  mezzo secret put tls.key --file server.key`

func secretPutCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put NAME",
		Short: "Store a secret, or replace its value",
		Long: `Store a secret, or replace its value. Running tasks keep the old value.

The value is typed at the terminal, or read verbatim from stdin or a file, including any trailing
newline. It can't be an argument, because all users of a machine can see arguments. The maximum size is
64 KiB.`,
		Example: secretExample,
		Args:    cmdutil.ArgCount("NAME", 1, 1),
	}
	owner := cmdutil.AddLoginFlag(cmd)
	file := cmd.Flags().StringP("file", "f", "", "read the value from this `file`")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, args []string) error {
		value, err := readSecret(d, *file)
		if err == nil {
			_, err = op.Call(ctx, &master.Call{Type: master.Call_PUT_SECRET.Enum(), PutSecret: &master.Call_PutSecret{
				Principal: owner(), Name: &args[0], Value: value,
			}})
		}
		if err != nil {
			return fmt.Errorf("store secret %s: %w", args[0], err)
		}
		return nil
	})
}

var errEmpty = failure.Invalid.Errorf("the value is empty: write it to stdin, or use --file")

// readSecret returns a value from a file, the terminal or stdin.
func readSecret(d cmdutil.Deps, file string) ([]byte, error) {
	if file == "" && d.Keyboard != nil {
		typed, err := cmdutil.Prompt(d, bufio.NewReader(d.Stdin), "Value: ", true /* secret */)
		return []byte(typed), err
	}
	in := d.Stdin
	if file != "" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	value, err := io.ReadAll(io.LimitReader(in, secrets.MaxValueBytes+1))
	if err == nil {
		err = secrets.CheckValue(value)
	}
	if err == nil && len(value) == 0 {
		err = errEmpty
	}
	return value, err
}

// secretRow describes a secret, without its value.
type secretRow struct {
	Team   string    `json:"team,omitempty"`
	Login  string    `json:"login,omitempty"` // the owner, unless it belongs to a team
	Name   string    `json:"name"`
	Bytes  uint32    `json:"bytes"`
	Stored time.Time `json:"stored"`
}

func secretListCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List secrets, without their values", Example: "  mezzo secret ls", Args: cmdutil.NoArgs}
	all := cmdutil.AddAllTeamsFlag(cmd)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		resp, err := op.Get(ctx, master.Call_GET_SECRETS)
		if err != nil {
			return err
		}
		team, err := cmdutil.TeamToList(ctx, op, o, *all)
		if err != nil {
			return err
		}
		list := cmdutil.KeepListed(op, team, resp.GetGetSecrets().GetSecrets(), (*master.Response_GetSecrets_Secret).GetPrincipal)
		rows, w := []secretRow{}, output.NewTable(d.Stdout, "TEAM", "NAME", "BYTES", "STORED")
		for _, s := range list {
			row := secretRow{Team: teams.Of(s.GetPrincipal()), Name: s.GetName(), Bytes: s.GetBytes()}
			row.Stored = time.Unix(0, s.GetUpdated().GetNanoseconds())
			if row.Team == "" {
				row.Login = s.GetPrincipal()
			}
			rows = append(rows, row)
			w.Row(output.OwnerText(s.GetPrincipal()), row.Name, fmt.Sprint(row.Bytes), row.Stored.Format(time.DateTime))
		}
		if o.JSON() {
			return op.PrintAny(map[string]any{"secrets": rows})
		}
		return w.Flush()
	})
}

func secretRemoveCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a secret; running tasks keep it",
		Long: "Remove a secret. Running tasks keep it.\n\n" +
			"The command refuses to remove a secret that a service of your team uses, unless you add --force.",
		Example: "  mezzo secret rm db-password", Args: cmdutil.ArgCount(missingSecret, 1, 1),
	}
	owner, force := cmdutil.AddLoginFlag(cmd), cmdutil.AddForceFlag(cmd)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, args []string) error {
		_, err := op.Call(ctx, &master.Call{Type: master.Call_REMOVE_SECRET.Enum(), RemoveSecret: &master.Call_RemoveSecret{
			Principal: owner(), Name: &args[0], Force: force,
		}})
		if err != nil {
			return fmt.Errorf("remove secret %s: %w", args[0], err)
		}
		return nil
	})
}
