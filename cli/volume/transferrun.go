package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// transferRun is one run of a command that starts transfers.
type transferRun struct {
	d  cmdutil.Deps
	op *cmdutil.Operator
	o  *cmdutil.Options
	transferFlags
	undeletes bool // its transfers have the kind Return, but the user has asked for an Undelete
}

// run shows the plan of a request, asks question unless it is empty, starts the transfers, and follows them until they end.
func (r transferRun) run(ctx context.Context, req services.TransferRequest, question string) error {
	req.DryRun = true
	plan, err := r.op.Services().StartTransfers(ctx, req)
	if err != nil {
		return err
	}
	if len(plan.Transfers)+len(plan.Notes) == 0 {
		return cmp.Or(leftOut(plan), nothingToRecover(req))
	}
	if err := r.printPlan(plan); err != nil {
		return err
	}
	possible := func(t services.Transfer) bool { return t.Phase != services.Impossible }
	switch {
	case plan.Idle && len(plan.Transfers) == 0:
		return cmp.Or(leftOut(plan), failure.Conflict.Errorf("nothing on %.100q can be recovered; see the lines above", req.Agent))
	case r.dryRun:
		return leftOut(plan)
	case plan.Idle || len(plan.Notes) == 0 && !slices.ContainsFunc(plan.Transfers, possible):
		return r.finish(plan)
	}
	switch {
	case question == "" || r.yes:
	case r.d.Keyboard == nil:
		return failure.Unconfirmed.Errorf("nothing has changed: %q needs an answer; add --yes", question)
	default:
		if err := cmdutil.AskYes(ctx, r.d, question); err != nil {
			return err
		}
	}
	req.DryRun = false
	if req.Kind != services.Move && req.Kind != services.Recover { // Use the plan's snapshot, even if a newer one exists by now.
		own := func(v services.TransferVolume) bool { return v.Name == cmp.Or(req.As, req.Volume) }
		if i := slices.IndexFunc(plan.Transfers[0].Volumes, own); i >= 0 {
			req.Snapshot = plan.Transfers[0].Volumes[i].Snapshot
		}
	}
	if req.Kind != services.Move { // A move loses no write, whatever has changed.
		req.Confirmed = confirmations(plan)
	}
	started, err := r.op.Services().StartTransfers(ctx, req)
	if err != nil {
		return err
	}
	if started.Idle && len(started.Transfers) == 0 { // Somebody else has been faster.
		return cmp.Or(leftOut(started), nothingToRecover(req))
	}
	r.undeletes = req.Kind == services.Undelete
	if r.detach {
		r.op.Progress("started; `mezzo volumes transfers` shows the progress")
	} else if err := r.follow(ctx, started.Transfers); ctx.Err() != nil {
		r.op.Progress("the transfer goes on; `mezzo volumes transfers` shows it, and `mezzo volumes cancel` ends it")
		return context.Cause(ctx)
	} else if err != nil {
		return err
	}
	return r.finish(started)
}

// nothingToRecover returns the error for a recovery that has found no work.
func nothingToRecover(req services.TransferRequest) error {
	if req.Team != services.AllTeams {
		return failure.NotFound.Errorf("team %s has no volume and no waiting service on %.100q; without --team, the command recovers all teams",
			output.OneLine(req.Team), req.Agent)
	}
	return failure.NotFound.Errorf("no team has a volume or a waiting service on %.100q; `mezzo volumes --all` lists the volumes", req.Agent)
}

// leftOut returns an error if a recovery lacks teams that may need it.
func leftOut(result *services.Transfers) error {
	switch {
	case result.Forbidden > 0:
		return failure.Forbidden.Errorf("the services of %s stay down, because you may not recover them; ask an admin to repeat the command",
			output.Counted(result.Forbidden, "team"))
	case len(result.UnknownTeams) > 0:
		return failure.Unavailable.Errorf("the recovery is incomplete: %s; repeat the command later", output.OneLine(result.Describe()))
	}
	return nil
}

// AwaitTransfers follows a team's active transfers that write one of the volumes, or read its snapshots, until they have ended.
func AwaitTransfers(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, team string, volumes []string) error {
	var found *services.Transfers
	if err := op.Outlast(ctx, func() (err error) {
		found, err = op.Services().Transfers(ctx, services.Scope{Team: team}, "")
		return err
	}); err != nil {
		return err
	}
	isWanted := func(v services.TransferVolume) bool {
		return slices.Contains(volumes, v.Name) || slices.Contains(volumes, v.Source)
	}
	found.Transfers = slices.DeleteFunc(found.Transfers, func(t services.Transfer) bool {
		return !t.Phase.Active() || !slices.ContainsFunc(t.Volumes, isWanted)
	})
	r := transferRun{d: d, op: op, o: &cmdutil.Options{}}
	if err := r.follow(ctx, found.Transfers); err != nil {
		return err
	}
	return r.finish(found)
}

// confirmations returns the data that a plan gives to volumes. The result is never nil.
func confirmations(plan *services.Transfers) []string {
	all := []string{}
	for _, t := range plan.Transfers {
		for _, v := range t.Volumes {
			if t.Phase != services.Impossible {
				all = append(all, v.Confirmation(t.Team))
			}
		}
	}
	return all
}

func (r transferRun) printPlan(plan *services.Transfers) error {
	if r.o.JSON() && r.dryRun {
		return r.op.PrintAny(plan)
	}
	out := r.d.Stdout
	if r.o.JSON() { // Only the result goes to stdout.
		out = r.d.Stderr
	}
	now := time.Now()
	w := output.NewTable(out, "VOLUME", "TEAM", "SERVICES", "FROM", "TO", "DATA")
	for _, t := range plan.Transfers {
		for _, v := range t.Volumes {
			w.Row(v.Name, t.Team, strings.Join(t.Services, ", "), t.From, cmp.Or(t.To, "(stays down)"), dataText(now, t, v))
		}
	}
	if len(plan.Transfers) > 0 {
		if err := w.Flush(); err != nil {
			return err
		}
	}
	for _, t := range plan.Transfers {
		lines := slices.Clone(t.Warnings)
		switch stops := strings.Join(t.Stops, ", "); {
		case t.Phase == services.Impossible:
			lines = append(lines, t.Message)
		case t.Phase.Active():
			lines = append(lines, "this is already in progress")
		case stops != "" && t.Kind == services.Move:
			lines = append(lines, stops+" runs during the copy, and stops for the last changes")
		case stops != "" && t.Kind == services.Restore:
			lines = append(lines, stops+" runs until the copy is complete, and then starts again with it; the present data is set aside")
		case stops != "":
			lines = append(lines, stops+" stops, and starts again with the old copy")
		}
		for _, line := range lines {
			fmt.Fprintf(out, "%s: %s\n", volumeNames(t), output.OneLine(line))
		}
	}
	for _, note := range plan.Notes {
		fmt.Fprintln(out, output.OneLine(note))
	}
	return nil
}

// dataText describes which data a volume gets.
func dataText(now time.Time, t services.Transfer, v services.TransferVolume) string {
	amount := output.OrEmpty(v.Bytes > 0, ", "+readable.Bytes(float64(v.Bytes)))
	switch {
	case t.Kind == services.Move: // v.Bytes is the size of the last snapshot, which may be far off.
		return "all writes"
	case v.Snapshot == "":
		return "none"
	case t.Kind == services.Return:
		return fmt.Sprintf("%s, last written %s%s", v.Snapshot, cmp.Or(readable.Ago(now, v.Time), "at an unknown time"), amount)
	}
	return fmt.Sprintf("snapshot %.12s%s, taken %s%s",
		v.Snapshot, output.OrEmpty(v.Source != "", " of "+v.Source), readable.Ago(now, v.Time), amount)
}

func volumeNames(t services.Transfer) string {
	var names []string
	for _, v := range t.Volumes {
		names = append(names, v.Name)
	}
	return output.OneLine(strings.Join(names, ", "))
}

// transferDetails describes how far a transfer is, or how it has ended.
func transferDetails(t services.Transfer) string {
	parts := []string{
		output.OrEmpty(t.Phase == services.Copying && t.Pass > 0, fmt.Sprintf("pass %d", t.Pass)),
		t.Message,
		output.OrEmpty(t.TotalBytes > 0, readable.Bytes(float64(t.DoneBytes))+" of "+readable.Bytes(float64(t.TotalBytes))),
		output.OrEmpty(t.Phase == services.Done && t.SentBytes > 0, "sent "+readable.Bytes(float64(t.SentBytes))),
		output.OrEmpty(t.DowntimeSeconds > 0, fmt.Sprintf("downtime of %s: %.1fs", strings.Join(t.Stops, ", "), t.DowntimeSeconds)),
	}
	return output.OneLine(strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "; "))
}

// follow updates the transfers until all have ended, and prints their progress.
func (r transferRun) follow(ctx context.Context, all []services.Transfer) error {
	phases, reminders := map[string]services.TransferPhase{}, map[string]*cmdutil.Reminder{}
	waiter := cmdutil.NewPoller()
	if len(all) > 0 && !slices.ContainsFunc(all, func(t services.Transfer) bool { return t.Team != all[0].Team }) {
		waiter = r.op.NewWaiter(all[0].Team)
	}
	defer waiter.Close()
	for {
		teams := map[string]bool{}
		for _, t := range all {
			if !t.Phase.Active() {
				continue
			}
			teams[t.Team] = true
			line := strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", volumeNames(t), t.Phase, transferDetails(t)), ": ")
			if phases[t.ID] != t.Phase {
				r.op.Progress("%s", line)
				phases[t.ID], reminders[t.ID] = t.Phase, cmdutil.RemindAfter(cmdutil.SlowEnd, r.op.Progress)
			}
			reminders[t.ID].Remind("%s", line)
		}
		if len(teams) == 0 {
			return nil
		}
		if err := waiter.Wait(ctx); err != nil {
			return err
		}
		for team := range teams {
			if err := r.update(ctx, team, all); err != nil {
				return err
			}
		}
	}
}

// update reads the active transfers of a team again.
func (r transferRun) update(ctx context.Context, team string, all []services.Transfer) error {
	var found *services.Transfers
	if err := r.op.Outlast(ctx, func() (err error) {
		found, err = r.op.Services().Transfers(ctx, services.Scope{Team: team}, output.OrEmpty(len(all) == 1, all[0].ID))
		return err
	}); err != nil {
		return err
	}
	for i, t := range all {
		if t.Team != team || !t.Phase.Active() {
			continue
		}
		at := slices.IndexFunc(found.Transfers, func(other services.Transfer) bool { return other.ID == t.ID })
		if at < 0 {
			return failure.Uncertain.Errorf("the masters no longer know the %s of %s; `mezzo volumes` shows where it is", t.Kind, volumeNames(t))
		}
		all[i] = found.Transfers[at]
	}
	return nil
}

// finish prints the results, and returns an error for each transfer that has failed or is impossible.
func (r transferRun) finish(result *services.Transfers) error {
	var problems []error
	for _, t := range result.Transfers {
		names := volumeNames(t)
		switch t.Phase {
		case services.Aborted, services.Impossible:
			staysAtSource := t.Phase == services.Aborted && t.Committed.IsZero() && t.From != "" && t.FromID != t.ToID
			kept := output.OrEmpty(staysAtSource, "; it stays on "+t.From)
			problems = append(problems, failure.Failed.Errorf("can't %s %s: %s", t.Kind, names, output.OneLine(t.Message+kept)))
		case services.Done:
			verb := map[services.TransferKind]string{services.Move: "moved %s to %s", services.Restore: "restored %s on %s",
				services.Recover: "recovered %s on %s", services.Return: "returned %s to its old copy on %s"}[t.Kind]
			if r.undeletes {
				verb = "brought %s back on %s"
			}
			text := fmt.Sprintf(verb+" in %v", names, output.OneLine(t.To), t.Ended.Sub(t.Started).Round(100*time.Millisecond))
			r.op.Progress("%s", strings.TrimSuffix(text+"; "+transferDetails(t), "; "))
			if t.From != "" && t.Kind != services.Recover {
				r.op.Progress("%s keeps the former data as an old copy; `mezzo volumes transfers` lists it", output.OneLine(t.From))
			}
		default: // it is only planned, or still under way
		}
	}
	if r.o.JSON() {
		problems = append(problems, r.op.PrintAny(result))
	}
	return errors.Join(append(problems, leftOut(result))...)
}
