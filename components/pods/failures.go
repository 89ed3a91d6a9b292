package pods

import (
	"maps"
	"time"

	"mezzo/api/errs"
	"mezzo/components/pods/history"
	"mezzo/components/pods/object"
	"mezzo/components/pods/translate"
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
	// runner.report would remove a deleted pod whose kill is not saved yet. The change fails only at the end of the term.
	_, _ = f.change(object.Key{Kind: object.Pod, Name: name}, func(old *history.Revision) (*history.Revision, error) {
		if old == nil || !old.Launch.Submitted || old.Object.Status.Ended() || old.Object.Status.Phase == object.Unknown {
			return nil, nil
		}
		next := old.Edit()
		next.Object.Status = translate.Unreadable(old.Object, errs.Text(err))
		return next, nil
	})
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
