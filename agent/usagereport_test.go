package agent

import (
	"testing"
	"time"

	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/meter"
	"mezzo/agent/runner"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/usage"
	"mezzo/isolator"
)

// TestReportsFollowChanges checks which changes of a sleeping container reach the master in the next report.
func TestReportsFollowChanges(t *testing.T) {
	type state struct {
		reports   containerReports
		c         *runner.Container // nil once it has ended
		how       meter.Reuse
		disk      disk.Status
		contended map[ids.ContainerID]*usage.Contention
	}
	for name, row := range map[string]struct {
		change func(*state)
		want   bool
	}{
		"none":                  {func(*state) {}, false},
		"it waits for its turn": {func(s *state) { s.how = meter.Postponed }, false},
		"a whole sample":        {func(s *state) { s.how = meter.Outdated }, true},
		"a resize":              {func(s *state) { s.c.Limits.MemLimitBytes++ }, true},
		"its disk space":        {func(s *state) { s.disk.Containers = map[ids.ContainerID]disk.Use{"c": {Frozen: true}} }, true},
		"a stall":               {func(s *state) { s.contended = map[ids.ContainerID]*usage.Contention{"c": {}} }, true},
		"its end":               {func(s *state) { s.c = nil }, true},
		"a new master":          {func(s *state) { s.reports.resend() }, true},
	} {
		s, now := &state{c: &runner.Container{}}, time.Unix(1, 0)
		round := func() ([]*usage.ContainerUsage, bool) {
			if now = now.Add(time.Second); s.c != nil {
				u := &isolator.Usage{At: now}
				s.reports.add("c", s.c, u, s.how)
				s.c.LastSample = u
			}
			s.reports.endRound()
			return s.reports.next(&s.disk, s.contended)
		}
		round()
		round()
		s.how = meter.Repeated
		row.change(s)
		if _, got := round(); got != row.want {
			t.Errorf("%s: the report lists the containers: %t, want %t", name, got, row.want)
		}
		refreshed := false
		for range reportsPerRefresh {
			messages, isFull := round()
			refreshed = refreshed || isFull
			if isFull && s.c != nil && (len(messages) != 1 || messages[0].GetCpu().RateCpus == nil) {
				t.Errorf("%s: got %v, want one container with a rate", name, messages)
			}
		}
		if !refreshed {
			t.Errorf("%s: none of %d reports lists the containers", name, reportsPerRefresh)
		}
	}
}
