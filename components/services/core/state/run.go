package state

import (
	"slices"
	"time"

	api "mezzo/api/services"
)

// JobRecord is the stored state of a job.
type JobRecord struct {
	LastRun uint64 `json:"last_run,omitempty"`
	// Template is that of the latest run. A job without a schedule runs when the current version has another one.
	Template string `json:"template,omitempty"`
	// Settled is set from a rollback to a version that has succeeded until the next run. The runs before it no longer count.
	Settled bool `json:"settled,omitempty"`
	// Scheduled is the latest time of the schedule that has been handled. It never goes back, even if the clock does.
	Scheduled time.Time `json:"scheduled,omitzero"`
}

// Run is one execution of a job.
type Run struct {
	RunRecord
	service *Service
}

// RunRecord is the stored part of a Run.
type RunRecord struct {
	Number    uint64      `json:"number"`
	Version   uint64      `json:"version"`
	Outcome   api.Outcome `json:"outcome"`
	Message   string      `json:"message,omitempty"`
	Scheduled time.Time   `json:"scheduled,omitzero"`
	Started   time.Time   `json:"started"`
	Ended     time.Time   `json:"ended,omitzero"`
	// Exited is the latest end of one of its tasks, by the report of the task's agent if there is one.
	Exited time.Time `json:"exited,omitzero"`
	// Begun counts the completions that have got a slot. A global job gives each agent its slot at once.
	Begun     int       `json:"begun,omitempty"`
	Succeeded int       `json:"succeeded,omitempty"`
	Failed    int       `json:"failed,omitempty"`
	Attempts  []Attempt `json:"attempts,omitempty"` // the latest tasks that ended
	// Interrupted is set if it has failed only because a user has stopped or removed its job.
	Interrupted bool `json:"interrupted,omitempty"`
	// After a restore, StandsFor is the number that the lost masters gave an adopted run, and Unseen is set if the backup lacks
	// the end of a task.
	StandsFor uint64 `json:"stands_for,omitempty"`
	Unseen    bool   `json:"unseen,omitempty"`
}

// Attempt is an ended task of a run.
type Attempt struct {
	Slot int `json:"slot"`
	TaskRecord
}

// Edit returns the record for a change. The store saves it, and has the job reconciled.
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

// DecisiveRun returns the run whose result is the state of a job: the newest, or nil if a rollback has settled the job since.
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

// AddRun adds an active run of the current version. scheduled is zero unless the schedule has asked for it.
func (s *Service) AddRun(scheduled time.Time) *Run {
	s.Edit().Job.LastRun++
	s.Job.Settled = false
	r := &Run{service: s, RunRecord: RunRecord{Number: s.Job.LastRun, Version: s.CurrentNumber, Scheduled: scheduled, Started: s.Store.Now}}
	r.Edit().Outcome = api.InProgress
	s.Runs = append(s.Runs, r)
	return r
}

// DeleteRuns forgets the runs for which selected returns true. It asks about the oldest first.
func (s *Service) DeleteRuns(selected func(*Run) bool) {
	s.Runs = slices.DeleteFunc(s.Runs, func(r *Run) bool {
		if !selected(r) {
			return false
		}
		s.Store.Journal.Put(s.key("run", r.Number), nil)
		return true
	})
}
