package state

import (
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/services/spec"
)

// DependencyStatus is how far a service is, for those that depend on it.
type DependencyStatus struct {
	Started, Healthy, Completed bool
	Working                     bool      // its rollout is in progress
	Failed                      time.Time // when its rollout failed; zero if it has not
	Down                        bool      // it has failed for good
	Presence                    Presence  // a change wakes the replicas that wait after a reboot
}

// Presence says how far the furthest task of a service is.
type Presence int

// The values of Presence.
const (
	NoTask       Presence = iota // that this leader can confirm
	TaskLaunched                 // one is about to run
	TaskRuns
	TaskReady
)

// Presence returns how far the task is. One that this leader has not heard of may have ended in a power loss.
func (t *Task) Presence() Presence {
	switch {
	case !t.Stays() || !t.InContact() || t.Unheard():
		return NoTask
	case t.Over || t.State == v1.TaskState_TASK_KILLING:
		return NoTask
	case t.Serving():
		return TaskReady
	case t.Runs():
		return TaskRuns
	}
	return TaskLaunched
}

// Presence returns how far the furthest of the service's tasks is that counts returns true for. If counts is nil, all count.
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

// meets reports whether a service with this status is as far as a dependent needs it.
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

// Dependency returns the first dependency that the service waits for, or nil.
func (s *Service) Dependency() (d *spec.Dependency, on DependencyStatus, failed bool) {
	for i := range s.Current.Spec.DependsOn {
		next := &s.Current.Spec.DependsOn[i]
		other := s.Parent.Services[next.Service]
		if !other.Exists() {
			if !next.Optional && d == nil {
				d = next
			}
			continue
		}
		its := other.DependencyStatus
		met := its.meets(next.Until)
		// If both were changed together, the new version may need the other's new version.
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

// AllDependencies returns the names of the services that the current version needs, also through others. The nearest come first.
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

// SetDependencyStatus records how far the service is. A change marks the waiting services of its project dirty.
func (s *Service) SetDependencyStatus(status DependencyStatus) {
	if status != s.DependencyStatus {
		s.DependencyStatus = status
		for _, other := range SortedServices(s.Parent.Waiting) {
			other.MarkDirty()
		}
	}
}
