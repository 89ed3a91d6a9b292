package cli

import (
	"github.com/spf13/cobra"

	"mezzo/cli/auth"
	"mezzo/cli/cluster"
	"mezzo/cli/clusterfile"
	"mezzo/cli/describe"
	"mezzo/cli/framework"
	"mezzo/cli/image"
	"mezzo/cli/logs"
	"mezzo/cli/machine"
	"mezzo/cli/project"
	"mezzo/cli/registry"
	"mezzo/cli/role"
	"mezzo/cli/run"
	"mezzo/cli/secret"
	"mezzo/cli/selftest"
	"mezzo/cli/site"
	"mezzo/cli/task"
	"mezzo/cli/volume"
	"mezzo/cli/webhook"
)

// Commands returns the commands that need only d. A program passes the subcommands of `mezzo admin` that need more, such as
// cluster.BackupCommand.
func Commands(d Deps, admin ...*cobra.Command) []*cobra.Command {
	return resolveNames(d,
		with(cluster.AdminCommand(d), admin...),
		with(auth.TeamCommand(d), role.UsageCommand(d), webhook.Command(d)),
		with(auth.ContextCommand(d), auth.KubeconfigCommand(d)),
		auth.UserCommand(d), auth.WhoamiCommand(d), auth.LoginCommand(d), auth.LogoutCommand(d),
		cluster.AuditCommand(d), cluster.NetworkCommand(d), cluster.UICommand(d),
		clusterfile.ApplyCommand(d), clusterfile.ExportCommand(d),
		describe.Command(d),
		with(framework.Command(d), framework.ExplainCommand(d)),
		with(image.Command(d), registry.Command(d)),
		logs.Command(d),
		machine.AgentsCommand(d), machine.DrainCommand(d),
		project.UpCommand(d), project.ServicesCommand(d), project.ScaleCommand(d), project.RestartCommand(d),
		project.RollbackCommand(d), project.DownCommand(d), project.StopCommand(d),
		project.StartCommand(d), project.PullCommand(d), project.ReleasesCommand(d),
		with(role.Command(d), role.QuotaCommand(d), role.WeightsCommand(d)),
		run.Command(d), with(run.QueueCommand(d), project.RunJobCommand(d)), run.MPIRunCommand(d),
		secret.Command(d), secret.VariablesCommand(d),
		task.PsCommand(d), task.TopCommand(d), task.AttachCommand(d), task.ExecCommand(d),
		task.CpCommand(d), task.PortForwardCommand(d), task.KillCommand(d),
		volume.RecoverCommand(d), volume.Command(d),
		selftest.Command(d),
		site.Command(d),
	)
}

// Frequent returns the command with that name if scripts often call it in a loop, and otherwise nil. Such a command works without the
// others, whose flags and texts would take a tenth of its time.
func Frequent(d Deps, name string) *cobra.Command {
	switch name {
	case "ps":
		return resolveNames(d, task.PsCommand(d))[0]
	case "logs":
		return resolveNames(d, logs.Command(d))[0]
	case "exec":
		return resolveNames(d, task.ExecCommand(d))[0]
	}
	return nil
}

// with adds subcommands to parent, and returns parent.
func with(parent *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	parent.AddCommand(subcommands...)
	return parent
}
