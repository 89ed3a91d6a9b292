package batch

import "mezzo/orchestrator/core/state"

// This file converts the records of earlier releases while they are loaded.

// convert gives a result without the time of its record the time of its job's end.
func (r *result) convert() { r.Recorded = state.Latest(r.Recorded, r.Shown.Ended) }

// convertShown corrects whether a job and its array are shown as preemptible.
func (o *job) convertShown() {
	if is := o.shownPreemptible(); is != o.OneOff.Shown.Preemptible {
		o.edit().Shown.Preemptible = is
		if o.Array != nil {
			o.queue.editArray(o.Array).Shown.Preemptible = o.Current.Preemptible()
		}
	}
}
