package auth

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client/login"
)

const kubeconfigLong = `Print a kubeconfig, with which Spark, Airflow and kubectl run pods as jobs of your team.

The file contains no secret: its clients run this command to get your current token. With --token it
contains the token, for a machine without mezzo, and for Nextflow. That token expires when yours
does. After mezzo login --keep-secret, the token contains the account's secret, and does not expire.

The file names one master, which forwards to the leader. To outlast that master, give --server a name
that leads to all of them. mezzo has only pods, config maps and headless services, so Helm and operators
don't work; see docs/guides/pods.md.`

const kubeconfigExample = `  mezzo context kubeconfig > mezzo.kubeconfig
  mezzo context kubeconfig --team=shop --token --server=masters.example:5050`

// kubeFields is a JSON object in a kubeconfig, which clients read as YAML.
type kubeFields = map[string]any

// KubeconfigCommand returns `mezzo context kubeconfig`.
func KubeconfigCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use: "kubeconfig", Short: "Print a kubeconfig for Spark, Airflow and kubectl", Long: kubeconfigLong, Example: kubeconfigExample,
		Args: cmdutil.NoArgs,
	}
	server := cmd.Flags().String("server", "", "the `HOST:PORT` at which clients reach a master (default: the leader)")
	embed := cmd.Flags().Bool("token", false, "put your token into the file")
	credential := cmd.Flags().Bool("credential", false, "print only your token, in the form that the file's clients read")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, _ []string) error {
		team, err := op.Team(ctx)
		if err != nil {
			return err
		}
		l := op.Logins.InUse()
		if *credential {
			status := kubeFields{"token": kubeToken(l)}
			if !l.Expires.IsZero() {
				status["expirationTimestamp"] = l.Expires.UTC()
			}
			return op.PrintAny(kubeFields{"apiVersion": execVersion, "kind": "ExecCredential", "status": status})
		}
		if team == "" || strings.Contains(team, "/") {
			return failure.Invalid.Errorf("a namespace is a team whose name has no slash; choose one with --team")
		}
		leader, err := leaderAddress(ctx, op, l)
		if err != nil {
			return err
		}
		user, err := kubeUser(l, team, *embed)
		if err != nil {
			return err
		}
		return op.PrintAny(kubeconfig(l, cmp.Or(*server, leader), team, user))
	})
}

// leaderAddress returns the address at which the user reaches the leader. A trusted user on a master's machine may connect
// through 127.0.0.1, so for that user leaderAddress returns the leader's advertised address instead.
func leaderAddress(ctx context.Context, op *cmdutil.Operator, l login.Login) (string, error) {
	if l.Name != "" || l.Token == "" {
		return op.Client.Leader(ctx)
	}
	var cluster discovery.Cluster
	if err := op.Exchange(ctx, discovery.Path, nil, &cluster); err != nil {
		return "", err
	}
	if len(cluster.Masters) == 0 {
		return op.Client.Leader(ctx)
	}
	return cluster.Masters[0], nil // the leader has answered, and each master lists itself first
}

const execVersion = "client.authentication.k8s.io/v1"

// kubeToken returns the bearer token with which Kubernetes's clients log in as l, or "" if the cluster has no tokens.
func kubeToken(l login.Login) string {
	if l.KeepsSecret() {
		return services.SecretTokenPrefix + base64.StdEncoding.EncodeToString([]byte(l.Principal+":"+l.Secret))
	}
	return l.Token
}

// kubeUser returns how the clients of a kubeconfig log in.
func kubeUser(l login.Login, team string, embed bool) (kubeFields, error) {
	token := kubeToken(l)
	switch {
	case token == "" && l.Secret == "":
		return kubeFields{}, nil
	case token == "" && !embed:
		return nil, failure.Unsupported.Errorf("this cluster has no tokens; add --token to put your password into the file")
	case token == "":
		return kubeFields{"username": l.Principal, "password": l.Secret}, nil
	case embed:
		return kubeFields{"token": token}, nil
	}
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w; use --token", err)
	}
	// Pin the cluster. Otherwise, after the user switches contexts, clients would send another cluster's token to this master.
	target := kubeFields{"name": "MEZZO_CONTEXT", "value": l.Name}
	other := kubeFields{"name": "MEZZO_MASTER", "value": ""}
	if l.Name == "" {
		other["value"] = strings.Join(l.Masters, ",")
	}
	return kubeFields{"exec": kubeFields{
		"apiVersion": execVersion, "command": program, "args": []string{"context", "kubeconfig", "--credential", "--team=" + team},
		"env": []kubeFields{target, other}, "interactiveMode": "Never",
	}}, nil
}

func kubeconfig(l login.Login, server, team string, user kubeFields) kubeFields {
	address := cmdutil.WithoutSchemes(server) + services.PodsPrefix
	cluster := kubeFields{"server": "http://" + address}
	if l.Authority != "" {
		cluster = kubeFields{"server": "https://" + address, "certificate-authority-data": []byte(l.Authority)}
	}
	const name = "mezzo"
	return kubeFields{
		"apiVersion": "v1", "kind": "Config", "current-context": name,
		"clusters": []kubeFields{{"name": name, "cluster": cluster}},
		"users":    []kubeFields{{"name": name, "user": user}},
		"contexts": []kubeFields{{"name": name, "context": kubeFields{"cluster": name, "user": name, "namespace": team}}},
	}
}
