package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/secrets"
	"mezzo/api/services/spec"
	"mezzo/api/teams"
)

// missingSecret names the missing argument in a usage error.
const missingSecret = "NAME: `mezzo secret ls` lists them"

// secretCommand returns `mezzo secret`, whose subcommands manage the secrets that the masters store
// for tasks.
func secretCommand(d Deps) *cobra.Command {
	return commandGroup(&cobra.Command{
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

func secretPutCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put NAME",
		Short: "Store a secret, or replace its value",
		Long: `Store a secret, or replace its value. Tasks that run keep the old value.

The value is typed at the terminal, or read verbatim from stdin or a file, including any trailing
newline. It can't be an argument, because all users of a machine can see those. The maximum size is
64 KiB.`,
		Example: secretExample,
		Args:    argCount("NAME", 1, 1),
	}
	owner := addLoginFlag(cmd)
	file := cmd.Flags().StringP("file", "f", "", "read the value from this `file`")
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, _ *options, args []string) error {
		value, err := readSecret(d, *file)
		if err == nil {
			_, err = op.call(ctx, &master.Call{Type: master.Call_PUT_SECRET.Enum(), PutSecret: &master.Call_PutSecret{
				Principal: owner(), Name: &args[0], Value: value,
			}})
		}
		if err != nil {
			return fmt.Errorf("store secret %s: %w", args[0], err)
		}
		return nil
	})
}

// readSecret returns a value from a file, the terminal or stdin.
func readSecret(d Deps, file string) ([]byte, error) {
	if file == "" && d.Keyboard != nil {
		// Reuse the prompt of `mezzo login`, which turns off echo.
		typed, err := (&loginFlow{d: d, stdin: bufio.NewReader(d.Stdin)}).prompt("Value: ", true /* secret */)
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
		err = fmt.Errorf("the value is empty: write it to stdin, or use --file")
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

func secretListCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List secrets, without their values", Example: "  mezzo secret ls", Args: noArgs}
	all := addAllTeamsFlag(cmd)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		resp, err := op.get(ctx, master.Call_GET_SECRETS)
		if err != nil {
			return err
		}
		team, err := teamToList(ctx, op, o, *all)
		if err != nil {
			return err
		}
		list := keepListed(op, team, resp.GetGetSecrets().GetSecrets(), (*master.Response_GetSecrets_Secret).GetPrincipal)
		rows, w := []secretRow{}, newTable(d.Stdout, "TEAM", "NAME", "BYTES", "STORED")
		for _, s := range list {
			row := secretRow{Team: teams.Of(s.GetPrincipal()), Name: s.GetName(), Bytes: s.GetBytes()}
			row.Stored = time.Unix(0, s.GetUpdated().GetNanoseconds())
			if row.Team == "" {
				row.Login = s.GetPrincipal()
			}
			rows = append(rows, row)
			w.row(ownerText(s.GetPrincipal()), row.Name, fmt.Sprint(row.Bytes), row.Stored.Format(time.DateTime))
		}
		if o.json() {
			return op.printAny(map[string]any{"secrets": rows})
		}
		return w.flush()
	})
}

func secretRemoveCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a secret; running tasks keep it",
		Long: "Remove a secret. Running tasks keep it.\n\n" +
			"The command refuses to remove a secret that a service of your team names, unless you add --force.",
		Example: "  mezzo secret rm db-password", Args: argCount(missingSecret, 1, 1),
	}
	owner, force := addLoginFlag(cmd), addForceFlag(cmd)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, _ *options, args []string) error {
		_, err := op.call(ctx, &master.Call{Type: master.Call_REMOVE_SECRET.Enum(), RemoveSecret: &master.Call_RemoveSecret{
			Principal: owner(), Name: &args[0], Force: force,
		}})
		if err != nil {
			return fmt.Errorf("remove secret %s: %w", args[0], err)
		}
		return nil
	})
}

// applySecrets converts the --secret flags of `mezzo run`. NAME=VARIABLE becomes an environment
// variable, and NAME or NAME:PATH becomes a read-only volume. Both only refer to the secret by name.
func (s *taskSpec) applySecrets(t *spec.Task) error {
	for _, flag := range s.secrets {
		name, variable, isVariable := strings.Cut(flag, "=")
		mountPath := ""
		if !isVariable {
			name, mountPath, _ = strings.Cut(flag, ":")
		}
		// NAME may have the form PRINCIPAL/NAME. Only the last part is validated and used as the
		// file name.
		base := name[strings.LastIndexByte(name, '/')+1:]
		if secrets.CheckName(base) != nil || isVariable && variable == "" || mountPath != "" && !path.IsAbs(mountPath) {
			return fmt.Errorf("--secret %q: want NAME, NAME:/path/in/container or NAME=VARIABLE", flag)
		}
		if isVariable {
			t.Env = slices.DeleteFunc(t.Env, func(v spec.Variable) bool { return v.Name == variable })
			t.Env = append(t.Env, spec.Variable{Name: variable, Secret: &spec.Secret{Name: name}})
			continue
		}
		// The default is relative to the sandbox, so it also works without an image.
		target := path.Clean(cmp.Or(mountPath, "secrets/"+base))
		t.SecretFiles = append(t.SecretFiles, spec.SecretFile{Target: target, Secret: spec.Secret{Name: name}})
	}
	return nil
}
