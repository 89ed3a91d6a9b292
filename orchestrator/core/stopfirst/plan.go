package stopfirst

import (
	"cmp"
	"slices"
	"strings"

	"mezzo/api/mezzo/services/spec"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// Notes returns what a plan says about the order in which tasks of next replace the tasks of s. It returns nothing if all new tasks
// start first. policy is the order of the rollout that the plan begins.
func Notes(s *state.Service, next *spec.Service, policy spec.Order) []string {
	if next.Job != nil {
		return nil
	}
	first, draft := None, s.Draft(next)
	if policy == spec.StopFirst { // It also applies to the tasks that start before the plan is applied.
		first = Policy
	}
	var targets []string // the mount points of the contested anonymous volumes
	for _, t := range s.LiveTasks() {
		if why := Decide(t, draft, policy); why != None && (first == None || why < first) {
			first = why
		}
		for _, name := range contested(t, draft) {
			if v := s.Store.Volumes[name]; v != nil && s.HasAnonymous(v) {
				targets = append(targets, cmp.Or(v.Target, v.CurrentName()))
			}
		}
	}
	slices.Sort(targets)
	switch {
	case first == None:
		return nil
	case first == Volume && len(targets) > 0:
		return []string{"stops first: it keeps its data in " + readable.Cut(strings.Join(slices.Compact(targets), ", "), state.MaxMessageBytes)}
	case first == Unwritten:
		return []string{"stops first: it may write to an anonymous volume; " + volume.DisposableKey + " avoids that"}
	case len(next.Task.Volumes()) > 0:
		return []string{"stops first: it has a volume"}
	}
	return []string{"stops first"}
}
