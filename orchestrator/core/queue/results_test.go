package queue

import (
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
)

// TestResultsUntil checks that an array shows the earliest time of its successful elements, and none if one is unknown.
func TestResultsUntil(t *testing.T) {
	early, late := time.Unix(1000, 0), time.Unix(2000, 0)
	a := &Array{Shown: api.OneOff{Array: api.ArrayStatus{Count: 10}}}
	for i, step := range []struct {
		state       string
		until, want time.Time
	}{
		{api.OneOffFinished, late, late}, {"failed", time.Time{}, late}, {api.OneOffFinished, early, early}, {api.OneOffFinished, late, early},
		{api.OneOffFinished, time.Time{}, time.Time{}}, {api.OneOffFinished, late, time.Time{}},
	} {
		a.End(early, i, &api.OneOff{State: step.state, ResultsUntil: step.until}, true)
		if got := a.Show().ResultsUntil; !got.Equal(step.want) {
			t.Errorf("after element %d: got %v, want %v", i, got, step.want)
		}
	}
}
