package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/allocator"
	"mezzo/allocator/gang"
	"mezzo/allocator/reclaim"
	"mezzo/api/ids"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/resources"
	"mezzo/internal/sorted"
	"mezzo/master/workload"
)

// gatherer connects allocator.Gatherer, which decides about gangs, to offers and tasks. Its state is not saved: frameworks
// request their gangs again from a new leader.
type gatherer struct {
	*allocator.Gatherer
	c *Core
	// fillers are the tasks that were launched on gap offers. A task stays a filler for later turns and gangs, until it ends.
	fillers map[ids.AgentID][]*filler
}

// filler is a task in a gap.
type filler struct {
	task   *workload.Task // as it was launched; its Info identifies it, because only a resize replaces that
	safeTo time.Time      // the end of its time limit; zero if it may be preempted
	killed bool
}

const (
	maxRanks = 10_000
	// maxAgentIDBytes bounds the memory that a gang's list of agent IDs takes. The IDs that masters generate are shorter.
	maxAgentIDBytes = 100
	// fillerGrace limits the time that a filler gets to exit.
	fillerGrace = 10 * time.Second
	// maxGangsExplained leaves room in an Explanation for the reasons that concern agents.
	maxGangsExplained = 10
)

func newGatherer(c *Core) *gatherer {
	g := &gatherer{c: c, fillers: map[ids.AgentID][]*filler{}}
	g.Gatherer = allocator.NewGatherer(c.alloc, g.tasksOn)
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
		case r.IsEmpty() || r.Filter(reclaim.Lendable).Len() < r.Len():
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

// tasksOn returns the resources of an agent's endless tasks, and those of its gap offers and fillers.
func (g *gatherer) tasksOn(id ids.AgentID) (endless resources.Resources, gaps resources.Quantities) {
	a := g.c.agents[id]
	for o := range a.offers.All() {
		if o.Gap > 0 {
			gaps = gaps.Add(reclaim.Amount(o.Resources))
		}
	}
	for _, f := range g.fillers[id] {
		if isCurrent(a, f.task) {
			gaps = gaps.Add(reclaim.Amount(f.task.Resources))
		}
	}
	return a.work.Endless(), gaps
}

// forgetEnded removes the fillers that have ended, or whose agent is no longer registered.
func (g *gatherer) forgetEnded() {
	for id, list := range g.fillers {
		a := g.c.agents[id]
		if g.fillers[id] = slices.DeleteFunc(list, func(f *filler) bool { return a == nil || !isCurrent(a, f.task) }); len(g.fillers[id]) == 0 {
			delete(g.fillers, id)
		}
	}
}

// report sends each framework the statuses of its gangs.
func (g *gatherer) report(statuses []gang.Status) {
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
func (g *gatherer) explain(e *allocator.Explanation, onlyAgent ids.AgentID) {
	var reasons []allocator.Reason
	statuses := g.Statuses(e.Framework, e.Role)
	for _, s := range statuses[:min(len(statuses), maxGangsExplained)] {
		reasons = append(reasons, allocator.Reason{Why: allocator.WhyGang, Detail: fmt.Sprintf("gang %q: %s", s.ID, s.Detail)})
	}
	holds := allocator.Reason{Why: allocator.WhyGathered, Detail: "what becomes free is kept for a gang"}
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

// clearWay rescinds the offers and kills the fillers whose resources the gathering gang needs, once their time is over.
func (g *gatherer) clearWay() {
	c := g.c
	for id, h := range g.Holds() {
		inTheWay := func(res resources.Resources) bool {
			return len(reclaim.Only(reclaim.Amount(res), h.Need.Minus(h.Held))) > 0
		}
		for _, o := range c.agents[id].offers.Sorted() {
			if o.Owner == "" && (o.Gap > 0 && g.Due() || c.now.Sub(o.CreatedAt) >= gang.AnswerTime) && inTheWay(o.Resources) {
				c.rescind(o)
			}
		}
		for _, f := range g.fillers[id] {
			if g.Due() && !f.killed && !c.now.Before(f.safeTo) && isCurrent(c.agents[id], f.task) && inTheWay(f.task.Resources) {
				f.killed = true
				c.preemptTask(f.task, fillerGrace, "Preempted because it ran in a gap, and the gang needs the resources now")
			}
		}
	}
}

// checkGap returns an error if the call has a gap offer, and l might delay the gang for longer than the offer allows.
func (acc *acceptance) checkGap(l *launch) error {
	info := l.infos[0]
	switch limit := time.Duration(info.GetMaxCompletionTime().GetNanoseconds()); {
	case acc.gap == 0:
	case l.executor != nil || !l.need.Volumes().IsEmpty() || labels.IsTrue(info.GetLabels(), labels.Endless):
		return invalid("a gap offer is only for command tasks without persistent volumes and without the label %s", labels.Endless)
	case (limit == 0 || limit > acc.gap) && !labels.IsTrue(info.GetLabels(), labels.Preemptible):
		return invalid("a task on a gap offer needs a max_completion_time of at most %v, or the label %s", acc.gap, labels.Preemptible)
	}
	return nil
}

// addFiller records a task that has passed checkGap.
func (g *gatherer) addFiller(t *workload.Task, info *v1.TaskInfo) {
	f := &filler{task: t}
	if !labels.IsTrue(info.GetLabels(), labels.Preemptible) {
		f.safeTo = g.c.now.Add(time.Duration(info.GetMaxCompletionTime().GetNanoseconds()))
	}
	g.fillers[t.Agent] = append(g.fillers[t.Agent], f)
}

// adopt records a task that its agent has reported, if the task is a preemptible filler. Agents don't report time limits, so
// the other fillers become ordinary tasks, which end within minutes.
func (g *gatherer) adopt(t *workload.Task) {
	if labels.IsTrue(t.Info.GetLabels(), labels.Preemptible) && !labels.IsTrue(t.Info.GetLabels(), labels.Endless) &&
		executorOf(g.c.agents[t.Agent], t) == nil && t.Resources.Volumes().IsEmpty() {
		g.fillers[t.Agent] = append(g.fillers[t.Agent], &filler{task: t})
	}
}
