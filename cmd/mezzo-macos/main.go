// Command mezzo-macos is `mezzo` for a Mac: the commands that call a cluster. The daemons, and the commands that work
// on their files, need Linux and only say so. This program also builds on Linux, where its test runs.
package main

import (
	"context"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/failure"
	"mezzo/cli"
	"mezzo/cli/cluster"
	"mezzo/cmd/internal/program"
)

// The linker sets version to that of cmd/mezzo.
var version = "unknown"

func main() { os.Exit(run(os.Args[1:], program.Connect())) }

func run(args []string, d cli.Deps) int {
	return program.Run(args, d.Stderr, func(project cli.ProjectFlags, stderr io.Writer) *cobra.Command {
		d.Project, d.Stderr = project, stderr
		d = program.WithLogins(d, nil /* findSocket */)
		top := linuxOnly("master", "agent", "local", "init", "join", "token", "config", "doctor")
		admin := append(linuxOnly("replog", "state"), cluster.BackupCommand(d, refuseRestore))
		return program.Root(d, version, top, admin)
	})
}

// linuxOnly returns a placeholder for each of these commands of cmd/mezzo, which says that the command needs Linux.
func linuxOnly(names ...string) (commands []*cobra.Command) {
	for _, name := range names {
		commands = append(commands, &cobra.Command{
			Use: name, Short: "Only on Linux", DisableFlagParsing: true, Args: cobra.ArbitraryArgs,
			RunE: func(c *cobra.Command, _ []string) error {
				return needsLinux(strings.TrimPrefix(c.CommandPath(), "mezzo "))
			},
		})
	}
	return commands
}

func refuseRestore(context.Context, cluster.RestoreOptions, func() (io.ReadCloser, error)) (backup.Restore, error) {
	return backup.Restore{}, needsLinux("admin backup restore")
}

func needsLinux(command string) error {
	return failure.Unsupported.Errorf("`mezzo %s` needs Linux: run it on a machine of the cluster, or in a Linux VM. "+
		"To use a cluster from this Mac, run `mezzo login`", command)
}
