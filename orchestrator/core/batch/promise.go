package batch

import (
	"cmp"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/queue"
	"mezzo/orchestrator/core/state"
)

// showResults sets the date until which the job's results are kept, if a status of its task reports one. The job shows no date if the team
// can't promise to keep its summary, without which nobody could find the results.
func (o *job) showResults(t *state.Task, status *v1.TaskStatus) {
	shown := &o.edit().Shown
	shown.ResultsUntil, shown.ResultsUnpromised = time.Time{}, false
	keep, reported := labels.KeepResultsOf(status.GetLabels())
	if !reported {
		return
	}
	whole := shown
	if a := o.array(); a != nil {
		whole = &a.Shown
	}
	if !whole.ResultsUnpromised && o.queue.Summaries.Promise(whole, o.recordBytes()) {
		shown.ResultsUntil = cmp.Or(t.Times.Ended, o.Store.Now).Add(min(keep, api.SummaryRetention))
		return
	}
	shown.ResultsUnpromised = true
	if a := o.array(); a != nil {
		o.queue.editArray(a).Shown.ResultsUnpromised = true
	}
}

// renewPromise tells the summaries of an array or a gang that has not ended, if it or one of its ranks already shows a date.
func (q *Queue) renewPromise(a *queue.Array) {
	for _, o := range q.jobsOf(a.Shown.ID) {
		if !a.Shown.ResultsUntil.IsZero() || !o.OneOff.Shown.ResultsUntil.IsZero() {
			q.Summaries.RenewPromise(&a.Shown, o.recordBytes())
			return
		}
	}
}

// updateResultsUntil corrects the date of an array after a retry has reopened some succeeded elements, which had the earliest dates if
// their results had expired. reopened contains those elements.
func (q *Queue) updateResultsUntil(a *queue.Array, reopened api.IndexSet) {
	shown := &a.Shown
	if shown.Array.Succeeded == 0 {
		shown.ResultsUntil, shown.ResultsUnpromised = time.Time{}, false
	}
	if a.Table == nil || shown.ResultsUntil.IsZero() {
		return
	}
	all, _ := q.elementsOf(shown.ID)
	var earliest time.Time
	for i := range shown.Array.All().Minus(reopened).All() {
		e := all.end(i)
		if e.Succeeded() && all.job(i) == nil && (earliest.IsZero() || e.ResultsUntil.Before(earliest)) {
			earliest = state.Latest(e.ResultsUntil, shown.ResultsUntil) // An element without a date of its own has at least the array's.
		}
	}
	shown.ResultsUntil = state.Latest(earliest, shown.ResultsUntil)
}
