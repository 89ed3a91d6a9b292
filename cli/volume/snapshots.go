package volume

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

const missingVolume = "VOLUME: `mezzo volumes snapshots` lists them"

// snapshotCommands returns the subcommands of `mezzo volumes` for snapshots.
func snapshotCommands(d cmdutil.Deps) []*cobra.Command {
	list := listSnapshotsCommand(d, "snapshots")
	list.Short = "List, verify, find or remove snapshots"
	list.AddCommand(listSnapshotsCommand(d, "ls"), verifySnapshotsCommand(d), removeSnapshotsCommand(d), scanSnapshotsCommand(d))
	return []*cobra.Command{protectCommand(d), takeSnapshotCommand(d), list}
}

// catalogueNames completes the names of the volumes that exist, or have snapshots.
func catalogueNames(ctx context.Context, op *cmdutil.Operator, _ string) (names []cobra.Completion, err error) {
	catalogue, err := op.Services().Snapshots(ctx, "", "")
	if err != nil {
		return nil, err
	}
	for _, v := range catalogue.Volumes {
		names = append(names, v.Name)
	}
	return names, nil
}

func takeSnapshotCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot VOLUME",
		Short: "Take a snapshot of a volume now",
		Long: `Take a snapshot of a volume now, while its services run, and wait until it is stored and read back.
The writers are frozen for a moment. The other volumes of their tasks get a snapshot of the same point in time.

Retention never deletes such a snapshot: remove it with mezzo volumes snapshots rm.`,
		Example:           "  mezzo volumes snapshot shop_data\n  mezzo volumes snapshot shop_data -o json",
		Args:              cmdutil.ArgCount(missingVolume, 1, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, catalogueNames),
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		_, request, err := requestSnapshots(ctx, d, op, services.SnapshotCommand{Verb: services.TakeSnapshot, Volumes: args})
		if err != nil {
			return fmt.Errorf("snapshot of %s: %w", args[0], err)
		}
		catalogue, err := op.Services().Snapshots(ctx, "", "")
		if err != nil {
			return err
		}
		taken := []services.Snapshot{}
		for _, v := range catalogue.Volumes {
			taken = append(taken, slices.DeleteFunc(v.Snapshots, func(s services.Snapshot) bool { return s.Point != request.Point })...)
		}
		defer cmdutil.WarnAboutRepository(ctx, op.Client, d.Stderr)
		if o.JSON() {
			return op.PrintAny(map[string]any{"snapshots": taken})
		}
		for _, s := range taken {
			fmt.Fprintf(d.Stdout, "Snapshot %s of %s is in %s. It has %s, and its upload had %s. The writers paused for %s.\n",
				shortSnapshotID(s), s.Volume, output.OneLine(s.Where), readable.Bytes(float64(s.Bytes)), readable.Bytes(float64(s.SentBytes)),
				s.Pause.Round(time.Millisecond))
		}
		if slices.ContainsFunc(taken, func(s services.Snapshot) bool { return s.SameMachine }) {
			op.Progress("warning: the snapshot is on the volume's own machine, so it is no protection against losing that machine")
		}
		return nil
	})
}

// requestSnapshots sends a command for one volume, and waits for its end. It reports the progress. If the request has ended
// with an error, it returns the volume too.
func requestSnapshots(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, command services.SnapshotCommand,
) (*services.VolumeSnapshots, services.SnapshotRequest, error) {
	const quiet = 5 * time.Second
	command.ID = rand.Text()
	name, shown, shownAt := command.Volumes[0], "", d.Now()
	catalogue, err := op.Services().DoSnapshots(ctx, command)
	waiter := op.NewWaiter("")
	defer waiter.Close()
	for err == nil {
		isOurs := func(r services.SnapshotRequest) bool { return r.ID == command.ID }
		v := &services.VolumeSnapshots{}
		for i, listed := range catalogue.Volumes { // The catalogue has a volume under its own name, and not under an alias.
			if slices.ContainsFunc(listed.Requests, isOurs) {
				v = &catalogue.Volumes[i]
			}
		}
		at := slices.IndexFunc(v.Requests, isOurs)
		if at < 0 {
			return nil, services.SnapshotRequest{}, failure.Uncertain.Errorf("the result is no longer known; see `mezzo volumes snapshots %s`", name)
		}
		if r := v.Requests[at]; r.Ended && r.Error != "" {
			return v, r, failure.Failed.Errorf("%s", output.OneLine(r.Error))
		} else if r.Ended {
			return v, r, nil
		}
		a := v.Protection.Activity
		if text := activityText(a); text != shown && (d.Now().Sub(shownAt) >= quiet || a != nil && a.Phase != "" && shown == "") {
			op.Progress("%s: %s", name, text)
			shown, shownAt = text, d.Now()
		}
		if err = waiter.Wait(ctx); err != nil {
			op.Progress("the work goes on; `mezzo volumes snapshots %s` shows its result", name)
		} else {
			catalogue, err = op.Services().Snapshots(ctx, "", name)
		}
	}
	return nil, services.SnapshotRequest{}, err
}

// activities has the words for the values of services.Activity.Step.
var activities = map[string]string{
	"snapshot": "taking a snapshot", "verify": "reading a snapshot back", "delete": "deleting snapshots", "scan": "looking for snapshots",
}

// activityText returns a text such as "taking a snapshot: uploading, 1 MiB of 4 MiB".
func activityText(a *services.Activity) string {
	if a == nil {
		return "waiting for other work on the volume or its agent"
	}
	text := strings.TrimSuffix(cmp.Or(activities[a.Step], a.Step)+": "+output.OneLine(a.Phase), ": ")
	if a.DoneBytes > 0 {
		text += ", " + readable.Bytes(float64(a.DoneBytes))
	}
	if a.DoneBytes > 0 && a.TotalBytes > 0 {
		text += " of " + readable.Bytes(float64(a.TotalBytes))
	}
	return text
}

func shortSnapshotID(s services.Snapshot) string { return s.ID[:min(len(s.ID), 12)] }

func listSnapshotsCommand(d cmdutil.Deps, name string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   name + " [VOLUME]",
		Short: "List the snapshots of a volume, or the protection of all volumes",
		Long: `List the snapshots of a volume, the newest first. Without VOLUME, list how each volume of your team is protected,
and the removed volumes that still have snapshots.`,
		Example:           "  mezzo volumes snapshots\n  mezzo volumes snapshots ls shop_data",
		Args:              cmdutil.ArgCount("", 0, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, catalogueNames),
	}
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		volume := strings.Join(args, "")
		catalogue, err := op.Services().Snapshots(ctx, "", volume)
		switch {
		case err != nil:
			return err
		case volume != "" && len(catalogue.Volumes) == 0:
			return failure.NotFound.Errorf(
				"team %s has no volume %q, and knows no snapshot of it; `mezzo volumes snapshots scan %[2]s` looks for some", catalogue.Team, volume)
		case o.JSON():
			return op.PrintAny(catalogue)
		case volume != "":
			return printSnapshots(d, op, &catalogue.Volumes[0])
		}
		return printCatalogue(d, op, catalogue)
	})
}

func printCatalogue(d cmdutil.Deps, op *cmdutil.Operator, catalogue *services.Catalogue) error {
	w := output.NewTable(d.Stdout, "VOLUME", "STATE", "SNAPSHOTS", "LAST GOOD", "WHERE", "POLICY", "SET BY")
	for _, v := range catalogue.Volumes {
		p, last, where := v.Protection, "", ""
		if p.Last != nil {
			last, where = readable.Ago(d.Now(), p.Last.AsOf()), p.Last.Where
		}
		count := strconv.Itoa(p.Count) + output.OrEmpty(p.Damaged > 0, fmt.Sprintf(" (%d damaged)", p.Damaged))
		w.Row(v.Name, protectionWord(&v), count, last, where, p.Policy.Describe(), string(p.Source))
	}
	err := w.Flush()
	for _, v := range catalogue.Volumes {
		explainProtection(op, &v)
	}
	for _, warning := range catalogue.Warnings {
		op.Progress("warning: %s", output.OneLine(warning))
	}
	return err
}

func protectionWord(v *services.VolumeSnapshots) string {
	if v.Removed {
		return "removed"
	}
	return views.VolumeProtection(v.Protection.State).Words()
}

// explainProtection reports what is wrong with a volume's protection, if anything is.
func explainProtection(op *cmdutil.Operator, v *services.VolumeSnapshots) {
	p := v.Protection
	switch p.State {
	case services.Overdue, services.AtRisk:
		op.Progress("%s is %s: %s", v.Name, protectionWord(v), output.OneLine(p.Message))
	case services.Saved, services.NoMachine, services.NoSpace, services.NoFreezer:
		op.Progress("%s: %s", v.Name, output.OneLine(p.Message))
	default:
		p.Message = ""
	}
	if p.Error != "" && !strings.Contains(p.Message, p.Error) {
		op.Progress("%s: the last attempt has failed: %s", v.Name, output.OneLine(p.Error))
	}
}

func printSnapshots(d cmdutil.Deps, op *cmdutil.Operator, v *services.VolumeSnapshots) error {
	w := output.NewTable(d.Stdout, "SNAPSHOT", "TAKEN", "AGE", "STATE", "SIZE", "SENT", "PAUSE", "WHERE", "VERIFIED", "NOTE")
	for _, s := range v.Snapshots {
		notes := []string{
			output.OrEmpty(s.Manual, "manual"), output.OrEmpty(s.Former && s.Data.ID != "", "of an earlier volume"),
			output.OrEmpty(s.Former && s.Data.ID == "", "without a data ID, and probably of an earlier volume"),
			output.OrEmpty(s.Discarded, "discarded by a restore"), output.OrEmpty(s.Spared, "kept until the policy is set again"),
			output.OrEmpty(s.Unproven && !s.Former, "without a data ID, and perhaps of an earlier volume"),
			output.OrEmpty(!s.Expires.IsZero(), "ends with its deleted volume on "+s.Expires.In(d.Now().Location()).Format(time.DateOnly)),
			output.OrEmpty(!s.Confirmed.IsZero(), "the volume was still the same "+readable.Ago(d.Now(), s.Confirmed)),
			output.OrEmpty(s.Unreachable, "can't be reached"),
			output.OrEmpty(s.SameMachine, "on the volume's own machine"), output.Clip(s.Error, 80),
		}
		w.Row(shortSnapshotID(s), s.Time.In(d.Now().Location()).Format(time.DateTime), readable.Age(d.Now(), s.Time), string(s.State),
			readable.Bytes(float64(s.Bytes)), readable.Bytes(float64(s.SentBytes)), s.Pause.Round(time.Millisecond).String(), s.Where,
			output.OrEmpty(!s.Verified.IsZero(), readable.Ago(d.Now(), s.Verified)),
			strings.Join(slices.DeleteFunc(notes, func(note string) bool { return note == "" }), ", "))
	}
	err := w.Flush()
	explainProtection(op, v)
	return err
}

// requestCommand makes cmd send the command that build returns, and print the snapshots that the volume has afterwards.
func requestCommand(d cmdutil.Deps, cmd *cobra.Command, build func(volume, ids []string) (services.SnapshotCommand, error)) *cobra.Command {
	cmd.ValidArgsFunction = cmdutil.CompleteArguments(d, 1, catalogueNames)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		command, err := build(args[:1], args[1:])
		if err != nil {
			return err
		}
		return runRequest(ctx, d, op, o, command)
	})
}

func runRequest(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, command services.SnapshotCommand) error {
	v, _, err := requestSnapshots(ctx, d, op, command)
	if err == nil && command.Verb == services.ScanSnapshots && v.Removed && len(v.Snapshots) == 0 { // A scan takes any name.
		if err := resolve.CheckElsewhere(ctx, op, o, resolve.Volume, command.Volumes[0]); err != nil {
			return err
		}
	}
	switch {
	case v == nil:
	case o.JSON():
		err = cmp.Or(err, op.PrintAny(v))
	case len(v.Snapshots) > 0:
		err = cmp.Or(err, printSnapshots(d, op, v))
	case err == nil:
		fmt.Fprintf(d.Stdout, "%s has no snapshots.\n", v.Name)
	}
	return err
}

// maxNamedSnapshots is more than a volume can have.
const maxNamedSnapshots = 1000

func verifySnapshotsCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify VOLUME [SNAPSHOT...]",
		Short: "Read snapshots back, and check them",
		Long: `Read all data of some snapshots back, and check it. The default is the newest snapshot.
The command fails if one is damaged. mezzo also verifies the newest snapshot each day, and the others each month.`,
		Example: "  mezzo volumes snapshots verify shop_data\n  mezzo volumes snapshots verify shop_data --all",
		Args:    cmdutil.ArgCount(missingVolume, 1, maxNamedSnapshots),
	}
	all := cmd.Flags().BoolP("all", "a", false, "verify all snapshots of the volume")
	return requestCommand(d, cmd, func(volume, ids []string) (services.SnapshotCommand, error) {
		return services.SnapshotCommand{Verb: services.VerifySnapshots, Volumes: volume, Snapshots: ids, All: *all}, nil
	})
}

func removeSnapshotsCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rm VOLUME [SNAPSHOT...]",
		Short: "Delete snapshots",
		Long: `Delete snapshots of a volume, also the last good one. SNAPSHOT is an ID, or its beginning.
A volume with a schedule gets a new snapshot at once if it has none left.`,
		Example: "  mezzo volumes snapshots rm shop_data 3fa2c1d0\n  mezzo volumes snapshots rm shop_data --all",
		Args:    cmdutil.ArgCount(missingVolume, 1, maxNamedSnapshots),
	}
	all := cmd.Flags().BoolP("all", "a", false, "delete all snapshots of the volume")
	force := cmd.Flags().Bool("force", false, "forget snapshots whose store is lost, or whose deletion has failed; their data stays there")
	return requestCommand(d, cmd, func(volume, ids []string) (services.SnapshotCommand, error) {
		command := services.SnapshotCommand{Verb: services.RemoveSnapshots, Volumes: volume, Snapshots: ids, All: *all, Force: *force}
		if *all == (len(ids) > 0) {
			return command, failure.Invalid.Errorf("name some snapshots, or else add --all; `mezzo volumes snapshots %s` lists them", volume[0])
		}
		return command, nil
	})
}

func scanSnapshotsCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "scan [VOLUME]",
		Short: "Find the snapshots that the masters don't know",
		Long: `Look for snapshots in the bucket and on the agents, and add them to the catalogue. Without VOLUME, find all volumes
of your team, and name the other teams that the bucket has. With VOLUME, ask up to 64 agents.
The volumes need not exist. Use it in a new cluster that has the key of a lost one.`,
		Example:           "  mezzo volumes snapshots scan\n  mezzo volumes snapshots scan shop_data --agent host2",
		Args:              cmdutil.ArgCount("", 0, 1),
		ValidArgsFunction: cmdutil.CompleteArguments(d, 1, catalogueNames),
	}
	host := cmd.Flags().String("agent", "", "look only on the agent with this `host` name, and in the known places")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if len(args) > 0 {
			return runRequest(ctx, d, op, o, services.SnapshotCommand{Verb: services.ScanSnapshots, Volumes: args, Host: *host})
		}
		catalogue, err := scanAll(ctx, op, *host)
		switch {
		case err != nil:
			return err
		case o.JSON():
			err = op.PrintAny(catalogue)
		default:
			err = printCatalogue(d, op, catalogue)
		}
		if slices.ContainsFunc(catalogue.Volumes, restorable) {
			op.Progress("`mezzo volumes restore --all` brings back all removed volumes, and `mezzo up --keep-data` those of one project")
		}
		if err == nil && len(catalogue.Warnings) > 0 {
			return failure.Unavailable.Errorf("some snapshots may be missing from this list; see the warnings")
		}
		return err
	})
}
