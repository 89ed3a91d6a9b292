package workload

import (
	"testing"
	"time"
)

// TestRequestsCoverPeriods checks that few requests already reach each tenth of the kernel's ticks, and of a CPU limit's period.
func TestRequestsCoverPeriods(t *testing.T) {
	for _, period := range []time.Duration{time.Millisecond, 4 * time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond} {
		tenths := map[time.Duration]bool{}
		for i := range time.Duration(100) {
			tenths[i*minGap%period*10/period] = true
		}
		if len(tenths) != 10 {
			t.Errorf("the requests reach only %d tenths of a period of %v", len(tenths), period)
		}
	}
}
