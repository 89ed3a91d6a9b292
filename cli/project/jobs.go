package project

import (
	"context"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/logs"
	"mezzo/cli/origin"
)

// RunJobCommand returns `mezzo queue run`.
func RunJobCommand(d cmdutil.Deps) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "run JOB",
		Short: "Run a job of a Compose file now",
		Long: "Run a job of a Compose file now, wait until it ends, and print its log. It fails if the run does, or if the log is\n" +
			"incomplete. `mezzo run` submits a new job, and `mezzo queue retry` repeats such a job.",
		Example:           "  mezzo queue run backup",
		Args:              cmdutil.ArgCount("JOB: `mezzo queue` lists them", 1, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, resolve.ServiceNames),
	}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return once the run is saved")
	origin.AddFlag(cmd.Flags())
	scope := &services.Scope{}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		c, err := resolve.LoadCatalog(ctx, d, op, *scope)
		if err != nil {
			return err
		}
		s, err := c.FindService(args[0])
		if err != nil {
			return err
		}
		command := services.Command{Scope: s.Scope(), Verb: services.RunNow}
		if err := confirmCommands(ctx, d, op, NewAnswers(cmd.Flags()), []services.Command{command}); err != nil {
			return err
		}
		if _, err := op.Services().Do(ctx, command); err != nil {
			return explainRefusal(err)
		}
		run, err := resolve.AwaitRun(ctx, op, s.Scope(), func(run *services.Run) bool {
			op.Progress("started run %d of %s", run.Number, s)
			return !detach
		})
		if err != nil {
			return err
		}
		if o.JSON() {
			err = op.PrintAny(run)
		} else if !detach {
			err = logs.PrintAll(ctx, d, op, s.ReplicasOf(s.Service.Name, run.Tasks))
		}
		if run.Outcome != services.Succeeded && run.Outcome != services.InProgress {
			return failure.Failed.Errorf("run %d of %s %s: %s", run.Number, s, output.StateText(run.Outcome), output.OneLine(run.Message))
		}
		return err
	})
}
