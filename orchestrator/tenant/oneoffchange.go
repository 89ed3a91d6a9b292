package tenant

import (
	"context"
	"time"

	"mezzo/access"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/powers"
)

// ChangeJob performs a request of c that changes a one-off job, or puts it on hold. It returns the job's new state.
//
// Errors: as for Submit; errs.NotFound.
func (set *Set) ChangeJob(ctx context.Context, c access.Caller, team string, req *api.OneOffChange) (job api.OneOff, err error) {
	err = set.with(ctx, team, func(one *tenant) error {
		if _, known := one.oneOff(req.ID); !known {
			return one.unknownJob(req.ID)
		}
		err := one.changeOneOff(set.ctx, c, req)
		job, _ = one.oneOff(req.ID)
		return err
	})
	return job, err
}

// SetQueueDefaults replaces the defaults of a team's new one-off jobs.
//
// Errors: as for Submit.
func (set *Set) SetQueueDefaults(ctx context.Context, d api.QueueDefaults) error {
	return set.with(ctx, d.Team, func(one *tenant) error {
		one.core.OneOffs().SetDefaults(d)
		one.dirty = true
		return nil
	})
}

// changeOneOff checks a change by caller c, and applies it.
//
// Errors: *proposal.Refusal or *problems, and nothing has changed.
func (t *tenant) changeOneOff(ctx context.Context, c access.Caller, req *api.OneOffChange) error {
	change, err := t.core.OneOffs().PlanChange(req, userName(c))
	if err != nil || change.Empty() {
		return err
	}
	var found problems
	what := "changed"
	switch {
	case req.SetsOnlyHold() && *req.Hold: // Like a kill, this makes nothing run.
		what = "put on hold"
	case req.SetsOnlyHold():
		what = "released"
		t.reviewStarts(ctx, c, change.Versions, &found)
	default:
		t.reviewStarts(ctx, c, change.Versions, &found)
		found.add("", t.checkSpace())
	}
	if err := found.err(); err != nil {
		return err
	}
	change.Apply(time.Now())
	t.recordOneOff(c, req.ID, what)
	return nil
}

// reviewStarts adds the reasons why c may not decide when or how one-off jobs with these versions run. They run with the powers of
// their submitter, so c needs those, and must be able to submit them.
func (t *tenant) reviewStarts(ctx context.Context, c access.Caller, versions []state.Granted, found *problems) {
	var specs []*spec.Service
	review := powers.NewIndex(nil).Review(t.policy(), c) // t.review follows their volumes
	for _, v := range versions {
		specs = append(specs, v.Spec)
		found.add("", review.Holders("this change", new(t.powerHolder(v))))
	}
	t.review(ctx, c, "", specs, nil, found)
	for i := range found.refusal.Problems {
		found.refusal.Problems[i].Service = "" // there is only one task
	}
}
