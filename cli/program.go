package cli

import (
	"context"

	"github.com/spf13/cobra"

	"mezzo/cli/internal/cmdutil"
)

// These are the parts of package cmdutil that a program needs to run the commands, and to add its own.
type (
	Deps          = cmdutil.Deps          // the streams, environment and logins of the process
	Terminal      = cmdutil.Terminal      // a screen that a command refreshes
	Keyboard      = cmdutil.Keyboard      // an interactive terminal
	Membership    = cmdutil.Membership    // what this machine is in a cluster
	ProjectFlags  = cmdutil.ProjectFlags  // the flags before the command
	Cluster       = cmdutil.Cluster       // the flags that choose a cluster
	RewordedError = cmdutil.RewordedError // an error with another text
	ExitError     = cmdutil.ExitError     // an error with an exit code
)

// DefaultMaster is the address that commands use if nothing names a cluster.
const DefaultMaster = cmdutil.DefaultMaster

// CutProjectFlags returns the ProjectFlags before the command in a command line, and the line without them.
func CutProjectFlags(args []string) (p ProjectFlags, rest []string, err error) {
	return cmdutil.CutProjectFlags(args)
}

// Confirm gets the user's consent to a probable mistake. Without a terminal it fails, and names the flag that gives the consent.
func Confirm(ctx context.Context, d Deps, problem, question, flag string) error {
	return cmdutil.Confirm(ctx, d, problem, question, flag)
}

// PrintCommand makes cmd a command without arguments that needs no cluster. It calls printText, or with -o json prints value.
func PrintCommand(d Deps, cmd *cobra.Command, value any, printText func() error) *cobra.Command {
	return cmdutil.PrintCommand(d, cmd, value, printText)
}
