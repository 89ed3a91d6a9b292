package workload

import (
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/state"
)

// A stopped service has no tasks, and keeps all else: its versions, volumes, ports and slots. So its replicas come back with
// their numbers. Each new rollout starts it, whether from `start`, `up`, `restart`, `scale` or `rollback`. The replicas then wait
// for their dependencies, as in a first start.

// Stop makes a service stop its tasks.
func Stop(s *state.Service) {
	s.Edit().StoppedAt = s.Store.Now
	s.SetWaiting(false)
}

// Start lets a service run again that is stopped, or whose replicas have given up.
func Start(s *state.Service) {
	if s.Rollout.IsPaused() { // A new rollout would give all replicas the version that has failed.
		rollout.EndStop(s)
	} else {
		rollout.Begin(s, s.Current, s.Current.Spec.Update)
	}
	Retry(s)
}

// reconcileHalted stops the tasks of a halted service, after those of the stopped services that depend on it.
func reconcileHalted(s *state.Service) {
	s.Counts = state.ReplicaCounts{}
	waits := waitsForStopped(s)
	if !waits && !s.KeepsTasks() {
		kindOf(s).Interrupt("stopped")
	}
	for _, sl := range s.Slots {
		if sl.Retired || s.RequeueIfJournalFull() {
			continue
		}
		sl.DropPull()
		sl.ClearWant()
		for _, t := range sl.Tasks {
			t.AskIfSilent()
			if !waits {
				t.Stop("its service is stopped")
			}
			if t.Stopping && t.Lost() && !t.Binding() {
				t.GiveUp()
			}
		}
	}
	if s.HasReachableTask() || !s.Stopped() {
		return
	}
	for _, other := range stoppedDependencies(s) {
		if len(other.LiveTasks()) > 0 {
			other.MarkDirty()
		}
	}
}

// stoppedDependencies returns the stopped services that s depends on, also through other stopped ones, such as a migration.
func stoppedDependencies(s *state.Service) []*state.Service {
	all, seen := []*state.Service{s}, map[*state.Service]bool{s: true}
	for i := 0; i < len(all); i++ {
		for _, d := range all[i].Current.Spec.DependsOn {
			if other := s.Parent.Services[d.Service]; other.Stopped() && !seen[other] {
				seen[other] = true
				all = append(all, other)
			}
		}
	}
	return all[1:]
}

// waitsForStopped is like waitsForRemoved, for services that are stopped together.
func waitsForStopped(s *state.Service) bool {
	if !s.Stopped() || len(s.LiveTasks()) == 0 {
		return false
	}
	dependents := map[string][]*state.Service{}
	for _, other := range s.Parent.Services {
		if !other.Stopped() {
			continue
		}
		for _, d := range other.Current.Spec.DependsOn {
			dependents[d.Service] = append(dependents[d.Service], other)
		}
	}
	for todo := []*state.Service{s}; len(todo) > 0; todo = todo[1:] {
		if todo[0] != s && todo[0].HasReachableTask() {
			return !s.MissesDeadline(s.StoppedAt.Add(orderTime))
		}
		todo = append(todo, dependents[todo[0].Name]...)
		delete(dependents, todo[0].Name)
	}
	return false
}
