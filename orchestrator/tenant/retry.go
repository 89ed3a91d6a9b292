package tenant

import (
	"context"
	"fmt"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/powers"
)

// RetryJobs puts one-off jobs of the team request.Team that have ended back into its queue.
//
// Errors: as for Submit; errs.NotFound.
func (set *Set) RetryJobs(ctx context.Context, c access.Caller, request api.OneOffRetry) (answer api.Retried, err error) {
	if request.Directory != "" {
		if err := set.requireDirectories(ctx); err != nil {
			return answer, err
		}
	}
	err = set.with(ctx, request.Team, func(one *tenant) (err error) {
		answer, err = one.retry(set.ctx, c, request)
		return err
	})
	return answer, err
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
		t.settleExposed(found.err() == nil) // before the retry looks at the next job
		return found.err()
	}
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
