package status

import (
	"cmp"
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
)

// maxWaitingShown limits the replicas of one service that Waiting returns.
const maxWaitingShown = 1000

// MayWait reports whether Waiting or SilentTasks may return anything.
func (rep *Reporter) MayWait() bool {
	return len(rep.store.Wanting)+len(rep.store.OneOffs.Services) > 0 || rep.store.Blocked() != "" ||
		slices.ContainsFunc(rep.store.Cluster.Unheard, func(n *state.Node) bool { return len(n.Tasks) > 0 })
}

// SilentTasks returns the tasks on agents that are away, without their owner and framework. A master learns tasks only from their
// agents, so it does not know these if the agent has been silent since the master began to lead.
func (rep *Reporter) SilentTasks() (all []api.WaitingTask) {
	for _, n := range rep.store.Cluster.Unheard {
		for t := range n.Tasks {
			s := t.Service()
			w := api.WaitingTask{
				ID: t.ID, Name: s.Title(), Project: s.Project, Slot: t.Slot.Number, Image: t.Version.Spec.Task.Image.Name, Since: t.Launched,
				Want: placement.AmountsOf(t.Needs), Agent: n.ID, Launched: true,
			}
			if s.OneOff != nil {
				w.Name = s.OneOff.Shown.Name
			}
			all = append(all, w)
		}
	}
	slices.SortFunc(all, func(a, b api.WaitingTask) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// Waiting returns the replicas that have no agent yet, without their owner and framework.
func (rep *Reporter) Waiting() (all []api.WaitingTask) {
	if rep.store.Blocked() != "" {
		rep.store.EachService(func(s *state.Service) { all = append(all, rep.waitingReplicas(s)...) })
		return all
	}
	for _, s := range rep.store.WantingServices() {
		all = append(all, rep.waitingReplicas(s)...)
	}
	return all
}

// waitsToStart reports whether a slot waits for a place, or for the permission to start.
func waitsToStart(sl *state.Slot) bool {
	if k := sl.Want.Kind; k == state.WantFill || k == state.WantResume || k == state.WantSurge {
		return true
	}
	s := sl.Service
	lacksTask := len(sl.Tasks) == 0 && sl.Done == "" && !sl.Retired
	shouldRun := !s.Removed && !s.Stopped()
	return s.WhyCannotLaunch() != "" && lacksTask && shouldRun
}

// waitsAlike reports whether one explanation serves two slots of a service.
func waitsAlike(a, b *state.Slot) bool {
	return a.Want.Version == b.Want.Version && a.Agent == b.Agent && a.Preempted == b.Preempted
}

// waitingReplicas returns the replicas that wait for a place, or for the permission to start.
func (rep *Reporter) waitingReplicas(s *state.Service) (all []api.WaitingTask) {
	var w api.WaitingTask
	var explained *state.Slot // the slot from which w was made
	for _, sl := range s.Slots {
		if !waitsToStart(sl) || len(all) == maxWaitingShown {
			continue
		}
		if explained == nil || !waitsAlike(sl, explained) {
			w, explained = rep.placer.Waiting(*sl), sl
			w.Hint = rep.placer.BorrowingHint(sl)
		}
		w.ID, w.Name = fmt.Sprintf("%s.%s.%d", s.Project, s.Name, sl.Number), s.Title()
		w.Project, w.Slot, w.Since = s.Project, sl.Number, cmp.Or(sl.Since, s.Rollout.Started)
		all = append(all, w)
		if sl.Twin() != nil && s.WhyCannotLaunch() == "" {
			all[len(all)-1].Why = rep.placer.Explain(sl).Text
		}
	}
	return all
}
