package batch

import (
	"cmp"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
)

// defaultsKind is the kind of the one record with the team's api.QueueDefaults.
const defaultsKind = "defaults"

// byDefaultNote tells a user why a job is preemptible.
const byDefaultNote = "preemptible, which is the default of its team; --preemptible=false opts out"

// SetDefaults replaces the defaults of the team's new jobs. Answer the user after the records of the next Flush are saved.
func (q *Queue) SetDefaults(d api.QueueDefaults) {
	const key = defaultsKind + "/queue"
	d.Team = ""
	switch d {
	case q.defaults:
	case api.QueueDefaults{}:
		q.store.Journal.Put(key, nil)
	default:
		q.store.Journal.Put(key, &d)
	}
	q.defaults = d
}

// choosePreemptible stores in a new job's record whether it is preemptible, and takes that choice out of its spec.
func (q *Queue) choosePreemptible(r *state.OneOffRecord, sub *api.OneOffSubmission, next *spec.Service) {
	need, stated := state.Unborrowable(next), sub.Terms.Preemptible
	chosen := *cmp.Or(stated, &next.Task.Size.Revocable)
	next.Task.Size.Revocable = false
	// A preemption would end a job that a client follows or replaces.
	inQueue := !sub.Attached && !sub.Terms.Managed && sub.Terms.Gang == 0 && sub.Pull == nil
	byDefault := q.defaults.Preemptible && inQueue && stated == nil && sub.Job.Project == "" // The run of a service follows its file.
	switch {
	case chosen && need != "":
		r.Shown.Notes = append(r.Shown.Notes, state.WhyOrdinary(need))
	case !chosen && byDefault && need == "":
		chosen, r.Shown.Notes = true, append(r.Shown.Notes, byDefaultNote)
	}
	r.Entry.Preemptible, r.Shown.Preemptible = chosen, chosen && need == ""
}

// shownPreemptible returns api.OneOff.Preemptible. A change does not affect a task that is launched already.
func (o *job) shownPreemptible() bool {
	if o.OneOff.Launched {
		return o.OneOff.Shown.Size.Borrowed
	}
	return o.Current.Preemptible()
}

// showBorrowing adds to the row of a job, or of its array, whether the job is starved, and how to end its preemptions.
func (o *job) showBorrowing(row *api.OneOff) {
	if t := o.task(); t != nil && t.Starved && t.InContact() {
		row.Starved++
	}
	if row.Preemptions > 0 && o.Current.Preemptible() && row.ToOrdinary == "" {
		row.ToOrdinary = placement.HowToChoose(o.Service, false)
	}
}
