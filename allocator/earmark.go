package allocator

import (
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
)

// On a full cluster, resources become free one small task at a time. A framework that needs 4 CPUs
// declines each single CPU, another framework takes it, and so the first one starves although its
// share is the smallest. An earmark ends that: what becomes free on one agent is kept for the waiting
// client, which is offered 1, 2, 3 and finally 4 CPUs.
//
// A client that needs nothing declines in the same way, so earmarks are limited:
//
//   - Only a launch that fills an agent causes one, and only for a client whose share is not larger
//     than that of the client that launched.
//   - It must promise more than the client has declined already.
//   - It ends when the client launches anything, declines all that can be gathered, or after
//     Config.EarmarkFor. The client then gets none for three times as long as this one lasted.
//   - A user has at most one, and at most a quarter of the agents (rounded up) have one.
//   - Guarantees, reserved and revocable resources, and clients with smaller shares are exempt. The overtaker
//     is not: the earmark itself lowers its share, and it would take all that has been gathered.

const (
	// maxDoublings is how often Config.EarmarkFor is doubled for a client whose earmarks expire, because
	// the tasks in its way run longer.
	maxDoublings = 5
	// cooldownFactor times the duration of an earmark is how long its client has to wait for the next one.
	cooldownFactor = 3
	// agentsPerEarmark is the number of agents for which the cluster may have one earmark.
	agentsPerEarmark = 4
)

// earmark keeps the free resources of an agent for one active client. Both point to it.
type earmark struct {
	client       *client
	agent        *agent
	target       resources.Quantities // what is expected to become free
	overtaker    overtaker
	since, until time.Time
}

// overtaker is the client whose launch caused an earmark, together with the other frameworks of its group.
type overtaker struct {
	framework ids.FrameworkID
	groups    []string
	role      string
}

// hasFramework reports whether fw is the overtaker's framework, or in its group.
func (o *overtaker) hasFramework(fw *framework) bool {
	return fw.ID == o.framework || len(o.groups) > 0 && slices.Equal(fw.Groups, o.groups)
}

// earmarks decides which agents are earmarked for which clients.
type earmarks struct {
	a      *Allocator
	list   []*earmark // those in force, the oldest first
	lifted bool       // the cycle makes gap offers
}

// backoff limits the earmarks of one client. A launch resets it.
type backoff struct {
	cooldownEnd time.Time // the client gets no earmark before this time
	doublings   int       // how many of its earmarks have expired, at most maxDoublings
}

// withholds reports whether an earmark keeps the agent's unreserved resources from client c.
func (m *earmarks) withholds(ag *agent, c *client) bool {
	e := ag.earmark
	if e == nil || e.client == c || m.lifted {
		return false
	}
	return c.role.path == e.overtaker.role && e.overtaker.hasFramework(c.framework) || c.compare(e.client, m.a.roleOrder) >= 0
}

// exemptFromEarmarks reports whether item is offered as usual on an earmarked agent.
func exemptFromEarmarks(item resources.Resource) bool { return item.ReservedTo() != "" }

// addForOvertaken earmarks an agent for one waiting client, if there is one, that the launcher has
// overtaken by filling an agent.
func (m *earmarks) addForOvertaken(now time.Time, launcher *client, filled *agent) {
	if len(m.list)*agentsPerEarmark >= len(m.a.agentList) {
		return
	}
	for c := range m.a.sampleClients() {
		// A client with a minimum of its own waits without ever declining.
		waits := c.hasDeclined(now, nil) || c.minima != nil
		mayAsk := waits && c != launcher && !now.Before(c.cooldownEnd)
		if !mayAsk || c.compare(launcher, m.a.roleOrder) > 0 || m.has(c.framework) {
			continue
		}
		e := m.best(now, c, overtaker{launcher.framework.ID, launcher.framework.Groups, launcher.role.path}, filled)
		if e == nil {
			c.cooldownEnd = now.Add(m.a.cfg.MinRefuse) // not to search again at each launch
			return
		}
		c.earmark, e.agent.earmark = e, e
		m.list = append(m.list, e)
		return
	}
}

// has reports whether fw, or another framework in its outermost group, has an earmark.
func (m *earmarks) has(fw *framework) bool {
	return slices.ContainsFunc(m.list, func(e *earmark) bool {
		other := e.client.framework
		return other == fw || len(fw.Groups) > 0 && len(other.Groups) > 0 && fw.Groups[0] == other.Groups[0]
	})
}

// best returns an earmark for c on the agent that promises the most CPUs, or nil if no agent
// promises enough. It considers the filled agent and a sample of the others.
func (m *earmarks) best(now time.Time, c *client, by overtaker, filled *agent) *earmark {
	var best *earmark
	until := now.Add(m.a.cfg.EarmarkFor << c.doublings)
	// Each cycle over all agents shuffles agentList, so its beginning is a random sample.
	for _, ag := range slices.Concat(m.a.agentList[:min(len(m.a.agentList), maxSample)], []*agent{filled}) {
		if ag.earmark != nil || !ag.takesNewWork() {
			continue
		}
		part := m.soonFree(ag, c, &by)
		if m.a.mayUse(now, ag, c, part) && (best == nil || part.Total("cpus") > best.target.Get("cpus")) {
			best = &earmark{client: c, agent: ag, target: chargeable(part), overtaker: by, since: now, until: until}
		}
	}
	return best
}

// soonFree returns the resources of ag that c may use and that are free, or that belong to frameworks whose
// tasks come and go: those that have launched tasks while c waited, and the overtaker's.
func (m *earmarks) soonFree(ag *agent, c *client, by *overtaker) resources.Resources {
	sum := ag.free
	for id, allocation := range ag.allocations { // The order does not affect the sum.
		fw := m.a.frameworks[id]
		if fw == nil || fw == c.framework {
			continue
		}
		for role, part := range allocation.Allocations() {
			launchedAt := fw.clients[role].launchedAt
			if !launchedAt.IsZero() && !launchedAt.Before(c.waitingSince) || by.hasFramework(fw) {
				sum = sum.Add(part.NonShared().Unallocated())
			}
		}
	}
	return usableResources(ag, sum, c.role.path, c.framework.Caps)
}

// review ends a framework's earmarks that promise no more than it has declined. It first looks at the
// agent again, where tasks may have ended that were not expected to.
func (m *earmarks) review(now time.Time, id ids.FrameworkID) {
	for i := len(m.list) - 1; i >= 0; i-- {
		e := m.list[i]
		if e.client.framework.ID != id || !e.client.hasDeclined(now, e.target) {
			continue
		}
		e.target = chargeable(m.soonFree(e.agent, e.client, &e.overtaker))
		if e.client.hasDeclined(now, e.target) {
			m.end(now, e)
		}
	}
}

// expire ends the earmarks whose time is over.
func (m *earmarks) expire(now time.Time) {
	for i := len(m.list) - 1; i >= 0; i-- {
		if e := m.list[i]; !e.until.After(now) {
			e.client.doublings = min(e.client.doublings+1, maxDoublings)
			m.end(e.until, e)
		}
	}
}

// end removes an earmark, and starts its client's cooldown.
func (m *earmarks) end(at time.Time, e *earmark) {
	e.client.cooldownEnd = at.Add(cooldownFactor * at.Sub(e.since))
	e.client.earmark, e.agent.earmark = nil, nil
	e.agent.skipVersion = 0 // makes the next cycle reconsider the agent
	m.list = slices.DeleteFunc(m.list, func(o *earmark) bool { return o == e })
}

// cancel removes e, which may be nil, when its client or agent goes away. The client cools down as if
// the earmark had run its full time, so that it gains nothing by suppressing and reviving.
func (m *earmarks) cancel(e *earmark) {
	if e != nil {
		m.end(e.until, e)
	}
}
