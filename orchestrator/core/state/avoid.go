package state

import (
	"time"

	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/queue"
)

// Failed returns the record of the agents on which the tasks of the service's whole workload have failed. The elements of an array and
// the ranks of a gang share one, and so do the workers of a driver. Any other service has only its own, ServiceRecord.FailedOn.
func (s *Service) Failed() *avoid.Record {
	if s.Array != nil {
		return &s.Array.FailedOn
	}
	if driver := s.driver(); driver != nil {
		return &driver.OneOff.WorkersFailedOn
	}
	return &s.FailedOn
}

// SaveFailed has the next Flush save the result of Failed, after a change.
func (s *Service) SaveFailed() {
	if s.Array != nil {
		s.Store.Journal.Put(queue.ArrayKey(s.Array.Shown.ID), s.Array)
	} else if driver := s.driver(); driver != nil {
		driver.Edit()
	} else {
		s.Edit()
	}
}

// WorksFor reports whether the task is known to have been running, and passing its check, for at least d.
func (t *Task) WorksFor(d time.Duration) bool {
	ran := t.Store().Now.Sub(t.Running) // It is negative if the clock was set back.
	works := t.Runs() && t.InContact() && t.Serving()
	return works && (ran >= d || ran < 0)
}

// CountWorking counts the tasks of the service's whole workload that run the program of v, and for which WorksFor(d) holds: those on
// an agent, and the others.
func (s *Service) CountWorking(v *Version, agent string, d time.Duration) (here, elsewhere int) {
	count := func(t *Task) {
		switch alike := s.OneOff != nil || t.Version.Template == v.Template; {
		case !alike || !t.WorksFor(d):
		case t.Agent == agent:
			here++
		default:
			elsewhere++
		}
	}
	shared := s.Failed()
	if shared == &s.FailedOn {
		for _, t := range s.LiveTasks() {
			count(t)
		}
		return here, elsewhere
	}
	for _, t := range s.Store.Tasks { // The order does not affect the sums.
		if t.Service().Failed() == shared {
			count(t)
		}
	}
	return here, elsewhere
}

// driver returns the running one-off job that has submitted this one, or nil.
func (s *Service) driver() *Service {
	if s.OneOff == nil {
		return nil
	}
	if t := s.Store.Tasks[s.OneOff.Entry.Driver]; t != nil && t.Service().OneOff != nil {
		return t.Service()
	}
	return nil
}
