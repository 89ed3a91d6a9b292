package workload

import (
	"time"

	"mezzo/orchestrator/core/sitehandover"
	"mezzo/orchestrator/core/state"
)

// Services that are removed together stop in the reverse order of their start, so that an app can finish its work
// with its database. A removed service also waits until another service serves its host names; see package sitehandover. A removed
// service that waits keeps its slots, but starts no task.

// orderTime limits the wait of a removed service, because a task may hang, and versions may form a cycle. A longer grace period
// of a stopping task extends the wait.
const orderTime = 5 * time.Minute

// Remove begins to take a service down.
func Remove(s *state.Service) {
	s.MarkRemoved()
	kindOf(s).Interrupt("removed")
	dropWants(s)
}

// dropWants keeps the slots of a service from starting further tasks.
func dropWants(s *state.Service) {
	for _, sl := range s.Slots {
		sl.DropPull()
		sl.ClearWant()
	}
}

func reconcileRemoved(s *state.Service, names sitehandover.Handover) {
	if !names.IsPending() && !waitsForRemoved(s) {
		s.RetireSlots(func(*state.Slot) bool { return true })
	}
	s.SweepSlots()
	releaseDependencies(s)
}

// waitsForRemoved reports whether a removed service must keep its tasks for now.
func waitsForRemoved(s *state.Service) bool {
	if !s.HasActiveSlot() {
		return false
	}
	for _, other := range s.Parent.Services {
		if other.Removed && other.DependsOn(s) && !hasStopped(other) {
			return !s.MissesDeadline(s.RemovedAt.Add(orderTime)) || sitehandover.Of(other).IsPending()
		}
	}
	return false
}

// releaseDependencies reconciles the services that wait for a removed one, once that has stopped.
func releaseDependencies(s *state.Service) {
	if !hasStopped(s) {
		return
	}
	for _, d := range s.Current.Spec.DependsOn {
		if other := s.Parent.Services[d.Service]; other != nil && other.Removed && other.HasActiveSlot() {
			other.MarkDirty()
		}
	}
}

// hasStopped reports whether a removed service has retired all its slots, and has only lost tasks.
func hasStopped(s *state.Service) bool { return !s.HasActiveSlot() && !s.HasReachableTask() }
