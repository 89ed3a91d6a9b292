package core

import (
	"cmp"
	"time"

	"mezzo/allocator"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	"mezzo/master/framework"
	"mezzo/master/roster"
	"mezzo/master/vacancy"
)

// agentTable has the registered agents.
type agentTable map[ids.AgentID]*agent

// Offered implements vacancy.Cluster.
func (t agentTable) Offered(k vacancy.Key) (sum resources.Quantities) {
	for o := range t[k.Agent].offers.All() {
		ordinary := o.Gang == "" && !o.Gap
		if ordinary && o.Framework == k.Framework && o.Role == k.Role {
			sum = sum.Add(allocator.PlainAmount(o.Resources))
		}
	}
	return sum
}

// AwaitsAcknowledgement implements vacancy.Cluster. The master forgets an ended task when its end is acknowledged.
func (t agentTable) AwaitsAcknowledgement(k vacancy.Key, id ids.TaskID) bool {
	if a := t[k.Agent]; a != nil {
		task := a.work.Task(k.Framework, id)
		return task != nil && !task.Live()
	}
	return false
}

// ownerOf returns the account that a framework's vacancies count against.
func ownerOf(f *framework.Member) string { return cmp.Or(f.Info.GetPrincipal(), " "+string(f.ID)) }

// listVacancies records the vacancies that a framework wants to keep. A new leader can't know which tasks ended before its term.
// So until the agents' time to reregister is over, it believes the list of a framework with one role.
func (c *Core) listVacancies(f *framework.Member, list []allocator.Request) {
	c.vacancies.List(f.ID, list)
	delete(c.start.unlisted, f.ID)
	if len(f.Roles()) != 1 || !c.now.Before(c.start.at.Add(c.cfg.agentTimeout())) {
		return
	}
	for _, r := range list {
		if !c.newID.isOwn(string(r.Agent)) && c.roster.Get(r.Agent).State != roster.Unknown {
			c.vacancies.Restore(c.now, ownerOf(f), vacancy.Key{Framework: f.ID, Role: f.Roles()[0], Agent: r.Agent}, r.Amount)
		}
	}
}

// maxVacancyWait is how long after its election a leader waits for the frameworks' lists of vacancies.
const maxVacancyWait = 2 * time.Second

// postponesOffers reports whether a new leader must not make offers yet. It waits for its agents, and for the vacancies of the
// frameworks that are written for mezzo. Otherwise the first team to subscribe would get the capacity of the others' replicas.
func (c *Core) postponesOffers() bool {
	return c.waitsForAgents() || len(c.start.unlisted) > 0 && c.now.Before(c.start.at.Add(maxVacancyWait))
}

// explainVacancies puts the agents on which vacancies hold resources before the other reasons of e.
func (c *Core) explainVacancies(e *allocator.Explanation, onlyAgent ids.AgentID) {
	r := allocator.Reason{Why: allocator.WhyVacancy, Detail: "capacity is kept for a service whose replica restarts or is updated"}
	for id := range c.agents {
		if (onlyAgent == "" || id == onlyAgent) && len(c.vacancies.SumOn(id)) > 0 {
			r.Agents++
			r.Example = min(id, cmp.Or(r.Example, id))
		}
	}
	if r.Agents > 0 {
		e.Reasons = append([]allocator.Reason{r}, e.Reasons...)
	}
}
