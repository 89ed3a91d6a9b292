package tenant

import (
	"context"
	"fmt"
	"strings"
	"time"

	"mezzo/access"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/cluster"
)

// StartTransfers performs a request of c to move, restore or recover volumes of one team. current is the list of agents by which
// the request is decided, and unanswered is the result of FindSnapshots. A recovery or a return gives up writes, so the caller
// must have checked that c is an operator.
//
// Errors: those of core.Core.StartTransfers; errs.Exhausted; errs.Unavailable.
func (set *Set) StartTransfers(
	ctx context.Context, c access.Caller, team string, req api.TransferRequest, current *cluster.Observation, unanswered ...string,
) (result api.Transfers, err error) {
	err = set.with(ctx, team, func(one *tenant) (err error) {
		one.observeAgents(current)
		if req.Kind == api.Restore || req.Kind == api.Move { // The other kinds need an operator.
			if err := one.checkSpace(); err != nil {
				return err
			}
		}
		allowed := one.volumeChecker(c)
		if req.Kind == api.Recover && !req.Empty { // As in an automatic failover, the caller chooses neither the data nor the agent.
			allowed = func(string) error { return nil }
		}
		result, err = one.core.StartTransfers(time.Now(), req, userName(c), allowed, unanswered...)
		if err != nil || req.DryRun {
			return err
		}
		one.dirty = true
		for _, started := range result.Transfers {
			if started.ID != "" {
				one.recordTransfer(c, started, DescribeTransfer(started))
			}
		}
		return nil
	})
	return result, err
}

// FindSnapshots looks for the snapshots that a restore or a recovery may need, and that the catalogue may lack. It returns a warning
// for each store that it could not ask.
func (set *Set) FindSnapshots(
	ctx context.Context, c access.Caller, team string, req api.TransferRequest, current *cluster.Observation,
) ([]string, error) {
	if req.Kind != api.Restore && req.Kind != api.Recover {
		return nil, nil
	}
	ofBucket, err := set.surveyBucket(ctx, team)
	if err != nil || req.Kind == api.Restore {
		return ofBucket, err
	}
	req.DryRun, req.Confirmed = true, nil
	plan, err := set.StartTransfers(ctx, c, team, req, current)
	if err != nil {
		return nil, err
	}
	ofAgents, err := set.surveyAgents(ctx, team, req.Agent, plan, current.Agents)
	return append(ofBucket, ofAgents...), err
}

// CancelTransfer cancels a transfer of a team for c, and returns its last state.
//
// Errors: those of core.Core.CancelTransfer; errs.Unavailable.
func (set *Set) CancelTransfer(ctx context.Context, c access.Caller, team, id string) (ended api.Transfer, err error) {
	err = set.with(ctx, team, func(one *tenant) (err error) {
		ended, err = one.core.CancelTransfer(time.Now(), id, userName(c), one.volumeChecker(c))
		if err == nil {
			one.recordTransfer(c, ended, "cancelled the "+DescribeTransfer(ended))
		}
		return err
	})
	return ended, err
}

// recordTransfer records that c has started or cancelled a transfer.
func (t *tenant) recordTransfer(c access.Caller, transfer api.Transfer, message string) {
	var names []string
	for _, v := range transfer.Volumes {
		names = append(names, v.Name)
	}
	t.recordVolumes(c, t.core.ProjectOf(names[0]), message, names...)
}

// DescribeTransfer returns a text such as "move of volume shop_data from n1 to n2".
func DescribeTransfer(t api.Transfer) string {
	var names []string
	for _, v := range t.Volumes {
		if names = append(names, v.Name); v.Snapshot != "" {
			names[len(names)-1] += fmt.Sprintf(" (%.40s)", v.Snapshot)
		}
	}
	text := fmt.Sprintf("%s of volume %s", t.Kind, strings.Join(names, ", "))
	if t.From != "" && t.FromID != t.ToID {
		return text + " from " + t.From + " to " + t.To
	}
	return text + " on " + t.To
}
