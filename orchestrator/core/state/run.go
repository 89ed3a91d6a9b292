package state

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/clock"
)

// JobRecord is the part of a ServiceRecord that only a project's job uses.
type JobRecord struct {
	LastRun uint64 `json:"last_run,omitempty"` // the number of the latest run
	// Template is the VersionRecord.Template of the latest run. A job without a schedule starts a new run when its
	// current version has a different Template.
	Template string `json:"template,omitempty"`
	// Settled is set from a rollback to a version that has already succeeded until the next run. While it is set,
	// the results of the earlier runs don't determine the job's state; see DecisiveRun.
	Settled bool `json:"settled,omitempty"`
	// Scheduled is the latest time in the job's schedule that has been handled. A change of the schedule resets it to the
	// current time. Read it with Service.ScheduledUpTo.
	Scheduled time.Time `json:"scheduled,omitzero"`
	// Succeeded is when a run last succeeded. It outlasts the history of runs.
	Succeeded time.Time `json:"succeeded,omitzero"`
	// Awaited is since when a success has been awaited, and Deadline is when the job is overdue without one. Both are wall times,
	// and zero without a schedule. Only AwaitSuccess sets them.
	Awaited  time.Time `json:"awaited,omitzero"`
	Deadline time.Time `json:"deadline,omitzero"`
}

// Run is one execution of a job. It consists of one or more completions, each of which gets a slot.
type Run struct {
	RunRecord
	service *Service
	resumed time.Time // replaces Started in Age if the run was loaded; see clock.Resume
}

// Age returns how much time has really passed since the run started, as far as this leader can know.
func (r *Run) Age() time.Duration { return r.service.Store.Now.Sub(cmp.Or(r.resumed, r.Started)) }

// RunRecord is the stored part of a Run.
type RunRecord struct {
	Number    uint64      `json:"number"`
	Version   uint64      `json:"version"`
	Outcome   api.Outcome `json:"outcome"`
	Message   string      `json:"message,omitempty"`
	Scheduled time.Time   `json:"scheduled,omitzero"`
	Started   time.Time   `json:"started"`
	Ended     time.Time   `json:"ended,omitzero"`
	// Exited is the latest time at which a task of the run ended, according to the task's agent if that reported a
	// time.
	Exited time.Time `json:"exited,omitzero"`
	// Preempted is when a task of a preemptible job was last preempted, or a sick agent or a blocked launch last held the run up. The
	// run's timeout starts again then.
	Preempted time.Time `json:"preempted,omitzero"`
	// Begun counts the completions that have been given a slot. A global job creates the slots for all agents at
	// once.
	Begun     int       `json:"begun,omitempty"`
	Succeeded int       `json:"succeeded,omitempty"`
	Failed    int       `json:"failed,omitempty"`
	Attempts  []Attempt `json:"attempts,omitempty"` // the latest tasks that ended
	// Interrupted is set if the run failed only because a user stopped or removed the job.
	Interrupted bool `json:"interrupted,omitempty"`
	// StandsFor and Unseen are set only after a restore from a backup. StandsFor is the number that an adopted run
	// had under the lost masters. Unseen is set if the backup does not record how one of the run's tasks ended.
	StandsFor uint64 `json:"stands_for,omitempty"`
	Unseen    bool   `json:"unseen,omitempty"`
}

// Attempt records a task of a run that has ended. Its JSON form is storedAttempt.
type Attempt struct {
	Slot int
	TaskRecord
}

// Edit returns the run's record so that the caller can change it. The next Flush saves the record and reconciles
// the job.
func (r *Run) Edit() *RunRecord {
	r.service.changed(r.service.key("run", r.Number), &r.RunRecord)
	return &r.RunRecord
}

// Active reports whether the run has no result yet.
func (r *Run) Active() bool { return r.Outcome == api.InProgress }

// GaveUp reports whether the run has ended without success. r may be nil.
func (r *Run) GaveUp() bool { return r != nil && r.Outcome == api.GaveUp }

// LastRun returns the newest run of a job, or nil.
func (s *Service) LastRun() *Run {
	if len(s.Runs) == 0 {
		return nil
	}
	return s.Runs[len(s.Runs)-1]
}

// DecisiveRun returns the run whose result determines the job's state. That is the newest run, or nil if there is
// none or a rollback has settled the job since; see JobRecord.Settled.
func (s *Service) DecisiveRun() *Run {
	if s.Job.Settled {
		return nil
	}
	return s.LastRun()
}

// ActiveRuns returns the runs that have no result yet, the oldest first.
func (s *Service) ActiveRuns() []*Run {
	return slices.DeleteFunc(slices.Clone(s.Runs), func(r *Run) bool { return !r.Active() })
}

// AddRun begins a new run of the current version. scheduled is the time in the job's schedule that caused the run,
// or zero if something else did.
func (s *Service) AddRun(scheduled time.Time) *Run {
	s.Edit().Job.LastRun++
	s.Job.Settled = false
	r := &Run{service: s, RunRecord: RunRecord{Number: s.Job.LastRun, Version: s.CurrentNumber, Scheduled: scheduled, Started: s.Store.Now}}
	r.Edit().Outcome = api.InProgress
	s.Runs = append(s.Runs, r)
	return r
}

// DeleteRuns deletes the runs for which selected returns true. It calls selected for the oldest run first.
func (s *Service) DeleteRuns(selected func(*Run) bool) {
	s.Runs = slices.DeleteFunc(s.Runs, func(r *Run) bool {
		if !selected(r) {
			return false
		}
		s.Store.Journal.Put(s.key("run", r.Number), nil)
		return true
	})
}

// ScheduledUpTo returns the wall time after which the job's schedule is still to be followed. If the clock has been set back by more
// than a minute, that is the time of the step, so that the job does not wait for the clock to catch up.
func (s *Service) ScheduledUpTo() time.Time {
	handled := s.Job.Scheduled.Round(0)
	if handled.Sub(s.Store.Now) > clock.LargeStep {
		return s.Store.Clock.Steady()
	}
	return handled
}
