package agent

import (
	"testing"
	"time"
)

// TestPace checks how many usage reports are due at various intervals, and that a shorter interval takes
// effect immediately.
func TestPace(t *testing.T) {
	for _, tt := range []struct {
		every time.Duration // the desired time between reports
		want  int           // reports due in ten calls, one second apart
	}{
		{0, 10},
		{time.Second, 10},
		{1200 * time.Millisecond, 10}, // a report may be up to half a second early
		{2 * time.Second, 5},
		{5 * time.Second, 2},
		{time.Hour, 1}, // the first report is always due
	} {
		p, now, n := pace{every: tt.every}, time.Unix(1e9, 0), 0
		for range 10 {
			if p.due(now, time.Second) {
				n++
			}
			now = now.Add(time.Second)
		}
		if n != tt.want {
			t.Errorf("every %v: %d reports, want %d", tt.every, n, tt.want)
		}
	}

	// One second after a report, the interval drops from an hour to zero.
	p := pace{every: time.Hour}
	p.due(time.Unix(1e9, 0), time.Second)
	p.every = 0
	if !p.due(time.Unix(1e9+1, 0), time.Second) {
		t.Error("no report is due after the interval was shortened")
	}
}
