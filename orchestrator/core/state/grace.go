package state

import (
	"cmp"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
)

// A user may allow a task an hour to finish its work after the stop signal. Nothing that waits for the task may give up in that
// time. Other services of the project can wait for the task too: for its port, its volume or its capacity.

const (
	// slowStop is how long a stop must take to be worth a message, and a new deadline. The default grace period is shorter.
	slowStop = 15 * time.Second
	// graceMargin is how long a busy agent may need to end a task after its grace period.
	graceMargin = time.Minute
)

// isEnding reports whether the scheduler, a drain or the agent is stopping a task whose agent answers.
func (t *Task) isEnding() bool {
	return (t.Stopping || t.State == v1.TaskState_TASK_KILLING) && t.InContact()
}

// NoteStops sets Task.StopBegan.
func (s *Service) NoteStops() {
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			if t.isEnding() {
				t.StopBegan = cmp.Or(t.StopBegan, s.Store.Now)
			}
		}
	}
}

// GraceEnd returns when a task that is being stopped must have ended. It returns the zero time for any other task.
func (t *Task) GraceEnd() time.Time {
	if !t.isEnding() {
		return time.Time{}
	}
	return cmp.Or(t.StopBegan, t.Store().Now).Add(t.Spec().Task.StopGrace.D() + graceMargin)
}

// StopsSlowly reports whether the task has been stopping for longer than an ordinary task takes.
func (t *Task) StopsSlowly() bool {
	return !t.StopBegan.IsZero() && t.Store().Now.Sub(t.StopBegan) >= slowStop
}

// InGrace reports whether a task of the slot is stopping, and has time left for that.
func (sl *Slot) InGrace() bool {
	return slices.ContainsFunc(sl.Tasks, func(t *Task) bool { return t.GraceEnd().After(t.Store().Now) })
}

// mayAwait reports whether the end of a task of the same project may be all that the service lacks. The task of another service
// counts only if it has a long grace period, and this service runs no new task that has yet to prove itself.
func (s *Service) mayAwait(t *Task) bool {
	isUnproven := func(own *Task) bool { return own.Runs() && !own.IsProven() }
	return t.Service() == s || t.Spec().Task.StopGrace.D() > slowStop && !slices.ContainsFunc(s.LiveTasks(), isUnproven)
}

// MissesDeadline is like DueOrRequeue, but stays false while the service may be waiting for a task within its grace period.
func (s *Service) MissesDeadline(deadline time.Time) bool {
	if !s.DueOrRequeue(deadline) {
		return false
	}
	for _, other := range s.Parent.Services { // The order does not matter.
		for _, t := range other.AllTasks() {
			if end := t.GraceEnd(); end.After(deadline) && s.mayAwait(t) {
				deadline = end
			}
		}
	}
	return s.DueOrRequeue(deadline)
}

// NoteStopEnded wakes the services that may have waited for an ended task. If the stop has used up a noticeable part of a
// rollout's time, the rollout gets its whole deadline again.
func (t *Task) NoteStopEnded() {
	if t.StopBegan.IsZero() {
		return
	}
	took := t.Store().Now.Sub(t.StopBegan)
	waiters := []*Service{t.Service()}
	if t.Spec().Task.StopGrace.D() > slowStop {
		waiters = t.Service().Parent.Sorted()
	}
	for _, s := range waiters {
		if !s.mayAwait(t) {
			continue
		}
		s.MarkDirty()
		if s.Rollout.InProgress() && took >= min(slowStop, s.Rollout.Policy.Deadline.D()/4) {
			s.RestartDeadline()
		}
	}
}
