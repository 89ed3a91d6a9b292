package core

import (
	"slices"
	"time"

	"mezzo/api/services/spec"
)

// Services that are removed together stop in the reverse order of their start, so that an app can finish its work
// with its database. A removed service that waits keeps its slots, but starts no task.

// orderTime is the longest that a removed service waits, because a task may hang, and versions may form a cycle.
const orderTime = 5 * time.Minute

// waitsForDependents reports whether a removed service must keep its tasks for now.
func waitsForDependents(s *service) bool {
	if !hasActiveSlot(s) {
		return false
	}
	needs := func(d spec.Dependency) bool { return d.Service == s.Name }
	for _, other := range s.project.services {
		if other.Removed && other != s && slices.ContainsFunc(other.current.spec.DependsOn, needs) && !hasStopped(other) {
			return !s.reached(s.RemovedAt.Add(orderTime))
		}
	}
	return false
}

// releaseDependencies settles the services that wait for a removed one, once that has stopped.
func releaseDependencies(s *service) {
	if !hasStopped(s) {
		return
	}
	for _, d := range s.current.spec.DependsOn {
		if other := s.project.services[d.Service]; other != nil && other.Removed && hasActiveSlot(other) {
			other.unsettle()
		}
	}
}

func hasActiveSlot(s *service) bool {
	return slices.ContainsFunc(s.slots, func(sl *slot) bool { return !sl.Retired })
}

// hasStopped reports whether a removed service has retired all its slots, and has only lost tasks.
func hasStopped(s *service) bool {
	return !slices.ContainsFunc(s.slots, func(sl *slot) bool {
		return !sl.Retired || slices.ContainsFunc(sl.Tasks, func(t *task) bool { return !t.lost() })
	})
}
