package metrics

import (
	"testing"
	"time"
)

// TestTiming checks that percentiles cover only the last timingWindow runs, while the total counts
// all runs.
func TestTiming(t *testing.T) {
	var timing Timing
	if r := timing.read(); r.percentile(0.5) != 0 || r.total != 0 {
		t.Errorf("an empty timing has %v", r)
	}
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
		t.Errorf("%d runs, the last %v", r.total, r.last)
	}
}
