package core

import (
	"cmp"
	"time"

	"mezzo/allocator"
	"mezzo/api/mesos/ids"
	"mezzo/master/presence"
	"mezzo/master/roster"
)

// This file connects the core with package presence, which judges silent agents.

// SuspectAgent is a registered or recovered agent that has been silent for some seconds.
type SuspectAgent struct {
	ID   ids.AgentID
	Lost bool // its machine has probably failed
	// CutOff is true instead of Lost if another agent fell silent at the same time. Its work stays, but nobody should wait for it.
	CutOff bool
	Since  time.Time // when this leader noticed the silence; each silence has another value
	// ShutDown is as in roster.Agent.
	ShutDown bool
}

// restorePresence begins to await the agents that the roster has recovered.
func (c *Core) restorePresence() *presence.Tracker {
	t := presence.New(c.now, presence.Config{LostAfter: c.cfg.AgentLostTimeout, IsAdmitted: c.roster.IsAdmitted})
	for _, id := range c.roster.Recovered() {
		t.Await(id, c.roster.Get(id).Judgement)
	}
	return t
}

// tickPresence looks for silent agents. It announces changes only after such a search, so that readers handle a thousand changes at once.
func (c *Core) tickPresence(backlog time.Duration) {
	due := c.presence.Tick(c.now, backlog)
	c.followPresence()
	if due {
		c.forgetExpiredReports()
	}
	if due && c.judged {
		c.judged = false
		c.emit(AgentsJudged{})
	}
}

// followPresence passes the new judgements on to the registry, the allocator and the cluster network.
func (c *Core) followPresence() {
	for _, ch := range c.presence.TakeChanges() {
		before := c.roster.Get(ch.Agent)
		c.roster.Judge(ch.Agent, ch.Judgement)
		if ch.Verdict == before.Judgement.Verdict {
			continue
		}
		c.judged = true
		if ch.Verdict == presence.Present {
			c.roster.SetSilentSince(ch.Agent, time.Time{})
		} else if before.Judgement.Verdict == presence.Present {
			c.roster.SetSilentSince(ch.Agent, c.now)
		}
		c.routes.SetSuspect(c.now, ch.Agent, ch.Verdict != presence.Present)
		if a := c.agents[ch.Agent]; a != nil {
			c.setVerdict(a, ch.Verdict)
		}
		c.traceVerdict(ch, before)
	}
}

func (c *Core) setVerdict(a *agent, v presence.Verdict) {
	a.Suspect = v != presence.Present
	must(c.alloc.SetHold(a.ID, allocator.HoldSuspect, v == presence.Suspect || v == presence.CutOff))
	must(c.alloc.SetHold(a.ID, allocator.HoldLost, v == presence.Lost))
	if v == presence.Lost { // Roles that were at their limit may now get offers of the other agents.
		c.cycle.RequestAll(c.now)
	}
	if !a.Suspect {
		c.cycle.Request(c.now, a.ID)
		return
	}
	for _, o := range a.offers.Sorted() {
		c.rescind(o)
	}
}

func (c *Core) traceVerdict(ch presence.Change, a roster.Agent) {
	level, message := Warn, "agent is suspect"
	switch ch.Verdict {
	case presence.Present:
		level, message = Info, "agent answers again"
	case presence.CutOff:
		message = "agent is cut off together with others"
	case presence.Lost:
		message = "agent is lost"
	case presence.Suspect:
	}
	c.trace(level, message, "agent_id", string(ch.Agent), "hostname", a.Info.GetHostname())
}

// suspects returns the suspect agents.
func (c *Core) suspects() (all []SuspectAgent) {
	for _, id := range c.roster.Suspects() {
		a := c.roster.Get(id)
		all = append(all, SuspectAgent{
			ID: id, Lost: a.Judgement.Verdict == presence.Lost, CutOff: a.Judgement.Verdict == presence.CutOff,
			Since: cmp.Or(a.SilentSince, c.start.at), ShutDown: a.ShutDown,
		})
	}
	return all
}

// unreachableAgents returns the unreachable agents, each with its field SilentSince.
func (c *Core) unreachableAgents() []roster.Agent {
	all := c.roster.Unreachable()
	for i := range all {
		all[i].SilentSince = cmp.Or(all[i].SilentSince, c.start.at)
	}
	return all
}
