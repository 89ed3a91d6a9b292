package state

import (
	"time"

	"mezzo/internal/clock"
)

// A scheduled job has a stored deadline for its next success. Only a success, the end of a stop, and a change of the schedule before
// the deadline move it. So whatever keeps the job from succeeding makes it overdue, and neither a failover nor an update hides that.

// AwaitSuccess gives a job with the version v two periods of its schedule to succeed, counted from since.
func (r *JobRecord) AwaitSuccess(v *Version, since time.Time) {
	r.Awaited, r.Deadline = time.Time{}, time.Time{}
	if v != nil && v.Schedule != nil {
		r.Awaited, r.Deadline = since.Round(0), v.Schedule.Deadline(since)
	}
}

// NoteSuccess records that a run has succeeded at a time. That time may come from an agent's clock, so the deadline counts from now.
func (s *Service) NoteSuccess(at time.Time) {
	job := &s.Edit().Job
	job.Succeeded = at
	job.AwaitSuccess(s.Current, s.Store.Now)
}

// CorrectDeadline starts the wait for a success again if the clock has been set back behind its beginning.
func (s *Service) CorrectDeadline() {
	if s.Job.Awaited.Sub(s.Store.Now) > clock.LargeStep {
		s.Edit().Job.AwaitSuccess(s.Current, s.Store.Now)
	}
}

// IsOverdue reports whether a scheduled job that should run has missed its deadline.
func (s *Service) IsOverdue() bool {
	deadline := s.Job.Deadline
	return !deadline.IsZero() && !s.Store.Now.Before(deadline) && s.Exists() && !s.Stopped()
}
