package run

import (
	"context"
	"math"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

func queueHoldCommand(d cmdutil.Deps) *cobra.Command {
	return changeCommand(d, "ON HOLD", &cobra.Command{
		Use:   "hold JOB...",
		Short: "Keep waiting jobs from starting until they are released",
		Long: "Put waiting jobs on hold: they don't start until `mezzo queue release`, and other jobs pass them.\n" +
			"The running elements of an array keep running, and their retries wait. `mezzo run --hold` submits a job on hold.",
		Example: "  mezzo queue hold render\n  mezzo queue hold render.17",
	}, func(context.Context, *cmdutil.Operator) (services.OneOffChange, error) {
		return services.OneOffChange{Hold: new(true)}, nil
	})
}

func queueReleaseCommand(d cmdutil.Deps) *cobra.Command {
	return changeCommand(d, "RELEASED", &cobra.Command{
		Use:     "release JOB...",
		Short:   "Let jobs start that are on hold",
		Long:    "Let jobs start that are on hold. They keep their age, and so their place in the queue.",
		Example: "  mezzo queue release render",
	}, func(context.Context, *cmdutil.Operator) (services.OneOffChange, error) {
		return services.OneOffChange{Hold: new(false)}, nil
	})
}

// changeFlags are the flags of `mezzo queue change`.
type changeFlags struct {
	sizeSpec
	priority, retries, parallel int
	timeout, expire             time.Duration
	after, afterAny             []string
	noAfter, preemptible        bool
}

func queueChangeCommand(d cmdutil.Deps) *cobra.Command {
	var c changeFlags
	cmd := &cobra.Command{
		Use:   "change [flags] JOB...",
		Short: "Change the priority, the size or the other terms of waiting jobs",
		Long: "Change waiting jobs. They keep their ID, their age and what you don't name.\n" +
			"The running elements of an array get the change with their next retry. So does a running job, with --preemptible alone.\n" +
			"You need the permissions to submit such a job, and it keeps those of its submitter.",
		Example: "  mezzo queue change --priority 10 render\n  mezzo queue change --mem 8GiB --timeout 4h train\n" +
			"  mezzo queue change --parallel 20 render\n  mezzo queue change --after render --after-any clean film",
	}
	f := cmd.Flags()
	f.IntVar(&c.priority, "priority", 0, "start before your team's jobs with a lower `number`; from -1000 to 1000")
	f.IntVar(&c.retries, "retries", 0, "after a failure, start the command again, up to this `number` of times in all")
	f.BoolVar(&c.preemptible, "preemptible", false, "run the job only on idle capacity; --preemptible=false makes it ordinary again")
	f.IntVar(&c.parallel, "parallel", 0, "run at most this `number` of an array's elements at one time; 0 removes the limit")
	f.DurationVar(&c.timeout, "timeout", 0, "end the task after it has run for this `time`; 0 removes the limit")
	f.DurationVar(&c.expire, "expire", 0, "drop the job if it has not started this `time` after its submission; 0 removes the limit")
	f.StringVar(&c.cpus, "cpus", "", "`number` of CPUs reserved; a limit that was equal to the old number follows")
	f.StringVar(&c.mem, "mem", "", "`amount` of memory reserved, such as 512MiB; a limit that was equal to the old amount follows")
	f.StringVar(&c.cpuLimit, "cpu-limit", "", "maximum CPUs that the task may use: a `number`, or none for no limit")
	f.StringVar(&c.memLimit, "mem-limit", "", "maximum memory that the task may use: an `amount` like --mem, or none for no limit")
	f.StringArrayVar(&c.after, "after", nil, "replace the prerequisites: start only after this `JOB` has succeeded; can be repeated")
	f.StringArrayVar(&c.afterAny, "after-any", nil, "like --after, but start after this `JOB` has ended in any way")
	f.BoolVar(&c.noAfter, "no-after", false, "remove all prerequisites")
	return changeCommand(d, "CHANGED", cmd, func(ctx context.Context, op *cmdutil.Operator) (services.OneOffChange, error) {
		return c.request(ctx, op, f)
	})
}

// ifGiven returns a pointer to value if the user has given the flag, and otherwise nil.
func ifGiven[T any](f *pflag.FlagSet, flag string, value T) *T {
	if f.Changed(flag) {
		return &value
	}
	return nil
}

// request returns the change that the flags describe, without an ID.
func (c *changeFlags) request(ctx context.Context, op *cmdutil.Operator, f *pflag.FlagSet) (req services.OneOffChange, err error) {
	var size spec.Size
	if err := (&taskSpec{sizeSpec: c.sizeSpec}).applySize(&size); err != nil {
		return req, err
	}
	req = services.OneOffChange{
		Priority: ifGiven(f, "priority", c.priority), Retries: ifGiven(f, "retries", c.retries), Parallel: ifGiven(f, "parallel", c.parallel),
		TimeLimit: ifGiven(f, "timeout", spec.Duration(c.timeout)), Expire: ifGiven(f, "expire", spec.Duration(c.expire)),
		CPUMilli: ifGiven(f, "cpus", size.CPUMilli), CPULimitMilli: ifGiven(f, "cpu-limit", size.CPULimitMilli),
		MemMB: ifGiven(f, "mem", size.MemMB), MemLimitMB: ifGiven(f, "mem-limit", size.MemLimitMB),
		Preemptible: ifGiven(f, "preemptible", c.preemptible),
	}
	if c.noAfter && len(c.after)+len(c.afterAny) > 0 {
		return req, failure.Invalid.Errorf("--no-after can't be combined with --after or --after-any")
	}
	if req.After, err = prerequisites(ctx, op, c.after, c.afterAny); err != nil {
		return req, err
	}
	if c.noAfter {
		req.After = []services.Prerequisite{}
	}
	if req.SetsOnlyHold() {
		return req, failure.Invalid.Errorf("nothing to change: add a flag such as --priority, --timeout or --mem")
	}
	return req, nil
}

// changeCommand completes a command that sends one request for each of its jobs. It prints the word done for each.
func changeCommand(
	d cmdutil.Deps, done string, cmd *cobra.Command, request func(context.Context, *cmdutil.Operator) (services.OneOffChange, error),
) *cobra.Command {
	cmd.Long += "\n\n" + resolve.JobNaming
	cmd.Args = cmdutil.ArgCount(missingJob, 1, math.MaxInt)
	cmd.ValidArgsFunction = cmdutil.CompleteArguments(d, math.MaxInt, resolve.JobNames)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		req, err := request(ctx, op)
		if err != nil {
			return err
		}
		return eachJob(ctx, d, op, cmd.Name(), args, func(id string) error {
			req.ID = id
			job, err := op.Services().ChangeOneOff(ctx, req)
			if err != nil {
				return err
			}
			if !job.Ended.IsZero() {
				return printJob(d, op, o, job, output.StateWord(job.State))
			}
			return printJob(d, op, o, job, done)
		})
	})
}
