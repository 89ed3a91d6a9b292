package queue

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/gang"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/sizing"
)

// Array counts the elements of an array, until the last one has ended. It is stored as JSON, so its counts outlive the results
// of the elements.
type Array struct {
	Shown    api.OneOff `json:"shown"` // without its State, and without Array.Launched
	Parallel int        `json:"parallel,omitempty"`
	Killed   bool       `json:"killed,omitempty"` // a user has killed the whole array
	Gang     *gang.Gang `json:"gang,omitempty"`   // nil unless the elements are the ranks of a gang
	// Table has the elements that are no jobs. It is nil for a gang, and for an array that was stored without one. All
	// their elements are jobs until they end, and Ends says how they have ended. LastEnd is when the latest element did.
	Table   *Table    `json:"-"`
	Ends    Ends      `json:"ends,omitempty"`
	LastEnd time.Time `json:"last_end,omitzero"`
	// Profile is that of the failed element that needs the most memory. A retry starts from it.
	Profile sizing.Profile `json:"profile,omitzero"`
	// Unmet has the prerequisites for which failed elements still waited. A retry waits for all.
	Unmet []api.Prerequisite `json:"unmet,omitempty"`
	// FailedOn lists the agents on which its tasks have failed.
	FailedOn avoid.Record `json:"failed_on,omitzero"`
	// Wait describes the launches that were blocked since an element, or all ranks, last started. It may be nil.
	Wait *onexit.Wait `json:"wait,omitempty"`
	// RetryKeys is Entry.RetryKeys for the whole array.
	RetryKeys []string `json:"retry_keys,omitempty"`
	// Launched is how many elements have a task. The core counts them.
	Launched int `json:"-"`
}

// MarshalJSON leaves out the lists that follow from the Table, so that the record does not grow with the array.
func (a *Array) MarshalJSON() ([]byte, error) {
	type plain Array
	stored := plain(*a)
	if a.Table != nil {
		stored.Shown.Array.Failed, stored.Shown.Array.Indexes = nil, api.IndexList{}
	}
	return json.Marshal(&stored)
}

// SetTable gives an array its Table. After a load, the caller must restore Shown.Array.Failed.
func (a *Array) SetTable(t *Table) {
	a.Table = t
	if counts := &a.Shown.Array; t.all.Below(counts.Count) < counts.Count {
		counts.Indexes.IndexSet = t.all
	}
}

// ArrayKey returns the key of the record of the array with an ID.
func ArrayKey(id string) string { return "array/" + id }

// Full reports whether no further element may be launched now. a may be nil.
func (a *Array) Full() bool { return a != nil && a.Parallel > 0 && a.Launched >= a.Parallel }

// End records the last state of an element that has ended at a time, and reports whether that ends the array. After an outage,
// the ends arrive in any order. launched is as in End.
func (a *Array) End(at time.Time, index int, element *api.OneOff, launched bool) bool {
	if a.Table != nil {
		a.Table.Set(index, EndOf(element, launched))
	} else {
		a.Ends.Add(index, element, launched)
	}
	if at.After(a.LastEnd) {
		a.LastEnd = at
	}
	a.Shown.Usage.Add(element.Usage)
	counts := &a.Shown.Array
	if element.Succeeded() {
		if counts.Succeeded == 0 || element.ResultsUntil.Before(a.Shown.ResultsUntil) { // An unknown time is the earliest.
			a.Shown.ResultsUntil = element.ResultsUntil
		}
		counts.Succeeded++
	} else {
		a.addFailed(api.IndexesOf(index))
		if a.Gang != nil && a.Gang.Cause == "" {
			a.Gang.Cause = element.Message
		}
	}
	if counts.Succeeded+counts.FailedCount < counts.Count {
		return false
	}
	a.Shown.Ended = a.LastEnd
	return true
}

// EndRange ends the elements of a range that waits, beginning at the index from, as its first element has ended. Call End for that
// one next.
func (a *Array) EndRange(r *Range, from int, first *api.OneOff) {
	r.State, r.Reason, r.Message, r.Ended = first.State, first.Reason, first.Message, first.Ended
	a.Table.SetIndexes(r, r.Indexes.From(from))
	a.addFailed(r.Indexes)
}

// addFailed counts elements that have not succeeded, and keeps the lowest api.MaxListed indexes.
func (a *Array) addFailed(indexes api.IndexSet) {
	counts := &a.Shown.Array
	counts.FailedCount += indexes.Len()
	if len(counts.Failed) == api.MaxListed && counts.Failed[api.MaxListed-1] < indexes.At(0) && a.Table != nil {
		return
	}
	failed := slices.Clip(counts.Failed) // Published states share the old list.
	for n := range min(indexes.Len(), api.MaxListed) {
		failed = append(failed, indexes.At(n))
	}
	slices.Sort(failed)
	counts.Failed = failed[:min(len(failed), api.MaxListed)]
}

// MaxUnmet limits the distinct prerequisites of all elements of an array, and so Array.Unmet.
const MaxUnmet = 32

// NoteFailure adds an element that has not succeeded to Profile and Unmet.
func (a *Array) NoteFailure(p sizing.Profile, after []api.Prerequisite) {
	for _, one := range after {
		if !slices.Contains(a.Unmet, one) {
			a.Unmet = append(slices.Clip(a.Unmet), one)
		}
	}
	known, _ := a.Profile.Recommend()
	if next, _ := p.Recommend(); next.MemMB > known.MemMB {
		a.Profile = p
	}
}

// Reopen forgets the ends of some elements, which are about to wait again. indexes must be sorted, and succeeded says how many of them
// have succeeded. If the array has a Table, the caller must fill up Shown.Array.Failed.
func (a *Array) Reopen(indexes []int, succeeded int) {
	counts := &a.Shown.Array
	counts.Succeeded -= succeeded
	counts.FailedCount -= len(indexes) - succeeded
	counts.Failed = without(counts.Failed, indexes)
	a.Ends = a.Ends.Without(indexes)
	if a.Table != nil {
		a.Table.Reopen(api.IndexesOf(indexes...))
	}
	a.Killed = false
}

// Show returns the state of the array. The state is "finished" only if every element has succeeded.
func (a *Array) Show() api.OneOff {
	shown := a.Shown
	counts := &shown.Array
	counts.Launched = a.Launched
	switch {
	case shown.Ended.IsZero() && counts.Launched == 0:
		shown.State = api.OneOffWaiting
	case shown.Ended.IsZero():
		shown.State = "running"
	case counts.FailedCount == 0:
		shown.State = api.OneOffFinished
	case a.Killed:
		shown.State = "killed"
	default:
		shown.State = "failed"
	}
	if a.Gang != nil {
		shown.Gang, shown.Message, shown.ExitCode = true, a.Gang.Cause, a.Gang.ExitCode
	} else if len(counts.Failed) > 0 {
		shown.Message = fmt.Sprintf("%d of %d elements did not succeed, such as %s",
			counts.FailedCount, counts.Count, api.ElementID(shown.ID, counts.Failed[0]))
		if i := slices.IndexFunc(a.FailedOn.Agents, func(e avoid.Entry) bool { return e.Blamed }); i >= 0 {
			shown.FailsOn = a.FailedOn.Agents[i].Describe()
		}
	}
	return shown
}
