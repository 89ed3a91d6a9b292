package role

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/dailyusage"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// UsageCommand returns `mezzo team usage`, which shows what teams have reserved and used on each day.
func UsageCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "Show what each team has reserved, used and borrowed, by day",
		Long: `Show what each team has reserved and really used on each day (UTC), for up to a year.

CPUs and devices are in hours, and memory is in GiB-hours: 2 GiB for 3 hours are 6.
You see all your teams, and an admin sees all; --team chooses one.

BORROWED is what preemptible jobs ran on without a reservation. USED includes their usage.
PREEMPTIONS counts the preempted tasks, and CPU-H LOST is the CPU time that they had used.

A row with a gap lacks measurements, so its true amounts may be higher.
"?" stands for an amount of which nothing is known, and ">=" marks one that
was counted only in part, before release 0.3.0.

--oversized instead lists the services and jobs that reserve at least twice what they need,
the largest waste first, each with a suggested size.`,
		Example: `  mezzo team usage
  mezzo team usage --oversized
  mezzo team usage --team shop --from 2026-01-01
  mezzo team usage --from 2026-11-01 --to 2026-11-30 -o csv > november.csv`,
		Args:        cmdutil.NoArgs,
		Annotations: map[string]string{cmdutil.FormatAnnotation: "csv"},
	}
	from := cmd.Flags().String("from", "", "the first `day`, such as 2026-11-01; by default the report has 30 days")
	to := cmd.Flags().String("to", "", "the last `day`; by default today")
	oversized := cmd.Flags().Bool("oversized", false, "list the services and jobs that reserve far more than they use, with a suggested size")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		if *oversized && (*from+*to != "" || o.Output == "csv") {
			return failure.Invalid.Errorf("--oversized covers the last 8 days, and can't be combined with --from, --to or -o csv")
		}
		if *oversized {
			return listOversized(ctx, d, op, o)
		}
		report, err := op.Client.DailyUsage(ctx, o.Team, *from, *to)
		if err != nil {
			return op.Advise(err)
		}
		if o.Team != "" && len(report.Days) == 0 { // The usage of a team outlasts the team, so only an empty report suggests a typo.
			_, err = op.Team(ctx)
		}
		switch {
		case err != nil:
			return err
		case o.JSON():
			return op.PrintAny(report)
		case o.Output == "csv":
			return report.WriteCSV(d.Stdout)
		}
		return errors.Join(printUsage(d, report), printGaps(d, report))
	})
}

func printUsage(d cmdutil.Deps, r *dailyusage.Report) error {
	if len(r.Days) == 0 {
		_, err := fmt.Fprintf(d.Stderr, "No usage is recorded from %s to %s.\n", output.OneLine(r.From), output.OneLine(r.To))
		return err
	}
	w := output.NewTable(d.Stdout, "DAY", "TEAM", "CPU-H RESERVED", "USED", "BORROWED", "GIB-H RESERVED", "USED", "BORROWED",
		"PREEMPTIONS", "CPU-H LOST", "DEVICE-H", "GAP")
	for _, row := range slices.Concat(r.Days, r.Totals) {
		day, gap := row.Day, "-"
		if day == "" {
			day = "total"
		}
		if row.Gap {
			gap = "yes"
		}
		if row.UnmeasuredTaskHours > 0 {
			gap += ": " + hoursText(&row.UnmeasuredTaskHours) + " task-h unmeasured"
		}
		atLeast := func(amount *float64) string {
			if !row.BorrowingPartial || amount == nil {
				return hoursText(amount)
			}
			return fmt.Sprintf(">=%.2f", *amount)
		}
		w.Row(day, row.Team, hoursText(row.ReservedCPUHours), hoursText(row.UsedCPUHours), atLeast(row.BorrowedCPUHours),
			hoursText(row.ReservedGiBHours), hoursText(row.UsedGiBHours), atLeast(row.BorrowedGiBHours),
			strings.TrimSuffix(atLeast(row.Preemptions), ".00"), atLeast(row.PreemptedCPUHours), devicesText(row), gap)
	}
	return w.Flush()
}

// hoursText never rounds an amount to zero.
func hoursText(hours *float64) string {
	switch {
	case hours == nil:
		return "?"
	case *hours > 0 && *hours < 0.01:
		return "<0.01"
	}
	return strconv.FormatFloat(*hours, 'f', 2, 64)
}

func devicesText(row dailyusage.Row) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(row.ReservedDeviceHours)) {
		parts = append(parts, name+"="+hoursText(new(row.ReservedDeviceHours[name])))
	}
	switch {
	case len(parts) > 0:
		return strings.Join(parts, ",")
	case row.ReservedCPUHours == nil:
		return "?"
	}
	return "-"
}

var gapTexts = map[dailyusage.GapReason]string{
	dailyusage.Silent:   "has not reported; the gap closes if it does",
	dailyusage.OldAgent: "does not add up usage; upgrade it",
	dailyusage.Lost:     "has sums that were lost",
}

// printGaps explains the latest gaps.
func printGaps(d cmdutil.Deps, r *dailyusage.Report) error {
	const shown, layout = 10, "2006-01-02 15:04"
	var b strings.Builder
	for _, g := range r.Gaps[max(0, len(r.Gaps)-shown):] {
		who := "an agent"
		if g.Host != "" {
			who = "the agent on " + output.OneLine(g.Host)
		}
		fmt.Fprintf(&b, "Gap from %s to %s UTC: %s %s.\n", g.From.UTC().Format(layout), g.To.UTC().Format(layout), who, gapTexts[g.Reason])
	}
	if len(r.Gaps) > shown {
		b.WriteString("`mezzo team usage -o json` lists the earlier gaps.\n")
	}
	if d.Now().Sub(r.AsOf) > time.Minute {
		fmt.Fprintf(&b, "Usage after %s UTC is not in this report yet.\n", r.AsOf.UTC().Format(layout))
	}
	_, err := fmt.Fprint(d.Stderr, b.String())
	return err
}
