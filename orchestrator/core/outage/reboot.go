package outage

import (
	"slices"
	"time"

	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// A replica that has ended with its machine waits for its dependencies, as at its first start. Many programs connect only once. The
// wait is bounded, because a site without its database is better than no site.

const (
	// absentTime is how long a replica waits for a dependency that has no task. For one that starts, it waits up to Update.Deadline.
	absentTime = 2 * time.Minute
	// staleTime is how long the other tasks of a machine that has gone down may still be on record as ready.
	staleTime = 15 * time.Second
)

// Interrupt records that a slot has lost its task together with the machine of an agent. agent is empty if it is not known.
func Interrupt(sl *state.Slot, agent string) {
	if s := sl.Service; len(s.Current.Spec.DependsOn) > 0 && s.Current.Spec.Job == nil {
		sl.Edit().Interruption = state.Interruption{Agent: agent, At: s.Store.Now}
	}
}

// Resume ends the interruption of a slot if its current task runs.
func Resume(current *state.Task) {
	if !current.Slot.Interruption.At.IsZero() && current.Presence() >= state.TaskRuns {
		current.Slot.Edit().Interruption = state.Interruption{}
	}
}

// Delays reports whether a slot must not start its next task yet. The service is then reconciled again in time.
func (v *Survey) Delays(sl *state.Slot) bool {
	s := v.Service
	if i := slices.IndexFunc(sl.Tasks, (*state.Task).Lost); i >= 0 && sl.Interruption.At.IsZero() {
		Interrupt(sl, sl.Tasks[i].Agent)
	}
	if sl.Interruption.At.IsZero() {
		return false
	}
	s.SetWaiting(true) // Also a slot that waits only for an offer must notice the end of a dependency.
	w, waits := v.Wait(sl)
	if waits {
		s.RequeueAt(w.End)
		s.RequeueAt(sl.Interruption.At.Add(staleTime))
	}
	if waits && s.Rollout.InProgress() {
		s.RestartDeadline()
	}
	return waits
}

// Wait describes what a slot waits for.
type Wait struct {
	Service string
	Until   spec.Until
	Limit   time.Duration // of the whole wait
	End     time.Time     // when the slot starts its task anyway
}

// Wait returns what a slot without a task waits for, if anything.
func (v *Survey) Wait(sl *state.Slot) (_ Wait, waits bool) {
	s, lost := v.Service, sl.Interruption
	if lost.At.IsZero() || sl.Done != "" {
		return Wait{}, false
	}
	// The time counts only from when both a leader and the machine are back.
	since := state.Latest(lost.At, s.Store.Subscribed)
	if n := s.Store.Cluster.Nodes[lost.Agent]; n != nil {
		since = state.Latest(since, n.Back())
	}
	stale := ""
	if s.Store.Now.Before(lost.At.Add(staleTime)) {
		stale = lost.Agent
	}
	for _, n := range v.unmet(stale, lost.At) {
		limit := s.Current.Spec.Update.Deadline.D()
		if n.presence == state.NoTask {
			limit = min(limit, absentTime)
		}
		if end := since.Add(limit); end.After(s.Store.Now) {
			return Wait{n.Name, n.until, limit, end}, true
		}
	}
	return Wait{}, false
}

// unmet returns the dependencies that are not as far as the service needs them, but may get there. It ignores the tasks that were
// launched on the agent stale before a time. That agent may be "".
func (v *Survey) unmet(stale string, before time.Time) []need {
	if all, known := v.lacking[stale]; known {
		return all
	}
	var all []need
	for _, n := range needs(v.Service, false /* deep */) {
		n.presence = n.Presence(func(t *state.Task) bool { return t.Agent != stale || !t.Launched.Before(before) })
		met := n.presence == state.TaskReady || n.presence == state.TaskRuns && n.until == spec.Started
		if !met && mayReturn(n.Service) {
			all = append(all, n)
		}
	}
	if v.lacking == nil {
		v.lacking = map[string][]need{}
	}
	v.lacking[stale] = all
	return all
}

// mayReturn reports whether a service starts a task without a user's help.
func mayReturn(s *state.Service) bool {
	restarts := func(sl *state.Slot) bool { return !sl.Retired && sl.Done == "" }
	awaitsAgent := s.Current.Spec.Global && len(s.Slots) == 0
	return !s.Stopped() && (awaitsAgent || slices.ContainsFunc(s.Slots, restarts))
}
