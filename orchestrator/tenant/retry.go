package tenant

import (
	"context"
	"fmt"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/history"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/powers"
)

// RetryJobs puts one-off jobs of the team request.Team that have ended back into its queue.
//
// Errors: as for Submit; errs.NotFound.
func (set *Set) RetryJobs(ctx context.Context, c access.Caller, request api.OneOffRetry) (answer api.Retried, err error) {
	unused, err := set.unusedAttempts(ctx, request)
	if err != nil {
		return answer, err
	}
	err = set.with(ctx, request.Team, func(one *tenant) (err error) {
		one.core.OneOffs().UnusedAttempts = unused
		answer, err = one.retry(set.ctx, c, request)
		return err
	})
	return answer, err
}

// unusedAttempts asks the agents which tasks of a request's jobs have run, if those jobs are from before a restore. Only a request with
// Force starts such jobs. It does not wait for an agent that is away, whose loss may be the reason for the retry.
//
// Errors: errs.Unavailable.
func (set *Set) unusedAttempts(ctx context.Context, request api.OneOffRetry) (batch.UnusedAttempts, error) {
	unused := batch.UnusedAttempts{}
	if !request.Force {
		return unused, nil
	}
	var jobs []string
	if err := set.with(ctx, request.Team, func(one *tenant) error {
		jobs = one.core.OneOffs().RetriedFromBackup(request.ID)
		return nil
	}); err != nil {
		return nil, err
	}
	for _, id := range jobs {
		get := &master.Call_GetHistory{Query: &history.Query{Task: &id, Limit: new(uint32(history.MaxLimit))}}
		call := &master.Call{Type: master.Call_GET_HISTORY.Enum(), GetHistory: get}
		resp, err := set.deps.Cluster.Call(ctx, access.Caller{Principal: teams.Principal(request.Team)}, call)
		if err != nil {
			return nil, fmt.Errorf("ask the agents which tasks of %s have run: %s: %w", id, errs.Text(err), errs.Unavailable)
		}
		if resp.GetGetHistory().GetUnheardCount() > 0 {
			unused.NoteUnheard(id)
		}
		for _, r := range resp.GetGetHistory().GetRecords() {
			unused.Note(id, r.GetTask().GetTaskId().GetValue())
		}
	}
	return unused, nil
}

// NextSteps returns the commands that would help c with the failures or the lost results of a one-off job.
//
// Errors: errs.NotFound.
func (v View) NextSteps(c access.Caller, id string) (api.NextSteps, error) {
	t := v.t
	if _, known := t.oneOff(id); !known {
		return api.NextSteps{}, t.unknownJob(id)
	}
	readLogs := access.Need{Action: access.AccessSandboxes, Object: access.Object{Owner: t.principal()}}
	asker := batch.Asker{Author: t.author(c), ReadsLogs: t.policy().Allows(c, readLogs)}
	asker.Allowed = func(version state.Granted) error {
		defer t.settleExposed(false /* takesPlace */)
		if err := t.require(c, access.OnTeam(access.ManageServices, t.team)); err != nil {
			return err
		}
		return t.reviewRetry(t.set.ctx, c, version)
	}
	return t.core.OneOffs().NextSteps(time.Now(), id, asker), nil
}

// retry performs a request of c. Each job passes the checks of a submission by c.
//
// Errors: those of batch.Queue.Retry and batch.Retrier.Result; those of flush.
func (t *tenant) retry(ctx context.Context, c access.Caller, request api.OneOffRetry) (api.Retried, error) {
	retrier, err := t.core.OneOffs().Retry(time.Now(), request, t.author(c), t.retryChecker(ctx, c))
	if err != nil {
		return api.Retried{}, err
	}
	retrier.HasLeft = func(login string) bool { return t.set.deps.Guard.HasLeft(login, t.team) }
	for retrier.Continue(time.Now()) {
		t.resume()
		if err := t.flush(ctx); err != nil {
			return api.Retried{}, err
		}
	}
	answer, err := retrier.Result()
	if err == nil {
		what := "retried"
		if answer.Jobs[0].NewFiles {
			what = "retried with the new files " + request.Directory
		}
		t.recordOneOff(c, request.ID, what)
		t.resume()
	}
	return answer, err
}

// retryChecker returns a function that returns why c may not start a version again.
func (t *tenant) retryChecker(ctx context.Context, c access.Caller) func(state.Granted) error {
	return func(v state.Granted) error {
		err := t.reviewRetry(ctx, c, v)
		t.settleExposed(err == nil) // before the retry looks at the next job
		return err
	}
}

// reviewRetry returns why c may not start a version again. Call settleExposed next.
func (t *tenant) reviewRetry(ctx context.Context, c access.Caller, v state.Granted) error {
	var found problems
	job := []*spec.Service{v.Spec}
	found.add("", t.checkSpace())
	t.reviewPorts(ctx, c, "", job, &found)
	t.keepUploads(ctx, job, &found)
	t.reviewStarts(ctx, c, []state.Granted{v}, &found)
	v.Grant = t.policy().Current(v.Grant)
	if own := t.author(c).Grant; !v.Grant.Covers(own) || !v.Grant.CanActAs(own) { // Otherwise the review of c's powers is enough.
		found.add("", t.checkSubmittersVolumes(v))
	}
	return found.err()
}

// checkSubmittersVolumes refuses a version that writes to a volume through which it would gain powers that its submitter has not
// had. Nothing has protected those volumes from it since its end, and the user who retries may not even know the job.
func (t *tenant) checkSubmittersVolumes(v state.Granted) error {
	info, _ := sampleTask("", v.Spec) // review reports the problems
	written := powers.WrittenBy(info, t.core.VolumeExists)
	if len(written) == 0 {
		return nil
	}
	index, err := t.fullPowerIndex()
	if err != nil {
		return err
	}
	if h := index.Exceeding(v.Grant, written); h != nil {
		return fmt.Errorf("its volumes would affect %.200s, which has more host permissions than its submitter had; if you trust the job, "+
			"submit it yourself: %w", h.Name, errs.Forbidden)
	}
	return nil
}
