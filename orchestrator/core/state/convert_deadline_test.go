package state

import (
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/cron"
)

// TestConvertDeadline checks the jobs of release 0.4.0, whose schedule has been handled up to hour 50.
func TestConvertDeadline(t *testing.T) {
	hourly, err := cron.Parse("@hourly", "")
	if err != nil {
		t.Fatal(err)
	}
	hour := func(n int) time.Time { return time.Date(2027, 1, 1, n, 0, 0, 0, time.UTC) }
	run := func(n int, outcome api.Outcome) *Run {
		return &Run{RunRecord: RunRecord{Outcome: outcome, Started: hour(n), Ended: hour(n)}}
	}
	stopped := run(2, api.GaveUp)
	stopped.Interrupted = true
	for name, tc := range map[string]struct {
		runs               []*Run
		succeeded, awaited time.Time
	}{
		"new":                  {nil, time.Time{}, hour(50)},
		"hung":                 {[]*Run{run(1, api.Succeeded), run(2, api.InProgress), run(50, api.Skipped)}, hour(1), hour(2)},
		"started after a stop": {[]*Run{run(1, api.Succeeded), stopped}, hour(1), hour(50)},
		"well":                 {[]*Run{run(48, api.Succeeded), run(49, api.GaveUp), run(50, api.Succeeded)}, hour(50), hour(50)},
	} {
		s := &Service{Current: &Version{Schedule: hourly}, Runs: tc.runs}
		s.Job.Scheduled = hour(50)
		s.convertDeadline()
		if !s.Job.Succeeded.Equal(tc.succeeded) || !s.Job.Deadline.Equal(tc.awaited.Add(150*time.Minute)) {
			t.Errorf("%s: got %+v", name, s.Job)
		}
	}
}
