package queue

import (
	"fmt"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/components/services/core/gang"
)

// Array counts the elements of an array, until the last one has ended. It is stored as JSON, so its counts outlive the results
// of the elements.
type Array struct {
	Shown    api.OneOff `json:"shown"` // without its State, and without Array.Launched
	Parallel int        `json:"parallel,omitempty"`
	Killed   bool       `json:"killed,omitempty"` // a user has killed the whole array
	Gang     *gang.Gang `json:"gang,omitempty"`   // nil unless the elements are the ranks of a gang
	// Launched is how many elements have a task. The core counts them.
	Launched int `json:"-"`
}

// Full reports whether no further element may be launched now. a may be nil.
func (a *Array) Full() bool { return a != nil && a.Parallel > 0 && a.Launched >= a.Parallel }

// End records the last state of an element, and reports whether that ends the array.
func (a *Array) End(now time.Time, index int, element *api.OneOff) bool {
	counts := &a.Shown.Array
	if element.Succeeded() {
		counts.Succeeded++
	} else {
		counts.Failed = append(slices.Clip(counts.Failed), index)
		if a.Gang != nil && a.Gang.Cause == "" {
			a.Gang.Cause = element.Message
		}
	}
	if counts.Succeeded+len(counts.Failed) < counts.Count {
		return false
	}
	a.Shown.Ended = now
	return true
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
	}
	return shown
}
