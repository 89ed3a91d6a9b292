package stopfirst

import (
	"slices"

	"mezzo/api/mesos/labels"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// MakeWay stops the tasks of other services that still write to a volume for which s waits, if the updates of those services wait
// for s in turn. For example, an app hands its volume over to a new database, and depends on that database. The end of each such
// task has s reconciled again, which stops the next one.
func MakeWay(s *state.Service) {
	if len(s.Parent.Waiting) == 0 || s.WhyCannotLaunch() != "" {
		return
	}
	for _, sl := range s.Slots {
		if t := earlierWriter(sl); t != nil && awaitsService(t, s) && !t.Node.CannotLaunch() {
			t.Stop(s.Name + " takes over its volume")
		}
	}
}

// earlierWriter returns a task whose writes keep a slot from launching the current version, or nil.
func earlierWriter(sl *state.Slot) *state.Task {
	s := sl.Service
	if !sl.Wants() || sl.Want.Version != s.Current || sl.Want.Kind == state.WantPull {
		return nil
	}
	for _, name := range sl.Volumes(s.Current) { // All of them are on one agent.
		if v := s.Store.Volumes[name]; v != nil && len(v.Tasks) > 0 && s.Store.Cluster.Home(v) != nil {
			return volume.EarlierWriter(sl, s.Current, s.Store.Cluster.Home(v))
		}
	}
	return nil
}

// awaitsService reports whether an update will replace a task, but only after s has started.
func awaitsService(t *state.Task, s *state.Service) bool {
	own := t.Service()
	waits := own.Rollout.InProgress() && !own.Rollout.Released() && t.Version.Interruptible && !t.Version.IsCurrent()
	return waits && own.Project == s.Project && slices.Contains(own.AllDependencies(labels.MaxDependsOn), s.Name)
}
