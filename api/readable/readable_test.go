package readable_test

import (
	"testing"
	"time"

	"mezzo/api/readable"
)

// TestAmounts checks the rounding and units of Bytes, CPUs, MiB and Percent.
func TestAmounts(t *testing.T) {
	for bytes, want := range map[float64]string{
		0: "0B", 1023: "1023B", 1024: "1KiB", 1 << 20: "1MiB", 1.5 * (1 << 30): "1.5GiB",
		(1 << 20) - 1: "1MiB", 32 << 20: "32MiB", 1 << 62: "4EiB",
	} {
		if got := readable.Bytes(bytes); got != want {
			t.Errorf("Bytes(%v) = %s, want %s", bytes, got, want)
		}
	}
	for v, want := range map[float64]string{0: "0", 0.001: "0.001", 0.0149: "0.01", 0.5004: "0.5", 2: "2"} {
		if got := readable.CPUs(v); got != want {
			t.Errorf("CPUs(%v) = %s, want %s", v, got, want)
		}
	}
	if mib, share := readable.MiB(1536), readable.Percent(0.1234); mib != "1.5GiB" || share != "12.3%" {
		t.Errorf("MiB %s, Percent %s", mib, share)
	}
}

// TestAge checks the thresholds at which Age switches units, and the zero time.
func TestAge(t *testing.T) {
	now := time.Unix(1e9, 0)
	for d, want := range map[time.Duration]string{
		0: "now", 119 * time.Second: "119s", 2 * time.Minute: "2m", 2*time.Hour + 5*time.Minute: "2h5m", 48 * time.Hour: "2d",
	} {
		if got := readable.Age(now, now.Add(-d)); got != want {
			t.Errorf("age of %v = %s, want %s", d, got, want)
		}
	}
	if got := readable.Age(now, time.Time{}); got != "" {
		t.Errorf("age of the zero time = %q", got)
	}
}
