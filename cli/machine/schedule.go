package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/maintenance"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

const scheduleExample = `  mezzo maintenance schedule host1 host2 --start=2h --duration=30m`

// scheduleCommand returns `mezzo maintenance schedule`. The API can only replace the schedule as a
// whole, so the command reads it, moves the machines into a new window, and writes it back.
func scheduleCommand(d cmdutil.Deps) *cobra.Command {
	var start string
	var duration time.Duration
	var force bool
	cmd := &cobra.Command{
		Use:   "schedule [MACHINE...]",
		Short: "Schedule maintenance of machines, or show the schedule",
		Long: `Schedule maintenance of machines. This replaces an earlier schedule of the same machines.
If the command fails for one machine, it schedules none. Without MACHINE, it prints the
schedule.

If two operators change the schedule at the same moment, one of the changes can be lost.

` + machineLong,
		Example: scheduleExample + `
  mezzo maintenance schedule host1 --start='2026-01-31 22:00'
  mezzo maintenance schedule`,
		Args:              cmdutil.ArgCount("", 0, math.MaxInt),
		ValidArgsFunction: cmdutil.CompleteArguments(d, math.MaxInt, machineHosts),
	}
	cmd.Flags().StringVar(&start, "start", "0s", "`when` maintenance begins: a time, or a duration from now")
	cmd.Flags().DurationVar(&duration, "duration", 0, "how long maintenance takes (default: unknown)")
	cmd.Flags().BoolVar(&force, "force", false, "schedule machines even if no agent runs on them")
	for _, flag := range []string{"start", "duration"} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if len(args) == 0 {
			if cmd.Flags().Changed("start") || cmd.Flags().Changed("duration") || force {
				return fmt.Errorf("missing MACHINE: `mezzo agents` lists where agents run; usage: %s", cmd.UseLine())
			}
			return printSchedule(ctx, d, op, o)
		}
		from, err := parseTime(start, d.Now())
		if err != nil {
			return fmt.Errorf("--start %q: %w", start, err)
		}
		w := &maintenance.Window{Unavailability: &v1.Unavailability{Start: &v1.TimeInfo{Nanoseconds: proto.Int64(from.UnixNano())}}}
		if cmd.Flags().Changed("duration") {
			if duration <= 0 {
				return fmt.Errorf("--duration %v: must be positive", duration)
			}
			w.Unavailability.Duration = &v1.DurationInfo{Nanoseconds: proto.Int64(duration.Nanoseconds())}
		}
		m, err := loadMachines(ctx, op, args...)
		if err != nil {
			return err
		}
		if w.MachineIds, err = m.resolveForSchedule(args, force); err != nil {
			return err
		}
		if err := updateSchedule(ctx, op, append(withoutMachines(m.windows, w.MachineIds), w)); err != nil {
			return fmt.Errorf("schedule maintenance of %s: %w", machineNames(w.MachineIds), err)
		}
		return printSchedule(ctx, d, op, o)
	})
}

// resolveForSchedule returns the machines that refs identify, without duplicates. A machine that the
// master does not know is an error unless force is set.
func (m *machineIndex) resolveForSchedule(refs []string, force bool) ([]*v1.MachineID, error) {
	var out []*v1.MachineID
	for _, ref := range refs {
		id, err := m.find(ref)
		if errors.Is(err, errNoMachine) {
			if !force {
				return nil, m.unknownError(ref, "to schedule it anyway, add --force")
			}
			id, err = parseMachine(ref)
		}
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(out, func(other *v1.MachineID) bool { return machineName(other) == machineName(id) }) {
			out = append(out, id)
		}
	}
	return out, nil
}

// parseTime parses a time, or a duration from now.
func parseTime(text string, now time.Time) (time.Time, error) {
	// Try a duration first, and then each layout until one succeeds.
	d, err := time.ParseDuration(text)
	t := now.Add(d)
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if err != nil {
			t, err = time.ParseInLocation(layout, text, now.Location())
		}
	}
	switch {
	case err != nil:
		return t, errors.New("want a time, as in '2026-01-31 22:00' or 2026-01-31T22:00:00Z, or a duration from now, as in 2h")
	case t.Before(time.Unix(0, 0)) || t.Year() > 2261: // the API counts nanoseconds in 64 bits
		return t, fmt.Errorf("year %d: must be between 1970 and 2261", t.Year())
	}
	return t, nil
}

// withoutMachines returns a copy of windows with the given machines removed. It drops windows that
// become empty.
func withoutMachines(windows []*maintenance.Window, ids []*v1.MachineID) []*maintenance.Window {
	var out []*maintenance.Window
	for _, w := range windows {
		rest := &maintenance.Window{Unavailability: w.GetUnavailability()}
		for _, id := range w.GetMachineIds() {
			if !slices.ContainsFunc(ids, func(other *v1.MachineID) bool { return machineName(other) == machineName(id) }) {
				rest.MachineIds = append(rest.MachineIds, id)
			}
		}
		if len(rest.GetMachineIds()) > 0 {
			out = append(out, rest)
		}
	}
	return out
}

func updateSchedule(ctx context.Context, op *cmdutil.Operator, windows []*maintenance.Window) error {
	_, err := op.Call(ctx, &master.Call{
		Type:                      master.Call_UPDATE_MAINTENANCE_SCHEDULE.Enum(),
		UpdateMaintenanceSchedule: &master.Call_UpdateMaintenanceSchedule{Schedule: &maintenance.Schedule{Windows: windows}},
	})
	return err
}

func machineNames(ids []*v1.MachineID) string {
	var names []string
	for _, id := range ids {
		names = append(names, machineName(id))
	}
	return strings.Join(names, ", ")
}

// printSchedule prints the maintenance windows, the earliest first.
func printSchedule(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options) error {
	resp, err := op.Get(ctx, master.Call_GET_MAINTENANCE_SCHEDULE)
	if err != nil {
		return err
	}
	if o.JSON() {
		return op.Print(resp.GetGetMaintenanceSchedule().GetSchedule())
	}
	windows := resp.GetGetMaintenanceSchedule().GetSchedule().GetWindows()
	slices.SortStableFunc(windows, func(a, b *maintenance.Window) int {
		return cmp.Compare(a.GetUnavailability().GetStart().GetNanoseconds(), b.GetUnavailability().GetStart().GetNanoseconds())
	})
	w := output.NewTable(d.Stdout, "START", "BEGINS", "LASTS", "MACHINES")
	for _, win := range windows {
		when := win.GetUnavailability()
		w.Row(startText(when), relativeStartText(d.Now(), when), durationText(when), machineNames(win.GetMachineIds()))
	}
	return w.Flush()
}

func startText(u *v1.Unavailability) string {
	return output.TimeFromInfo(u.GetStart()).UTC().Format(time.RFC3339)
}

// relativeStartText returns how far away the start is, such as "in 2h" or "5m ago".
func relativeStartText(now time.Time, u *v1.Unavailability) string {
	start := output.TimeFromInfo(u.GetStart())
	if start.After(now) {
		return "in " + readable.Age(start, now)
	}
	return readable.Ago(now, start)
}

func durationText(u *v1.Unavailability) string {
	if u.GetDuration() == nil {
		return ""
	}
	return time.Duration(u.GetDuration().GetNanoseconds()).String()
}

func clearCommand(d cmdutil.Deps) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "clear {MACHINE... | --all}",
		Short: "Remove machines from the schedule",
		Long: `Remove machines from the maintenance schedule. If the command fails for one machine, it
removes none. For machines that are DOWN, use ` + "`mezzo maintenance stop`" + ` instead.

` + machineLong,
		Example: `  mezzo maintenance clear host1
  mezzo maintenance clear --all`,
		Args:              cmdutil.ArgCount(cmdutil.MissingMachine, 0, math.MaxInt),
		ValidArgsFunction: cmdutil.CompleteArguments(d, math.MaxInt, scheduledMachines(false /* down */)),
	}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "remove all machines that are not down")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		switch {
		case all && len(args) > 0:
			return fmt.Errorf("clear: use MACHINE or --all, not both; see `%s --help`", cmd.CommandPath())
		case !all && len(args) == 0:
			return fmt.Errorf("missing %s; --all removes all; usage: %s", cmdutil.MissingMachine, cmd.UseLine())
		}
		m, err := loadMachines(ctx, op, args...)
		if err != nil {
			return err
		}
		// Only one of the two loops adds machines: the first with --all, the second with arguments.
		var ids []*v1.MachineID
		for _, x := range m.scheduled {
			if all && !x.down {
				ids = append(ids, x.id)
			}
		}
		targets, err := m.findScheduled(args)
		if err != nil {
			return err
		}
		for _, x := range targets {
			if x.down {
				return fmt.Errorf("machine %s: is down; `mezzo maintenance stop` ends maintenance and removes it from the schedule", machineName(x.id))
			}
			ids = append(ids, x.id)
		}
		if len(ids) > 0 {
			if err := updateSchedule(ctx, op, withoutMachines(m.windows, ids)); err != nil {
				return fmt.Errorf("clear maintenance of %s: %w", machineNames(ids), err)
			}
		}
		return printMachineStates(ctx, d, op, o, ids, "CLEARED")
	})
}
