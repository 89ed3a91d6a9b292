package stopfirst

import (
	"slices"

	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// IsInTheWay reports whether an old task of s must end before another service can start its next task, because the old task has a
// port, a volume or a device that the other service needs. All tasks of a removed service are old.
func IsInTheWay(s *state.Service) (found bool) {
	old := slices.DeleteFunc(s.AllTasks(), func(t *state.Task) bool { return t.Lost() || !s.Removed && t.Version.IsCurrent() })
	s.Store.EachService(func(other *state.Service) {
		if !found && other != s && !other.Removed && !other.Stopped() {
			found = slices.ContainsFunc(old, func(t *state.Task) bool { return blocks(t, other) })
		}
	})
	return found
}

// blocks reports whether a task keeps another service from starting a task.
func blocks(t *state.Task, other *state.Service) bool {
	takesDevice := func(o spec.Option) bool {
		return o.Key == "device" && slices.Contains(other.Current.Spec.Task.Options, o)
	}
	if commonPort(other.Current, t.Version) != 0 {
		return true
	}
	if !other.Rollout.InProgress() && !t.Store().Wanting[other] {
		return false
	}
	return slices.ContainsFunc(t.Version.Spec.Task.Options, takesDevice) || slices.ContainsFunc(other.Slots, func(sl *state.Slot) bool {
		v := sl.Want.Version
		return sl.Wants() && (sl.Twin() == t || SharedLocalPort(v, t.Version) != 0 || volume.EarlierWriter(sl, v, t.Node) == t)
	})
}
