package queue

import (
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/gang"
	"mezzo/orchestrator/core/sizing"
)

// Array counts the elements of an array, until the last one has ended. It is stored as JSON, so its counts outlive the results
// of the elements.
type Array struct {
	Shown    api.OneOff `json:"shown"` // without its State, and without Array.Launched
	Parallel int        `json:"parallel,omitempty"`
	Killed   bool       `json:"killed,omitempty"` // a user has killed the whole array
	Gang     *gang.Gang `json:"gang,omitempty"`   // nil unless the elements are the ranks of a gang
	// Ends says how the elements have ended, and LastEnd when the latest one did.
	Ends    Ends      `json:"ends,omitempty"`
	LastEnd time.Time `json:"last_end,omitzero"`
	// Profile is that of the failed element that needs the most memory. A retry starts from it.
	Profile sizing.Profile `json:"profile,omitzero"`
	// Unmet has the prerequisites for which failed elements still waited. A retry waits for all.
	Unmet []api.Prerequisite `json:"unmet,omitempty"`
	// FailedOn lists the agents on which its tasks have failed.
	FailedOn avoid.Record `json:"failed_on,omitzero"`
	// Launched is how many elements have a task. The core counts them.
	Launched int `json:"-"`
}

// ArrayKey returns the key of the record of the array with an ID.
func ArrayKey(id string) string { return "array/" + id }

// Full reports whether no further element may be launched now. a may be nil.
func (a *Array) Full() bool { return a != nil && a.Parallel > 0 && a.Launched >= a.Parallel }

// End records the last state of an element that has ended at a time, and reports whether that ends the array. After an outage,
// the ends arrive in any order. launched is as in End.
func (a *Array) End(at time.Time, index int, element *api.OneOff, launched bool) bool {
	a.Ends.Add(index, element, launched)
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
		counts.Failed = append(slices.Clip(counts.Failed), index)
		counts.FailedCount++
		if a.Gang != nil && a.Gang.Cause == "" {
			a.Gang.Cause = element.Message
		}
	}
	if counts.Succeeded+len(counts.Failed) < counts.Count {
		return false
	}
	a.Shown.Ended = a.LastEnd
	return true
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

// Reopen forgets the ends of some elements, which are about to wait again. indexes must be sorted.
func (a *Array) Reopen(indexes []int) {
	counts := &a.Shown.Array
	failed := without(counts.Failed, indexes)
	counts.Succeeded -= len(indexes) - (len(counts.Failed) - len(failed)) // A gang repeats all its ranks.
	counts.Failed, counts.FailedCount = failed, len(failed)
	a.Ends = a.Ends.Without(indexes)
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
	case len(counts.Failed) == 0:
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
			len(counts.Failed), counts.Count, api.ElementID(shown.ID, counts.Failed[0]))
		if i := slices.IndexFunc(a.FailedOn.Agents, func(e avoid.Entry) bool { return e.Blamed }); i >= 0 {
			shown.FailsOn = a.FailedOn.Agents[i].Describe()
		}
	}
	return shown
}
