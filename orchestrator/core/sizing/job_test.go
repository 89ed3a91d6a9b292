package sizing

import (
	"testing"
	"time"
)

// TestUsageOfInstantJobs checks that the start of a container does not make a job of a millisecond look like one of twelve CPUs.
func TestUsageOfInstantJobs(t *testing.T) {
	var h JobHistory
	now := time.Unix(0, 0)
	h.AddSuccess(now, time.Millisecond, new(12*time.Millisecond))
	if used, _, _, _ := h.Usage(now); used.CPUMilli != 12 {
		t.Errorf("it has used %d thousandths of a CPU, want 12", used.CPUMilli)
	}
}

func TestRoundedPeaks(t *testing.T) {
	for peak, want := range map[float64]int64{200: 208, 4096: 4096, 33000: 33024} {
		var h JobHistory
		h.AddPeak(time.Unix(0, 0), peak)
		if got := h.Estimate().PeakMB; got != want {
			t.Errorf("a peak of %v MiB counts as %d, want %d", peak, got, want)
		}
	}
}
