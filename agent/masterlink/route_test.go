package masterlink_test

import (
	"testing"
	"time"

	"mezzo/agent/masterlink"
)

// TestLongestWait checks how much the backoff adds to a long outage.
func TestLongestWait(t *testing.T) {
	for name, tc := range map[string]struct {
		factor  time.Duration
		outcome masterlink.Outcome
		want    time.Duration
	}{
		"a small cluster":  {time.Second, masterlink.Outcome{}, 2 * time.Second},
		"a large cluster":  {time.Second, masterlink.Outcome{Spread: 20 * time.Second}, 20 * time.Second},
		"a rejected agent": {time.Second, masterlink.Outcome{Rejected: true}, 10 * time.Second},
		"a large factor":   {30 * time.Second, masterlink.Outcome{}, 30 * time.Second},
		"a huge factor":    {time.Hour, masterlink.Outcome{}, time.Minute},
	} {
		r := masterlink.NewRoute(tc.factor)
		var wait time.Duration
		for range 1000 {
			wait, _ = r.Next("a", tc.outcome, 0.999999) // the largest jitter
		}
		if wait.Round(time.Millisecond) != tc.want {
			t.Errorf("%s: the wait is %v, want %v", name, wait, tc.want)
		}
	}
}

// TestNext checks that an agent finds a new leader quickly, and retries a busy master at the
// requested time. Each case is a sequence of attempts, with the wait and the address that Next must
// return for each. The random number is 0, so there is no jitter.
func TestNext(t *testing.T) {
	const detect = "" // the agent must ask its leader detector
	type attempt struct {
		addr     string             // the master that the agent tried
		outcome  masterlink.Outcome // zero: no answer; Welcomed: accepted, and the connection broke later
		wantWait time.Duration      // before the next attempt
		wantNext string             // the master to try next
	}
	// rejected returns the outcome in which a master turns the agent away, names the leader ("" for
	// none), and asks for a retry after the given number of milliseconds.
	rejected := func(leader string, ms int) masterlink.Outcome {
		return masterlink.Outcome{Leader: leader, RetryAfter: time.Duration(ms) * time.Millisecond}
	}
	for name, history := range map[string][]attempt{
		"the next leader is elected while a master still names the dead one": {
			{"a", masterlink.Outcome{Welcomed: true}, 0, detect},
			{"b", rejected("a", 700), 700 * time.Millisecond, "b"}, // "a" just failed, so the redirect is ignored
			{"b", rejected("c", 300), 0, "c"},
			{"c", masterlink.Outcome{Welcomed: true}, 0, detect},
		},
		"the agent has left a silent master for the new leader": {{"a", masterlink.Outcome{Welcomed: true, Leader: "c"}, 0, "c"}},
		"the leader is busy": {
			{"a", rejected("", 4000), 4 * time.Second, "a"},
			{"a", rejected("", 9000), 9 * time.Second, "a"},
			{"a", masterlink.Outcome{Welcomed: true}, 0, detect},
		},
		"a master asks for a wait longer than MaxWait": {{"a", rejected("", 1e9), time.Minute, "a"}},
		"two masters redirect to each other": {
			{"a", rejected("b", 300), 0, "b"},
			{"b", rejected("a", 300), 0, "a"},
			{"a", rejected("b", 300), 300 * time.Millisecond, "a"}, // only two redirects in a row are followed
		},
		"no master answers": {
			// The backoff starts at half of the factor passed to New, and doubles up to its limit.
			{"a", masterlink.Outcome{}, 500 * time.Millisecond, detect},
			{"b", masterlink.Outcome{}, time.Second, detect},
			{"a", masterlink.Outcome{}, time.Second, detect},
			{"b", rejected("", 300), 300 * time.Millisecond, "b"}, // a request to wait resets the backoff
			{"b", masterlink.Outcome{}, 500 * time.Millisecond, detect},
		},
		"a leader that was restarted leads again": {
			{"a", masterlink.Outcome{Welcomed: true}, 0, detect},
			{"b", rejected("a", 700), 700 * time.Millisecond, "b"},
			{"b", rejected("a", 300), 0, "a"}, // after the wait, a redirect to "a" is followed again
		},
	} {
		r := masterlink.NewRoute(time.Second)
		for i, a := range history {
			if wait, next := r.Next(a.addr, a.outcome, 0); wait != a.wantWait || next != a.wantNext {
				t.Errorf("%s: after attempt %d at %s wait %v, then %q; want %v, %q", name, i, a.addr, wait, next, a.wantWait, a.wantNext)
			}
		}
	}
}
