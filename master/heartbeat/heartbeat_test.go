package heartbeat_test

import (
	"testing"
	"time"

	"mezzo/master/heartbeat"
)

// TestInterval checks the table in the package comment.
func TestInterval(t *testing.T) {
	for agents, seconds := range map[int]time.Duration{1: 2, 1000: 2, 3000: 6, 10000: 20} {
		if got := heartbeat.Interval(agents); got != seconds*time.Second {
			t.Errorf("%d agents: %v, want %d s", agents, got, seconds)
		}
	}
}

// TestNext checks that a busy stream carries a heartbeat only when something has changed.
func TestNext(t *testing.T) {
	var s heartbeat.Stream
	for i, step := range []struct {
		busy     bool
		interval time.Duration
		master   string
		want     bool
	}{
		{true, time.Second, "a", true},
		{true, time.Second, "a", false},
		{false, time.Second, "a", true},
		{true, time.Minute, "a", true},
		{true, time.Minute, "b", true},
	} {
		if got := s.Next(step.busy, step.interval, []string{step.master}); (got != nil) != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}
