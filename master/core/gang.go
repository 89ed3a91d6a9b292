package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/allocator"
	"mezzo/allocator/gang"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/sorted"
	"mezzo/master/offer"
	"mezzo/master/workload"
)

// gangTracker connects allocator.GangScheduler, which decides about gangs, to offers and tasks. Its state is not saved: frameworks
// request their gangs again from a new leader.
type gangTracker struct {
	*allocator.GangScheduler
	c *Core
	// backfillTasks were launched on backfill offers. A task stays here for later turns and gangs, until it ends.
	backfillTasks map[ids.AgentID][]*backfillTask
	gapOffers     []*offer.Offer // those of the last cycle that made any; some may be answered
}

// backfillTask runs on resources that a gang holds.
type backfillTask struct {
	task   *workload.Task // as it was launched; its Info identifies it, because only a resize replaces that
	safeTo time.Time      // the end of its time limit; zero if it may be preempted
	killed bool
}

const (
	maxRanks = 10_000
	// maxAgentIDBytes bounds the memory that a gang's list of agent IDs takes. The IDs that masters generate are shorter.
	maxAgentIDBytes = 100
	// backfillGrace limits the time that a backfill task gets to exit.
	backfillGrace = labels.GapGrace
	// maxGangsExplained leaves room in an Explanation for the reasons that concern agents.
	maxGangsExplained = 10
)

func newGangTracker(c *Core) *gangTracker {
	g := &gangTracker{c: c, backfillTasks: map[ids.AgentID][]*backfillTask{}}
	g.GangScheduler = allocator.NewGangScheduler(c.alloc, g)
	return g
}

// parseGangs validates and converts the gangs of a REQUEST.
func parseGangs(list []*scheduler.Call_Request_Gang) (out []gang.Request, _ error) {
	for _, p := range list {
		r, err := resources.FromProto(p.GetResources())
		switch {
		case err != nil:
			return nil, fmt.Errorf("gang %q: %w", p.GetId(), err)
		case p.GetId() == "" || slices.ContainsFunc(out, func(g gang.Request) bool { return g.ID == p.GetId() }):
			return nil, invalid("gang %q: each gang needs an id of its own", p.GetId())
		case p.GetCount() < 1 || p.GetCount() > maxRanks:
			return nil, invalid("gang %q: count must be from 1 to %d", p.GetId(), maxRanks)
		case r.IsEmpty() || r.Filter(allocator.IsPlain).Len() < r.Len():
			return nil, invalid("gang %q: resources must list what one rank needs, as unreserved scalars that are not revocable", p.GetId())
		}
		g := gang.Request{ID: p.GetId(), Role: p.GetRole(), Agents: map[ids.AgentID]bool{}}
		g.Count, g.Rank, g.MaxPerAgent = int(p.GetCount()), r.Quantities(), int(min(p.GetMaxPerAgent(), maxRanks))
		for _, id := range p.GetAgentIds() {
			if len(id.GetValue()) > maxAgentIDBytes {
				return nil, invalid("gang %q: agent_ids has one of more than %d bytes; use the IDs from offers", p.GetId(), maxAgentIDBytes)
			}
			g.Agents[ids.AgentID(id.GetValue())] = true
		}
		out = append(out, g)
	}
	return out, nil
}

// TasksOn implements allocator.Workload.
func (g *gangTracker) TasksOn(id ids.AgentID) (endless resources.Resources, backfill resources.Quantities) {
	a := g.c.agents[id]
	for o := range a.offers.All() {
		if o.Gap {
			backfill = backfill.Add(allocator.PlainAmount(o.Resources))
		}
	}
	for _, f := range g.backfillTasks[id] {
		if a.work.IsLive(f.task) {
			backfill = backfill.Add(allocator.PlainAmount(f.task.Resources))
		}
	}
	endless = a.work.Endless()
	for k, held := range g.c.vacancies.On(id) {
		endless = endless.Add(held.Resources().Allocated(k.Role))
	}
	return endless, backfill
}

// LaunchedBefore implements allocator.Workload.
func (g *gangTracker) LaunchedBefore(id ids.AgentID, t time.Time) (older resources.Resources, backfill resources.Quantities, tasks int) {
	work := &g.c.agents[id].work
	for _, f := range g.backfillTasks[id] {
		if work.IsLive(f.task) && !f.task.Launched.After(t) {
			backfill = backfill.Add(allocator.PlainAmount(f.task.Resources))
		}
	}
	older, tasks = work.LaunchedBefore(t)
	return older, backfill, tasks
}

// gapsAnswered reports whether no gap offer is outstanding.
func (g *gangTracker) gapsAnswered() bool {
	g.gapOffers = slices.DeleteFunc(g.gapOffers, func(o *offer.Offer) bool { return !g.c.isOutstanding(o) })
	return len(g.gapOffers) == 0
}

// forgetEnded removes the backfill tasks that have ended, or whose agent is no longer registered.
func (g *gangTracker) forgetEnded() {
	for id, list := range g.backfillTasks {
		a := g.c.agents[id]
		g.backfillTasks[id] = slices.DeleteFunc(list, func(f *backfillTask) bool { return a == nil || !a.work.IsLive(f.task) })
		if len(g.backfillTasks[id]) == 0 {
			delete(g.backfillTasks, id)
		}
	}
}

// report sends each framework the statuses of its gangs.
func (g *gangTracker) report(statuses []gang.Status) {
	events := map[ids.FrameworkID]*scheduler.Event_Gangs{}
	for _, s := range statuses {
		if events[s.Framework] == nil {
			events[s.Framework] = &scheduler.Event_Gangs{}
		}
		events[s.Framework].Statuses = append(events[s.Framework].Statuses,
			&scheduler.Event_Gangs_Status{Id: &s.ID, State: scheduler.Event_Gangs_Status_State(s.State).Enum(), Message: &s.Detail})
	}
	for _, id := range sorted.Keys(events) {
		g.c.send(g.c.frameworks.Get(id), &scheduler.Event{Type: scheduler.Event_GANGS.Enum(), Gangs: events[id]})
	}
}

// explain puts the gangs of e's framework and role, and the agents on which a gang gathers, before the other reasons of e.
func (g *gangTracker) explain(e *allocator.Explanation, onlyAgent ids.AgentID) {
	var reasons []allocator.Reason
	statuses := g.Statuses(e.Framework, e.Role)
	for _, s := range statuses[:min(len(statuses), maxGangsExplained)] {
		reasons = append(reasons, allocator.Reason{Why: allocator.WhyGang, Detail: fmt.Sprintf("gang %q: %s", s.ID, s.Detail)})
	}
	holds := allocator.Reason{Why: allocator.WhyGathered, Detail: "what becomes free is kept for a gang or a large job"}
	for id := range g.Holds() {
		if onlyAgent == "" || id == onlyAgent {
			holds.Agents, holds.Example = holds.Agents+1, min(id, cmp.Or(holds.Example, id))
		}
	}
	if holds.Agents > 0 {
		reasons = append(reasons, holds)
	}
	e.Reasons = append(reasons, e.Reasons...)
}

// clearWay rescinds the offers and kills the backfill tasks whose resources the gathering gang needs, once their time is over.
func (g *gangTracker) clearWay() {
	c := g.c
	for id, h := range g.Holds() {
		inTheWay := func(res resources.Resources) bool {
			return len(allocator.Least(allocator.PlainAmount(res), h.Need.Minus(h.Held))) > 0
		}
		for _, o := range c.agents[id].offers.Sorted() {
			expired := o.Backfill > 0 && g.Due() || !o.Gap && c.now.Sub(o.CreatedAt) >= gang.AnswerTime
			if expired && inTheWay(o.Resources) {
				c.rescind(o)
			}
		}
		for _, f := range g.backfillTasks[id] {
			overdue := g.Due() && !f.killed && !c.now.Before(f.safeTo)
			if overdue && c.agents[id].work.IsLive(f.task) && inTheWay(f.task.Resources) {
				f.killed = true
				c.preemptTask(f.task, backfillGrace, "Preempted because it ran in a gap, and the gang needs the resources now")
			}
		}
	}
}

// passesHolds reports whether a task with these labels may be launched on each gap offer.
func passesHolds(l *v1.Labels) bool {
	return labels.IsTrue(l, labels.Endless) || labels.IsTrue(l, labels.Urgent)
}

// checkBackfill returns an error if the call has a gap offer, and l might delay the gang for longer than the offer allows.
func (acc *acceptance) checkBackfill(l *launch) error {
	info := l.infos[0]
	switch limit := time.Duration(info.GetMaxCompletionTime().GetNanoseconds()); {
	case !acc.gap, l.need.NonRevocable().IsEmpty(): // A borrower takes nothing that is held.
	case l.executor != nil || !l.need.Volumes().IsEmpty():
		return invalid("a gap offer is only for command tasks without persistent volumes")
	case passesHolds(info.GetLabels()):
	case acc.backfill == 0:
		return invalid("a task on an offer with a gap of 0 needs the label %s or %s", labels.Endless, labels.Urgent)
	case (limit == 0 || limit > acc.backfill) && !labels.IsTrue(info.GetLabels(), labels.Preemptible):
		return invalid("a task on a gap offer needs a max_completion_time of at most %v, or the label %s", acc.backfill, labels.Preemptible)
	}
	return nil
}

// launched records a task that has passed checkBackfill.
func (g *gangTracker) launched(acc *acceptance, t *workload.Task, info *v1.TaskInfo) {
	if l := info.GetLabels(); acc.gap && !passesHolds(l) && !t.Resources.NonRevocable().IsEmpty() {
		f := &backfillTask{task: t}
		if !labels.IsTrue(l, labels.Preemptible) {
			f.safeTo = g.c.now.Add(time.Duration(info.GetMaxCompletionTime().GetNanoseconds()))
		}
		g.backfillTasks[t.Agent] = append(g.backfillTasks[t.Agent], f)
	}
}

// adopt records a task that its agent has reported, if the task is a preemptible backfill task. Agents don't report time limits, so
// the other backfill tasks become ordinary tasks, which end within minutes.
func (g *gangTracker) adopt(t *workload.Task) {
	if labels.IsTrue(t.Info.GetLabels(), labels.Preemptible) && !passesHolds(t.Info.GetLabels()) &&
		executorOf(g.c.agents[t.Agent], t) == nil && t.Resources.Volumes().IsEmpty() {
		g.backfillTasks[t.Agent] = append(g.backfillTasks[t.Agent], &backfillTask{task: t})
	}
}
