package state

import (
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
)

// DependencyStatus describes a service's progress to the services that depend on it. Started, Healthy and Completed
// correspond to the conditions of depends_on in a Compose file.
type DependencyStatus struct {
	Started, Healthy, Completed bool
	Working                     bool      // the service's rollout is in progress
	Failed                      time.Time // when the rollout failed; zero if it has not
	Down                        bool      // the service has failed and will not recover by itself
	Removed                     bool      // the project no longer contains the service; Down is set too
	Presence                    Presence  // included so that a change wakes the dependents that wait after a reboot
}

// Presence tells how far a task, or the most advanced task of a service, has got in starting. Higher values are
// further along.
type Presence int

// The values of Presence.
const (
	NoTask       Presence = iota // there is no task that this leader can confirm
	TaskLaunched                 // a task is launched, but is not running yet
	TaskRuns
	TaskReady
)

// Presence returns how far the task has got in starting. A task that is ending or out of contact counts as NoTask.
// So does a task that this leader has not heard of yet, because it may have ended in a power failure.
func (t *Task) Presence() Presence {
	switch {
	case !t.Stays() || !t.InContact() || t.Unheard():
		return NoTask
	case t.EndAnnounced || t.State == v1.TaskState_TASK_KILLING:
		return NoTask
	case t.Serving():
		return TaskReady
	case t.Runs():
		return TaskRuns
	}
	return TaskLaunched
}

// Presence returns the highest Presence among the service's tasks for which counts returns true. If counts is nil,
// all tasks count.
func (s *Service) Presence(counts func(*Task) bool) (furthest Presence) {
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			if counts == nil || counts(t) {
				furthest = max(furthest, t.Presence())
			}
		}
		if furthest == TaskReady {
			break
		}
	}
	return furthest
}

// Failure says why a dependency that Dependency reports as failed can't be met, to follow "depends on db, which".
func (d DependencyStatus) Failure() string {
	if d.Removed {
		return "was removed; `mezzo up` deploys both from your file"
	}
	return "has failed"
}

// meets reports whether a service with this status satisfies a dependent's condition. A completed service satisfies
// every condition.
func (d DependencyStatus) meets(until spec.Until) bool {
	switch until {
	case spec.Started:
		return d.Started || d.Completed
	case spec.Healthy:
		return d.Healthy || d.Completed
	default:
		return d.Completed
	}
}

// Dependency returns the dependency that keeps the service from starting, with the status of the service that it
// names. d is nil if there is nothing to wait for. If a required dependency has failed or was removed, Dependency
// returns that one, with failed set. Otherwise it returns the first dependency that is not met yet. An optional
// dependency is ignored if it is missing or has failed.
func (s *Service) Dependency() (d *spec.Dependency, on DependencyStatus, failed bool) {
	for i := range s.Current.Spec.DependsOn {
		next := &s.Current.Spec.DependsOn[i]
		other := s.Parent.Services[next.Service]
		if !other.Exists() {
			if !next.Optional {
				return next, DependencyStatus{Down: true, Removed: true}, true
			}
			continue
		}
		its := other.DependencyStatus
		met := its.meets(next.Until)
		// A dependency whose rollout failed after this rollout began was probably changed together with this
		// service. This service's new version may then need the dependency's new version, so the old version does
		// not satisfy it.
		failedTogether := !its.Failed.Before(s.Rollout.Started)
		lacksNewVersion := !met || other.Rollout.WentBack() || other.Rollout.IsPaused()
		broken := its.Down || failedTogether && lacksNewVersion
		switch {
		case broken && !next.Optional:
			return next, its, true
		case !met && !broken && d == nil:
			d, on = next, its
		}
	}
	return d, on, false
}

// DependsOn reports whether the current version names another service of the project as a dependency.
func (s *Service) DependsOn(other *Service) bool {
	return slices.ContainsFunc(s.Current.Spec.DependsOn, func(d spec.Dependency) bool { return d.Service == other.Name })
}

// AllDependencies returns the names of up to limit services on which the current version depends, directly or
// indirectly. Direct dependencies come first.
func (s *Service) AllDependencies(limit int) (names []string) {
	add := func(from *Service) {
		for _, d := range from.Current.Spec.DependsOn {
			if len(names) < limit && !slices.Contains(names, d.Service) {
				names = append(names, d.Service)
			}
		}
	}
	add(s)
	for i := 0; i < len(names) && len(names) < limit; i++ {
		if other := s.Parent.Services[names[i]]; other.Exists() {
			add(other)
		}
	}
	return names
}

// SetWaiting records whether the service waits for its dependencies.
func (s *Service) SetWaiting(waits bool) {
	if waits {
		s.Parent.Waiting[s] = true
	} else {
		delete(s.Parent.Waiting, s)
	}
}

// SetDependencyStatus publishes the service's progress. If the status has changed, it marks dirty all services of
// the project that wait for dependencies.
func (s *Service) SetDependencyStatus(status DependencyStatus) {
	if status != s.DependencyStatus {
		s.DependencyStatus = status
		for _, other := range SortedServices(s.Parent.Waiting) {
			other.MarkDirty()
		}
	}
}
