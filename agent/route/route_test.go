package route_test

import (
	"testing"
	"time"

	"mezzo/agent/route"
)

// TestBackoffGrowsUpToAMinute checks the shortest and longest wait for several numbers of failures.
// Backoff's last argument is a random number in [0, 1), so 0 and 0.999999 select the two extremes.
func TestBackoffGrowsUpToAMinute(t *testing.T) {
	for _, tc := range []struct {
		failures  int
		low, high time.Duration
	}{
		{0, 0, time.Second},
		{1, 500 * time.Millisecond, time.Second},
		{2, time.Second, 2 * time.Second},
		{6, 16 * time.Second, 32 * time.Second},
		{7, 30 * time.Second, time.Minute},
		{8, 30 * time.Second, time.Minute},
		{1000, 30 * time.Second, time.Minute},
	} {
		if got := route.Backoff(time.Second, tc.failures, 0); got != tc.low {
			t.Errorf("after %d failures the shortest wait is %v, want %v", tc.failures, got, tc.low)
		}
		if got := route.Backoff(time.Second, tc.failures, 0.999999); got > tc.high || got < tc.high-tc.high/100 {
			t.Errorf("after %d failures the longest wait is %v, want %v", tc.failures, got, tc.high)
		}
	}
}

// TestNext checks that an agent finds a new leader quickly, and retries a busy master at the
// requested time. Each case is a sequence of attempts, with the wait and the address that Next must
// return for each. The random number is 0, so there is no jitter.
func TestNext(t *testing.T) {
	const detect = "" // the agent must ask its leader detector
	type attempt struct {
		addr     string        // the master that the agent tried
		outcome  route.Outcome // zero: no answer; Welcomed: accepted, and the connection broke later
		wantWait time.Duration // before the next attempt
		wantNext string        // the master to try next
	}
	// rejected returns the outcome in which a master turns the agent away, names the leader ("" for
	// none), and asks for a retry after the given number of milliseconds.
	rejected := func(leader string, ms int) route.Outcome {
		return route.Outcome{Leader: leader, RetryAfter: time.Duration(ms) * time.Millisecond}
	}
	for name, history := range map[string][]attempt{
		"the next leader is elected while a master still names the dead one": {
			{"a", route.Outcome{Welcomed: true}, 0, detect},
			{"b", rejected("a", 700), 700 * time.Millisecond, "b"}, // "a" just failed, so the redirect is ignored
			{"b", rejected("c", 300), 0, "c"},
			{"c", route.Outcome{Welcomed: true}, 0, detect},
		},
		"the leader is busy": {
			{"a", rejected("", 4000), 4 * time.Second, "a"},
			{"a", rejected("", 9000), 9 * time.Second, "a"},
			{"a", route.Outcome{Welcomed: true}, 0, detect},
		},
		"a master asks for a wait longer than MaxWait": {{"a", rejected("", 1e9), time.Minute, "a"}},
		"two masters redirect to each other": {
			{"a", rejected("b", 300), 0, "b"},
			{"b", rejected("a", 300), 0, "a"},
			{"a", rejected("b", 300), 300 * time.Millisecond, "a"}, // only two redirects in a row are followed
		},
		"no master answers": {
			// The backoff starts at half of the factor passed to New, and doubles.
			{"a", route.Outcome{}, 500 * time.Millisecond, detect},
			{"b", route.Outcome{}, time.Second, detect},
			{"a", route.Outcome{}, 2 * time.Second, detect},
			{"b", rejected("", 300), 300 * time.Millisecond, "b"}, // a request to wait resets the backoff
			{"b", route.Outcome{}, 500 * time.Millisecond, detect},
		},
		"a leader that was restarted leads again": {
			{"a", route.Outcome{Welcomed: true}, 0, detect},
			{"b", rejected("a", 700), 700 * time.Millisecond, "b"},
			{"b", rejected("a", 300), 0, "a"}, // after the wait, a redirect to "a" is followed again
		},
	} {
		r := route.New(time.Second)
		for i, a := range history {
			if wait, next := r.Next(a.addr, a.outcome, 0); wait != a.wantWait || next != a.wantNext {
				t.Errorf("%s: after attempt %d at %s wait %v, then %q; want %v, %q", name, i, a.addr, wait, next, a.wantWait, a.wantNext)
			}
		}
	}
}
