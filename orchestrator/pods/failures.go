package pods

import (
	"context"
	"maps"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/pause"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/orchestrator/pods/translate"
)

// unknownAfter is how long a pod keeps its status while the runner can't settle it. It outlasts a failover.
const unknownAfter = 10 * time.Second

// failures has the pods that a runner must try again. It belongs to the goroutine of runner.run.
type failures struct {
	*runner
	since  map[string]time.Time // by name: when the first of the failed attempts in a row began
	warned bool                 // a warning has been logged; reset when no pod fails any more
}

// note records the result of an attempt to settle a pod. After unknownAfter of failures, it warns and shows the pod as Unknown.
func (f *failures) note(name string, began time.Time, err error) {
	if err == nil {
		delete(f.since, name)
		f.warned = f.warned && len(f.since) > 0
		return
	}
	f.term.deps.Log.Debug("can't settle a pod yet", "team", f.team, "pod", name, "err", err)
	if f.since[name].IsZero() {
		f.since[name] = began
	}
	if time.Since(f.since[name]) < unknownAfter {
		return
	}
	if !f.warned {
		f.warned = true
		f.term.deps.Log.Warn("can't reach the job of a pod; trying again", "team", f.team, "pod", name, "err", err)
	}
	f.showUnknown(name, errs.Text(err))
}

// showUnknown sets the phase Unknown on a pod whose job may be running. It does not call runner.report, which would remove a
// deleted pod whose kill is not saved yet.
func (r *runner) showUnknown(name, why string) {
	// The change fails only at the end of the term.
	_, _ = r.change(object.Key{Kind: object.Pod, Name: name}, func(old *history.Revision) (*history.Revision, error) {
		if old == nil || !old.Launch.Submitted || old.Object.Status.Ended() || old.Object.Status.Phase == object.Unknown {
			return nil, nil
		}
		next := old.Edit()
		next.Object.Status = translate.Unreadable(old.Object, why)
		return next, nil
	})
}

const lagReason = "the team's scheduler is busy, or rests; see `mezzo admin limits ls`"

// watchScheduler shows running pods as Unknown while the team's scheduler lags by unknownAfter or more. It returns when ctx ends.
// The goroutine of run can't notice the lag: a lagging scheduler sends no events, and may answer no request.
//
// A pending pod stays Pending. Airflow assumes that a pod in any other phase has started. Spark replaces each Unknown pod.
// If pending replacements became Unknown too, Spark would keep creating pods, which would add to the lag.
func (r *runner) watchScheduler(ctx context.Context) {
	for r.term.deps.Lag != nil && pause.For(ctx, unknownAfter/5) == nil {
		lags := r.term.deps.Lag(r.team) >= unknownAfter
		lagged := r.lags.Swap(lags)
		switch {
		case lags && !lagged:
			// The runner need not wait after these changes: each one undoes an earlier change, for which the runner has already waited.
			pods, _ := r.list(object.Pod, object.Selector{})
			for _, pod := range pods {
				if pod.Object.Status.Phase == object.Running {
					r.showUnknown(pod.Object.Metadata.Name, lagReason)
				}
			}
		case lagged && !lags:
			r.mark(func() { r.all = true })
		}
	}
}

// markAll marks the pods for their next attempt, and forgets those that are gone.
func (f *failures) markAll() {
	maps.DeleteFunc(f.since, func(name string, _ time.Time) bool { return f.get(object.Key{Kind: object.Pod, Name: name}) == nil })
	f.warned = f.warned && len(f.since) > 0
	f.mark(func() {
		for name := range f.since {
			f.due[name] = true
		}
	})
}
