package cluster

import (
	"github.com/spf13/cobra"

	"mezzo/cli/internal/cmdutil"
)

// AdminCommand returns `mezzo admin`, with those of its subcommands that need only d.
func AdminCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use:   "admin",
		Short: "Back up, repair and inspect the cluster itself",
		Long: `Back up, repair and inspect the cluster itself. You don't need these commands to run applications.
Most of them need an admin's account, or root on a machine of the cluster.`,
		Example: "  mezzo admin backup create masters.backup\n  mezzo admin replog status\n  mezzo admin authority rotate",
	}, AuthorityCommand(d), LimitsCommand(d), ProfileCommand(d), RepositoryCommand(d))
}
