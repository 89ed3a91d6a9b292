// Package registry has `mezzo image registry`, which manages a team's logins for image registries. They are secrets; see package
// registrylogin.
package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/registrylogin"
	"mezzo/api/mezzo/teams"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// Command returns `mezzo image registry`.
func Command(d cmdutil.Deps) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use:   "registry",
		Short: "Give your team credentials for private images",
		Long: `Give your team credentials for a registry. Its services, its jobs and ` + "`mezzo run`" + ` then pull private images
from there. The masters store the credentials as a secret, and no command prints them.`,
		Example: "  mezzo image registry login ghcr.io\n  mezzo image registry ls\n  mezzo image registry rm ghcr.io",
	}, loginCommand(d), listCommand(d), removeCommand(d))
}

func loginCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "login REGISTRY",
		Short: "Store credentials for a registry, for your whole team",
		Long: `Store credentials for a registry, for your whole team. They replace any earlier ones.

The command takes the credentials that ` + "`docker login` or `podman login`" + ` has stored on this machine, also in a
credential helper. With --username, it reads a password or token from the terminal or from stdin instead.

Any member of the team can give the credentials to a task and so read them, so prefer a token that
may only pull. When the token expires, agents still start the images that they have pulled for the
team.`,
		Example: `  docker login ghcr.io && mezzo image registry login ghcr.io
  echo "$TOKEN" | mezzo image registry login ghcr.io --username deploy --password-stdin
  mezzo image registry login docker.io --authfile - < config.json`,
		Args: cmdutil.ArgCount("REGISTRY, such as ghcr.io or docker.io", 1, 1),
	}
	var from source
	cmd.Flags().StringVar(&from.user, "username", "", "log in as this `user`, and ask for the password")
	cmd.Flags().BoolVar(&from.stdin, "password-stdin", false, "read the password of --username from stdin")
	cmd.Flags().StringVar(&from.file, "authfile", "", "take the credentials from this config.json or auth.json `file`; - is stdin")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		registry, err := registrylogin.Parse(args[0])
		if err != nil {
			return err
		}
		cluster, err := cmdutil.DescribeCluster(ctx, op)
		if err != nil {
			return err
		}
		l, origin, err := from.read(d, registry)
		if err != nil {
			return err
		}
		value, _ := json.Marshal(map[string]any{"auths": map[string]login{registrylogin.ConfigKey(registry): l}}) // strings can't fail
		put := &master.Call_PutSecret{Name: new(registrylogin.SecretName(registry)), Value: value}
		if _, err := op.Call(ctx, &master.Call{Type: master.Call_PUT_SECRET.Enum(), PutSecret: put}); err != nil {
			return fmt.Errorf("store the credentials for %s: %w", registry, err)
		}
		if o.JSON() {
			return op.PrintAny(map[string]string{"registry": registry, "username": l.Username})
		}
		_, err = fmt.Fprintf(d.Stdout, "Your team now pulls from %s as the user %s, on %s.\n", registry, output.OneLine(origin), cluster)
		return err
	})
}

// row describes a stored login.
type row struct {
	Team     string    `json:"team"`
	Registry string    `json:"registry"`
	Stored   time.Time `json:"stored"`
}

func listCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List the registries that your team has credentials for", Args: cmdutil.NoArgs}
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
		rows := []row{}
		for _, s := range resp.GetGetSecrets().GetSecrets() {
			r := row{teams.Of(s.GetPrincipal()), registrylogin.OfSecret(s.GetName()), time.Unix(0, s.GetUpdated().GetNanoseconds())}
			if r.Team != "" && r.Registry != "" {
				rows = append(rows, r)
			}
		}
		rows = cmdutil.KeepListed(op, team, rows, func(r row) string { return teams.Principal(r.Team) })
		if o.JSON() {
			return op.PrintAny(map[string]any{"registries": rows})
		}
		w := output.NewTable(d.Stdout, "TEAM", "REGISTRY", "STORED")
		for _, r := range rows {
			w.Row(r.Team, r.Registry, r.Stored.Format(time.DateTime))
		}
		return w.Flush()
	})
}

func removeCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm REGISTRY", Short: "Remove your team's credentials for a registry",
		Long:    "Remove your team's credentials for a registry. Agents still start the images that they have pulled for the team.",
		Example: "  mezzo image registry rm ghcr.io", Args: cmdutil.ArgCount("REGISTRY: `mezzo image registry ls` lists them", 1, 1),
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, args []string) error {
		registry, err := registrylogin.Parse(args[0])
		if err != nil {
			return err
		}
		remove := &master.Call_RemoveSecret{Name: new(registrylogin.SecretName(registry))}
		_, err = op.Call(ctx, &master.Call{Type: master.Call_REMOVE_SECRET.Enum(), RemoveSecret: remove})
		if errors.Is(err, errs.NotFound) {
			return failure.NotFound.Errorf("your team has no credentials for %s; `mezzo image registry ls` lists its registries", registry)
		}
		return err
	})
}
