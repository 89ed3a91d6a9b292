package offer

import (
	"math"
	"testing"
	"time"

	"mezzo/allocator"
	v1 "mezzo/api/mesos/v1"
)

// TestRefusalTime checks the conversion of refuse_seconds, including missing, invalid, huge and tiny
// values.
func TestRefusalTime(t *testing.T) {
	if got := RefusalTime(nil); got != defaultRefusal {
		t.Errorf("without filters: %v", got)
	}
	for seconds, want := range map[float64]time.Duration{
		0: 0, 1.5: 1500 * time.Millisecond, -1: defaultRefusal, math.Inf(-1): defaultRefusal, math.NaN(): defaultRefusal,
		31536000: allocator.MaxRefuse, 1e300: allocator.MaxRefuse, math.Inf(1): allocator.MaxRefuse, 1e-12: time.Nanosecond,
	} {
		if got := RefusalTime(&v1.Filters{RefuseSeconds: &seconds}); got != want {
			t.Errorf("%v seconds: %v, want %v", seconds, got, want)
		}
	}
}
