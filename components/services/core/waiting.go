package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/readable"
	"mezzo/api/resources"
	api "mezzo/api/services"
)

// maxWaitingShown limits the replicas of one service that Waiting returns.
const maxWaitingShown = 1000

// MayWait reports whether Waiting or SilentTasks may return anything.
func (c *Core) MayWait() bool {
	return len(c.wanting)+len(c.oneOffs.services) > 0 || c.blocked != "" ||
		slices.ContainsFunc(c.cluster.unheard, func(n *node) bool { return len(n.tasks) > 0 })
}

// SilentTasks returns the tasks on agents that are away, without their owner and framework. A master learns tasks only from their
// agents, so it does not know these if the agent has been silent since the master began to lead.
func SilentTasks(c *Core) (all []api.WaitingTask) {
	for _, n := range c.cluster.unheard {
		for t := range n.tasks {
			if c.tasks[t.ID] != t { // It only pulls an image.
				continue
			}
			s := t.slot.service
			w := api.WaitingTask{
				ID: t.ID, Name: s.title(), Project: s.Project, Slot: t.slot.Number, Image: t.version.spec.Task.Image.Name, Since: t.Launched,
				Want: amountsOf(t.needs), Agent: n.ID, Launched: true,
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

// amountsOf returns needs in the form of api.WaitingTask.Want.
func amountsOf(needs resources.Quantities) map[string]float64 {
	amounts := map[string]float64{}
	for _, q := range needs {
		if q.Name == revocableCPUs {
			q.Name = "cpus"
		}
		amounts[q.Name] = q.Amount.Float()
	}
	return amounts
}

// Waiting returns the one-off jobs and the replicas that have no agent yet, without their owner and framework.
func (c *Core) Waiting(now time.Time) (all []api.WaitingTask) {
	c.now = now
	c.cluster.effort = 0
	candidates := map[*service]bool{}
	for s := range c.wanting {
		candidates[s] = true
	}
	for _, s := range c.oneOffs.services {
		if (oneOff{s}).task() == nil && s.OneOff.RankEnd == "" {
			candidates[s] = true
		}
	}
	if c.blocked != "" {
		c.eachService(func(s *service) { candidates[s] = true })
	}
	byArray := map[string]api.WaitingTask{} // Elements that have not run yet all wait for the same.
	for _, s := range sortedServices(candidates) {
		if r := s.OneOff; r != nil {
			w, known := byArray[r.Entry.Array]
			if !known || r.Shown.Retried > 0 {
				w = (&slot{service: s}).waiting()
			}
			if r.Entry.Array != "" && r.Shown.Retried == 0 {
				byArray[r.Entry.Array] = w
			}
			w.ID, w.Name, w.Since = oneOff{s}.taskID(), s.OneOff.Shown.Name, s.OneOff.Shown.Submitted
			if term := (oneOff{s}).heldBy(); term != "" {
				w.Why = "it waits for " + term
			}
			all = append(all, w)
		} else {
			all = append(all, s.status().waitingReplicas()...)
		}
	}
	return all
}

// waitingReplicas returns the replicas that wait for a place, or for the permission to start.
func (s status) waitingReplicas() (all []api.WaitingTask) {
	var w api.WaitingTask
	var explained *slot // the slot from which w was made
	for _, sl := range s.slots {
		blocked := s.blocked() != "" && len(sl.Tasks) == 0 && sl.Done == "" && !sl.Retired && !s.Removed && !stopped(s.service)
		if k := sl.want.kind; k != fill && k != resume && k != surge && !blocked || len(all) == maxWaitingShown {
			continue
		}
		if explained == nil || sl.want.version != explained.want.version || sl.Agent != explained.Agent {
			w, explained = sl.waiting(), sl
		}
		w.ID, w.Name = fmt.Sprintf("%s.%s.%d", s.Project, s.Name, sl.Number), s.title()
		w.Project, w.Slot, w.Since = s.Project, sl.Number, cmp.Or(sl.since, s.Rollout.Started)
		all = append(all, w)
		if sl.twin() != nil && s.blocked() == "" {
			all[len(all)-1].Why = sl.whyUnplaced()
		}
	}
	return all
}

// waiting returns what the slot needs, and the cause of its wait unless that is only a lack of room.
func (sl slot) waiting() api.WaitingTask {
	s := sl.service
	if sl.want.kind == nothing {
		sl.want, sl.since = want{kind: fill, version: s.current, size: s.size(s.current)}, s.core.now
	}
	v := sl.want.version
	w := api.WaitingTask{Image: v.spec.Task.Image.Name, Revocable: v.spec.Task.Size.Revocable, Why: s.blocked()}
	w.Want = amountsOf(needsOf(v, sl.want.size))
	if w.Why != "" {
		return w
	}
	if s.core.cluster.effort.spent() {
		w.Why = unexplained
		return w
	}
	_, members, anchor := sl.demand(true /* mayGrow */)
	if anchor != nil {
		if n := s.core.cluster.home(anchor); n != nil && n.state == active {
			s.core.cluster.effort.add(effortOn(n, v, nil))
			if sl.obstacle(sl.want, n) == "" {
				w.Agent = n.ID
				return w
			}
		}
	}
	placement := &v.spec.Placement
	if anchor != nil || len(members) > 1 || sl.Agent != "" || sl.want.move ||
		len(placement.Constraints)+placement.MaxPerAgent+len(v.localPorts) > 0 {
		w.Why = readable.Cut(sl.whyUnplaced(), maxOneOffMessageBytes)
	}
	return w
}
