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
		t.Errorf("RefusalTime(nil) = %v, want %v", got, defaultRefusal)
	}
	for seconds, want := range map[float64]time.Duration{
		0: 0, 1.5: 1500 * time.Millisecond, -1: defaultRefusal, math.Inf(-1): defaultRefusal, math.NaN(): defaultRefusal,
		// MaxRefuse is one year. A tiny value is rounded up, because 0 would mean no refusal.
		365 * 24 * 3600: allocator.MaxRefuse, 1e300: allocator.MaxRefuse, math.Inf(1): allocator.MaxRefuse, 1e-12: time.Nanosecond,
	} {
		if got := RefusalTime(&v1.Filters{RefuseSeconds: &seconds}); got != want {
			t.Errorf("%v seconds: %v, want %v", seconds, got, want)
		}
	}
}
