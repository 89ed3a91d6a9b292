package services

import "slices"

// Phase groups the states of an array's elements. People want to see the lowest phase first.
type Phase int

// The phases.
const (
	PhaseFailed Phase = iota // it has ended in any way but success
	PhaseLaunched
	PhaseWaiting
	PhaseSucceeded
)

// Phase returns the phase of a job or an element.
func (o *OneOff) Phase() Phase {
	switch {
	case o.Succeeded():
		return PhaseSucceeded
	case !o.Ended.IsZero():
		return PhaseFailed
	case o.State == OneOffWaiting:
		return PhaseWaiting
	}
	return PhaseLaunched
}

// KeepFirst removes all but the first n jobs of each phase, and counts them as omitted.
func (q *Queue) KeepFirst(n int) {
	q.Omitted += len(q.Jobs)
	var seen [PhaseSucceeded + 1]int
	q.Jobs = slices.DeleteFunc(q.Jobs, func(job OneOff) bool {
		seen[job.Phase()]++
		return seen[job.Phase()] > n
	})
	q.Omitted -= len(q.Jobs)
}
