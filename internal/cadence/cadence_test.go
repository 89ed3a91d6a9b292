package cadence

import (
	"testing"
	"time"
)

func TestNext(t *testing.T) {
	for _, row := range []struct{ elapsed, period, want time.Duration }{
		{0, 10, 10}, {3, 10, 7}, {29, 10, 1}, {30, 10, 10}, {-3, 10, 3}, {-20, 10, 10},
	} {
		if got := next(row.elapsed, row.period); got != row.want {
			t.Errorf("next(%d, %d) = %d, want %d", row.elapsed, row.period, got, row.want)
		}
	}
}
