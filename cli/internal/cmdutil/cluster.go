package cmdutil

import (
	"context"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/output"
)

// Cluster lets a command outside this package choose its cluster as the others do: by --master, --context,
// the environment, or the current context.
type Cluster struct{ flags ClusterFlags }

// AddFlags adds --master and --context to cmd.
func (c *Cluster) AddFlags(cmd *cobra.Command, d Deps) { c.flags.Add(cmd, d) }

// IsNamed reports whether one of the flags is set.
func (c *Cluster) IsNamed() bool { return c.flags != ClusterFlags{} }

// Select makes d.HTTP use the cluster's login, and returns the addresses of its masters.
func (c *Cluster) Select(d Deps) ([]string, error) {
	_, zooKeeper, err := c.flags.WithEnv(d.Env).connect(d)
	if zooKeeper {
		return nil, failure.Invalid.Errorf("--master: this command needs the masters' own addresses, not those of ZooKeeper")
	}
	if err != nil {
		return nil, err
	}
	return d.Logins.Masters(), nil
}

// DescribeCluster returns a text such as "the cluster prod at 10.0.0.1:5050".
func DescribeCluster(ctx context.Context, op *Operator) (string, error) {
	cluster, leader, err := op.Client.Cluster(ctx)
	return output.OneLine("the cluster " + output.OrEmpty(cluster.Name != "", cluster.Name+" ") + "at " + leader), err
}
