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
		type timerSpec struct{ delay, number int } // a timer's delay in nanoseconds, and its creation order
		var q timers.Queue
		var want, got []timerSpec
		start := time.Unix(0, 0)
		for n, delay := range rapid.SliceOfN(rapid.IntRange(0, 5), 1, 20).Draw(t, "times") {
			r := timerSpec{delay, n}
			timer := q.After(start, time.Duration(delay), func() { got = append(got, r) })
			if rapid.Bool().Draw(t, "stop") {
				q.Stop(timer)
				q.Stop(timer) // stopping twice must be harmless
				continue
			}
			want = append(want, r)
		}
		slices.SortFunc(want, func(a, b timerSpec) int {
			return cmp.Or(cmp.Compare(a.delay, b.delay), cmp.Compare(a.number, b.number))
		})
		// Advance from one due time to the next. want[len(got)] is the first timer that has not
		// fired.
		for len(got) < len(want) {
			next := q.Next()
			if next != start.Add(time.Duration(want[len(got)].delay)) {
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
	q.Fire(now)
	if fired != 1 {
		t.Errorf("the second timer fired %d times", fired)
	}
}
