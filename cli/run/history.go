package run

import (
	"context"
	"fmt"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

func queueHistoryCommand(d cmdutil.Deps) *cobra.Command {
	var filter services.HistoryFilter
	var since string
	cmd := &cobra.Command{
		Use:   "history [NAME]",
		Short: "List the jobs that have ended, with what they reserved and used",
		Long: "List your team's jobs, arrays and gangs that have ended in the last 8 days, the latest first, or only those with a name.\n" +
			"WAITED is the time until the launch, and RAN sums the times of all tasks. CPU TIME and PEAK MEM are followed by what was reserved.\n" +
			"They are unknown if no agent has measured them, and marked with >= if some tasks were not measured.",
		Example: "  mezzo queue history\n  mezzo queue history --failed --since 24h\n  mezzo queue history frames -o json",
		Args:    cmdutil.ArgCount("", 0, 1),
	}
	cmd.Flags().BoolVar(&filter.Failed, "failed", false, "list only the jobs that have not succeeded")
	cmd.Flags().StringVar(&since, "since", "", "list only the jobs that ended since a `time`, or in the last 90m, 24h or 7d")
	cmd.Flags().StringVarP(&filter.User, "user", "u", "", "list only the jobs of this `account`")
	cmd.Flags().IntVar(&filter.Limit, "limit", 100, "list at most this `number` of jobs, up to 1000")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		filter.Name = append(args, "")[0]
		if since != "" {
			if filter.Since, err = resolve.ParseSince(since, d.Now()); err != nil {
				return err
			}
		}
		h, err := op.Services().JobHistory(ctx, "", filter)
		if err != nil {
			return fmt.Errorf("list the jobs that have ended: %w", err)
		}
		if filter.Name != "" && len(h.Jobs) == 0 {
			if _, scope, err := resolve.ProjectJobs(ctx, d, op, filter.Name); err == nil && scope.Service != "" {
				return failure.Invalid.Errorf("%s/%s is a job of a Compose file; `mezzo queue %[1]s/%[2]s` lists its runs",
					scope.Project, scope.Service)
			}
			if err := resolve.CheckElsewhere(ctx, op, o, resolve.AnyJob, filter.Name); err != nil {
				return err
			}
		}
		if o.JSON() {
			return op.PrintAny(h)
		}
		err = printSummaries(d.Stdout, d.Now(), h.Jobs...)
		if filter.Name != "" && len(h.Jobs) > 0 {
			advise(d, op, &h.Jobs[0])
		}
		if h.Omitted > 0 {
			op.Progress("%d more jobs are not shown; use --limit, --since, --failed or a name", h.Omitted)
		}
		if !h.Forgotten.IsZero() {
			when := readable.Ago(d.Now(), h.Forgotten)
			op.Progress("the team has had too many jobs to keep all; some that ended %s or earlier are forgotten", when)
		}
		return err
	})
}

// printSummaries prints how jobs have ended, and what they have used.
func printSummaries(w io.Writer, now time.Time, jobs ...services.OneOff) error {
	t := output.NewTable(w, "ID", "USER", "STATE", "ENDED", "WAITED", "RAN", "CPU TIME", "PEAK MEM", "DETAILS")
	for i := range jobs {
		job, u := &jobs[i], &jobs[i].Usage
		var ran, cpu, mem string
		if u.Tasks > 0 {
			ran = secondsText(u.RunSeconds)
			cpu, mem = usageTexts(u)
		}
		t.Row(job.ID, job.User, output.StateWord(job.State), readable.Ago(now, job.Ended),
			output.OrEmpty(*u != services.JobUsage{}, secondsText(u.WaitSeconds)), ran, cpu, mem, jobDetails(job))
	}
	return t.Flush()
}

// usageTexts returns the CPU time and the peak memory of a job, each with what was reserved.
func usageTexts(u *services.JobUsage) (cpu, mem string) {
	cpu, mem = "unknown", "unknown"
	atLeast := output.OrEmpty(u.Measured < u.Tasks, ">=")
	if u.CPUSeconds != nil {
		cpu = atLeast + secondsText(*u.CPUSeconds)
	}
	if u.PeakMemMB > 0 {
		mem = atLeast + readable.MiB(u.PeakMemMB)
	}
	return cpu + " of " + secondsText(u.ReservedCPUSeconds), mem + " of " + readable.MiB(u.ReservedMemMB)
}

// secondsText returns a text such as "0.4s", "75s", "12m" or "310h5m". CPU time is rarely counted in days.
func secondsText(s float64) string {
	switch minutes := int64(s / 60); {
	case s < 10:
		return strconv.FormatFloat(math.Round(10*s)/10, 'f', -1, 64) + "s"
	case minutes < 2:
		return fmt.Sprintf("%.0fs", s)
	case minutes < 120:
		return fmt.Sprintf("%dm", minutes)
	default:
		return fmt.Sprintf("%dh%dm", minutes/60, minutes%60)
	}
}

// shortIndexes returns a list of indexes that fits into a cell.
func shortIndexes(indexes fmt.Stringer) string { return readable.Cut(indexes.String(), 60) }
