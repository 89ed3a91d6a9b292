package metrics

import (
	"testing"
	"time"
)

// TestTiming checks that percentiles cover only the last timingWindow durations, while the total
// is the number of all durations ever added.
func TestTiming(t *testing.T) {
	var timing Timing
	if r := timing.read(); r.percentile(0.5) != 0 || r.total != 0 {
		t.Errorf("empty Timing: got %v, want zeros", r)
	}
	// timingWindow is 1000. Of the durations 0 to 1999 ms, only 1000 to 1999 ms remain, so quantile
	// q is 1000 + 999q ms, rounded.
	for n := range 2 * timingWindow {
		timing.Add(time.Duration(n) * time.Millisecond)
	}
	r := timing.read()
	for quantile, want := range map[float64]int{0: timingWindow, 1: 2*timingWindow - 1, 0.5: 1500, 0.99: 1989} {
		if got := r.percentile(quantile); got != time.Duration(want)*time.Millisecond {
			t.Errorf("quantile %v is %v, want %d ms", quantile, got, want)
		}
	}
	if r.total != 2*timingWindow || r.last != (2*timingWindow-1)*time.Millisecond {
		t.Errorf("total = %d, last = %v; want 2000 and 1.999s", r.total, r.last)
	}
}
