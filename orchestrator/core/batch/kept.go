package batch

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
)

// ResultsOn returns the jobs, arrays and gangs whose results some machines still keep, without the team. machines lists agent IDs and
// host names. A name also finds the results from before an agent got a new ID.
func (q *Queue) ResultsOn(now time.Time, machines []string) api.KeptResults {
	isHere := func(agent, host string) bool {
		return agent != "" && (slices.Contains(machines, agent) || slices.Contains(machines, host))
	}
	var found []*api.OneOff
	for s := range q.Summaries.All() {
		job := &s.Shown
		switch {
		case !mayKeepResults(now, job):
		case job.Array.Count == 0 && job.Succeeded() && isHere(job.AgentID, job.Host), q.hasSucceededOn(job, isHere):
			found = append(found, job)
		}
	}
	for _, a := range q.arrays { // The order does not matter.
		if q.Summaries.Get(a.Shown.ID) == nil && q.hasSucceededOn(&a.Shown, isHere) {
			found = append(found, &a.Shown)
		}
	}
	slices.SortFunc(found, func(a, b *api.OneOff) int { return cmp.Or(b.Submitted.Compare(a.Submitted), cmp.Compare(a.ID, b.ID)) })
	kept := api.KeptResults{Jobs: len(found)}
	for _, job := range found[:min(len(found), api.MaxKeptResultsNamed)] {
		kept.Latest = append(kept.Latest, job.ID)
	}
	return kept
}

// mayKeepResults reports whether agents may still have results of a job or an array that has ended. The date of an array is that of
// its earliest element, so the last element's can be later by the array's whole duration.
func mayKeepResults(now time.Time, job *api.OneOff) bool {
	until := job.ResultsUntil
	if job.Array.Count > 0 {
		until = until.Add(job.Ended.Sub(job.Submitted))
	}
	return job.ResultsUntil.IsZero() || until.After(now)
}

// hasSucceededOn reports whether an element of an array or a gang has succeeded on an agent that isHere selects.
func (q *Queue) hasSucceededOn(array *api.OneOff, isHere func(agent, host string) bool) bool {
	if array.Array.Succeeded == 0 {
		return false
	}
	all, _ := q.elementsOf(array.ID)
	for i := range array.Array.All().All() {
		if all.job(i) != nil {
			continue
		}
		if e := all.end(i); e.Succeeded() && isHere(e.AgentID, e.Host) {
			return true
		}
	}
	return false
}
