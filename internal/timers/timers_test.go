package timers_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"mezzo/internal/timers"
)

// TestQueue checks that random timers fire once each, ordered by time and then by creation, and that
// stopped timers don't fire.
func TestQueue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type row struct{ at, number int } // a timer's delay in nanoseconds, and its creation order
		var q timers.Queue
		var want, got []row
		start := time.Unix(0, 0)
		for n, at := range rapid.SliceOfN(rapid.IntRange(0, 5), 1, 20).Draw(t, "times") {
			r := row{at, n}
			timer := q.After(start, time.Duration(at), func() { got = append(got, r) })
			if rapid.Bool().Draw(t, "stop") {
				q.Stop(timer)
				q.Stop(timer) // does nothing
				continue
			}
			want = append(want, r)
		}
		slices.SortFunc(want, func(a, b row) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.number, b.number)) })
		// Advance from one due time to the next. want[len(got)] is the first timer that has not
		// fired.
		for len(got) < len(want) {
			next := q.Next()
			if next != start.Add(time.Duration(want[len(got)].at)) {
				t.Fatalf("next timer is due at %v, want %v", next, want[len(got)])
			}
			q.Fire(next)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("fired %v, want %v", got, want)
		}
	})
}

// TestTimerCreatedByCallback checks that a due timer created by a callback fires within the same call
// of Fire.
func TestTimerCreatedByCallback(t *testing.T) {
	var q timers.Queue
	now, fired := time.Unix(0, 0), 0
	q.After(now, 0, func() { q.After(now, 0, func() { fired++ }) })
	if q.Fire(now); fired != 1 {
		t.Errorf("the second timer fired %d times", fired)
	}
}
