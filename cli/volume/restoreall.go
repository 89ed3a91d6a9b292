package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// scanAll finds the snapshots of all volumes of the team, and returns the catalogue when the agents have listed them.
func scanAll(ctx context.Context, op *cmdutil.Operator, host string) (*services.Catalogue, error) {
	first, err := op.Services().DoSnapshots(ctx, services.SnapshotCommand{Verb: services.ScanSnapshots, All: true, Host: host})
	if err != nil {
		return nil, err
	}
	catalogue, reminder := first, cmdutil.RemindAfter(cmdutil.SlowEnd, op.Progress)
	waiter := op.NewWaiter("")
	defer waiter.Close()
	for {
		at := slices.IndexFunc(catalogue.Volumes, func(v services.VolumeSnapshots) bool { return v.Scanning })
		if at < 0 {
			break
		}
		reminder.Remind("looking for the snapshots of %s", output.OneLine(catalogue.Volumes[at].Name))
		if err := waiter.Wait(ctx); err != nil {
			return nil, err
		}
		if catalogue, err = op.Services().Snapshots(ctx, "", ""); err != nil {
			return nil, err
		}
	}
	if catalogue != first {
		catalogue.OtherTeams, catalogue.Warnings = first.OtherTeams, slices.Concat(first.Warnings, catalogue.Warnings)
	}
	if len(catalogue.OtherTeams) > 0 {
		op.Progress("the bucket also has snapshots of other teams, which --team selects: %s",
			output.OneLine(strings.Join(catalogue.OtherTeams, ", ")))
	}
	return catalogue, nil
}

// restorable reports whether the name has snapshots that can be restored, and no volume. Default snapshots of a deleted volume
// don't count.
func restorable(v services.VolumeSnapshots) bool {
	lasts := func(s services.Snapshot) bool { return s.State != services.Deleting && s.Expires.IsZero() }
	return v.Removed && slices.ContainsFunc(v.Snapshots, lasts)
}

// restoreAll restores each volume that has snapshots and does not exist, one group after the other. A failure stops no other group.
func (r transferRun) restoreAll(ctx context.Context, req services.TransferRequest) error {
	catalogue, err := scanAll(ctx, r.op, "")
	if err != nil {
		return err
	}
	var problems []error
	for _, warning := range catalogue.Warnings {
		problems = append(problems, failure.Unavailable.Errorf("%s", output.OneLine(warning)))
	}
	result, covered := &services.Transfers{Transfers: []services.Transfer{}}, map[string]bool{}
	for _, v := range catalogue.Volumes {
		if !restorable(v) || covered[v.Name] {
			continue
		}
		req.Volume, req.DryRun = v.Name, r.dryRun
		started, err := r.op.Services().StartTransfers(ctx, req)
		if err == nil && !r.dryRun {
			err = r.printPlan(started)
		}
		if err == nil && !r.dryRun && !r.detach {
			err = r.follow(ctx, started.Transfers)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", v.Name, err))
			continue
		}
		for _, t := range started.Transfers {
			for _, restored := range t.Volumes {
				covered[restored.Name] = true
			}
		}
		result.Transfers = append(result.Transfers, started.Transfers...)
	}
	if len(result.Transfers)+len(problems) == 0 {
		r.op.Progress("each volume of team %s that has snapshots exists already", catalogue.Team)
	}
	if r.dryRun {
		return errors.Join(append(problems, r.printPlan(result))...)
	}
	return errors.Join(append(problems, r.finish(result))...)
}
