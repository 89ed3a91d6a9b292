package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"mezzo/agent"
	"mezzo/agent/shutdown"
	"mezzo/api/errs"
	"mezzo/containerizer/daemon"
)

// shutdownDir has the sockets of package shutdown.
var shutdownDir = filepath.Join(daemon.RunDir, "shutdown")

// prepareShutdownCommand returns `mezzo admin prepare-shutdown`.
func prepareShutdownCommand(p process) *cobra.Command {
	return &cobra.Command{
		Use: "prepare-shutdown -- AGENT_FLAG…", Short: "Stop this machine's tasks in order; systemd does this at each shutdown",
		Long: `Have this machine's agent stop its tasks and exit, and wait for that. The agent takes each task
out of traffic, and then gives it its stop signal and its grace period, within the agent's
--shutdown_timeout. A service stops after those that depend on it. Volumes are kept.

If no agent runs, the command starts one for this purpose, with the flags after "--".

With the package, ` + "`reboot` and `poweroff`" + ` run this command. With another init system, run it before
the network, the file systems and a local master stop. To empty a machine that stays on, use
` + "`mezzo drain`.",
		Example: "  sudo mezzo admin prepare-shutdown -- --config=/etc/mezzo/agent.conf",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return fmt.Errorf("add the agent's flags, as in `mezzo admin prepare-shutdown -- --config=/etc/mezzo/agent.conf`: %w", errs.Invalid)
			}
			return nil
		},
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, args []string) error {
			if os.Geteuid() != 0 {
				return fmt.Errorf("only root can stop this machine's tasks: use sudo: %w", errs.Forbidden)
			}
			program, err := os.Executable()
			if err != nil {
				return err
			}
			return shutdown.Prepare(c.Context(), shutdownDir, func() error {
				fmt.Fprintln(p.stderr, "No agent has stopped the tasks; starting one.")
				line := slices.Concat([]string{"agent"}, args, []string{"--recover=" + agent.RecoverShutdown})
				cmd := exec.CommandContext(c.Context(), program, line...)
				cmd.Env, cmd.Stderr = p.environ, p.stderr
				cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
				if err := cmd.Run(); err != nil {
					return fmt.Errorf("the agent has failed, so tasks may still run: %w", err)
				}
				return nil
			})
		},
	}
}
