package state

import (
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/wire/condition"
)

// The master decides what an agent's silence means (see package master/presence), and this file records its
// verdicts. They are not stored in the tasks' records, because the next leader gets them from its own master. An
// agent that falls silent and returns passes through these stages:
//
//	suspect   the agent gets no new task, and the state of its tasks counts as unknown
//	lost      its tasks that may run twice also count as lost, and so are replaced
//	back      once it has stayed for some minutes, the replicas that left it are spread out again

// Verdict is the master's judgement of whether an agent is alive. The values are ordered by severity, so they can
// be compared with < and >=.
type Verdict int

// The values of Verdict.
const (
	Present     Verdict = iota // the master has no doubt about the agent
	Suspect                    // the agent has been silent for a short time
	Missing                    // the master considers the agent lost
	Unreachable                // the agent has been silent for the whole agent timeout
)

// An agent that was missing counts as steady again when it has been back for steadyTime. That time doubles, up to
// maxDoublings times, with each loss that follows soon after the previous one, so that replicas don't keep moving
// to a flapping agent.
const (
	steadyTime   = 5 * time.Minute
	maxDoublings = 4
)

// presence records the master's verdict on an agent, and how often the agent has been missing.
type presence struct {
	Verdict Verdict
	// ShutDown is set while the agent is silent after an orderly shutdown of its machine.
	ShutDown bool
	// CutOff is set while the agent stays Suspect, rather than Missing, only because other agents fell silent at
	// the same time. It affects only the events that users see.
	CutOff bool
	// Expired is set while the agent runs, but can't connect because its certificate has expired. It affects only messages.
	Expired bool
	back    time.Time // when the agent last stopped being missing, or was first heard of
	losses  int       // consecutive losses; the count restarts after twice the time needed to be steady
}

// verdictsOf returns the verdicts in a list of agents, by agent ID. It omits Present, which is the zero value.
func verdictsOf(list *master.Response_GetAgents) map[string]Verdict {
	all := map[string]Verdict{}
	for _, a := range list.GetSuspectAgents() {
		if all[a.GetAgentId().GetValue()] = Suspect; a.GetLost() {
			all[a.GetAgentId().GetValue()] = Missing
		}
	}
	for _, a := range list.GetUnreachableAgents() {
		all[a.GetAgentId().GetValue()] = Unreachable
	}
	return all
}

// shutDownOf maps the ID of each silent agent to whether its machine was shut down in an orderly way.
func shutDownOf(list *master.Response_GetAgents) map[string]bool {
	all := map[string]bool{}
	for _, a := range list.GetSuspectAgents() {
		all[a.GetAgentId().GetValue()] = a.GetShutDown()
	}
	for _, a := range list.GetUnreachableAgents() {
		all[a.GetAgentId().GetValue()] = a.GetShutDown()
	}
	return all
}

// cutOffOf maps the ID of each suspect agent to the value for presence.CutOff.
func cutOffOf(list *master.Response_GetAgents) map[string]bool {
	all := map[string]bool{}
	for _, a := range list.GetSuspectAgents() {
		all[a.GetAgentId().GetValue()] = a.GetCutOff()
	}
	return all
}

// noteExpired sets Cluster.Expired and the field Expired of all agents, and returns those on which that has changed.
func (k *Cluster) noteExpired(list *master.Response_GetAgents) (changed []*Node) {
	k.Expired = nil
	for _, a := range list.GetExpiredAgents() {
		k.Expired = append(k.Expired, ExpiredAgent{a.GetAgentId().GetValue(), a.GetHostname()})
	}
	for _, n := range k.Sorted() {
		if expired := k.hasExpired(n.ID, n.Host); n.Expired != expired {
			n.Expired = expired
			changed = append(changed, n)
		}
	}
	return changed
}

// ExpiredAgent is an agent that runs, but can't connect because its certificate has expired. Its ID is empty if the masters have
// forgotten it. Only the host name in its certificate is left then, which is good enough for a message.
type ExpiredAgent struct{ ID, Host string }

func (k *Cluster) hasExpired(id, host string) bool {
	return slices.ContainsFunc(k.Expired, func(a ExpiredAgent) bool { return a.ID == id || a.ID == "" && strings.EqualFold(a.Host, host) })
}

// NextStep returns what brings back the data of an agent that does not answer. That is ifOff, unless the machine is known to run
// with an expired certificate: a recovery would then lose the latest writes for nothing.
func (n *Node) NextStep(ifOff string) string { return nextStep(n.Expired, n.Host, ifOff) }

// NextStep is Node.NextStep for the agent of a volume, which may have no Node.
func (k *Cluster) NextStep(v *Volume, ifOff string) string {
	return nextStep(v.Agent != "" && k.hasExpired(v.Agent, v.Host), v.Host, ifOff)
}

// RecoveryStep returns the next step for some volumes on one machine that does not answer. That is advice, which names `mezzo recover`,
// only if the leader would accept that command.
func (st *Store) RecoveryStep(advice string, volumes ...*Volume) string {
	for _, v := range volumes {
		if why := st.WhyNoRecovery(v); why != "" {
			return "bring that machine back if you can, because " + why
		}
	}
	return advice
}

func nextStep(expired bool, host, ifOff string) string {
	if expired {
		return "its certificate has expired: " + condition.Rejoin(host)
	}
	return ifOff
}

// awaitingKey is the key of a record that exists while a new leader waits for an agent with tasks to reconnect, and
// has no verdict on that agent yet.
const awaitingKey = "awaiting/agents"

// noteAwaited creates or deletes the record awaitingKey. If the previous leader left the record behind, it changes
// verdicts so that the agents that have still not reconnected are Suspect at once. Otherwise, in a series of
// short-lived leaders, each would start waiting anew, and the tasks of a dead machine would keep appearing ready.
func (st *Store) noteAwaited(list *master.Response_GetAgents, verdicts map[string]Verdict) {
	k, awaiting := &st.Cluster, false
	for _, info := range list.GetRecoveredAgents() {
		if n := k.Nodes[info.GetId().GetValue()]; verdicts[n.ID] == Present && len(n.Tasks) > 0 {
			awaiting = true
			if k.wasAwaiting {
				verdicts[n.ID] = Suspect
			}
		}
	}
	if awaiting && !k.awaiting {
		st.Journal.Put(awaitingKey, true)
	} else if !awaiting && k.awaiting {
		st.Journal.Put(awaitingKey, nil)
	}
	k.awaiting = awaiting
}

// judge records a verdict, keeps the count of losses, and reports whether the verdict has changed.
func (p *presence) judge(now time.Time, v Verdict) bool {
	before := p.Verdict
	p.Verdict = v
	switch {
	case v >= Missing && before < Missing:
		if now.Sub(p.back) >= 2*p.SteadyAt().Sub(p.back) {
			p.losses = 0
		}
		p.losses++
	case v < Missing && (before >= Missing || p.back.IsZero()):
		p.back = now
	}
	return v != before
}

// Back returns when the agent last stopped being missing, or when this leader first heard of it.
func (p *presence) Back() time.Time { return p.back }

// SteadyAt returns when the agent will have been back for long enough that replicas may return to it.
func (p *presence) SteadyAt() time.Time {
	return p.back.Add(steadyTime << min(max(p.losses-1, 0), maxDoublings))
}

// Flaps reports whether the agent has gone missing repeatedly, and is not steady yet.
func (p *presence) Flaps(now time.Time) bool { return p.losses > 1 && now.Before(p.SteadyAt()) }

// Unsure reports whether some agent is away but not yet considered lost, so that it may reconnect at any moment.
// That is normal just after an election.
func (k *Cluster) Unsure() bool {
	return slices.ContainsFunc(k.Sorted(), func(n *Node) bool { return n.State == Away && n.Verdict < Missing })
}

// reconnectTime is how long a new leader gives the agents to reconnect before it answers requests without them. It
// is shorter than the time for which a client retries, so that the client gets an answer.
const reconnectTime = 20 * time.Second

// AwaitedText is the message with which to refuse a request that depends on an agent while AwaitsAgents is true.
// Wrap it with errs.Unavailable.
const AwaitedText = "the leading master still waits for some agents; try again"

// AwaitsAgents reports whether the leader is too new to know which agents are alive. Either it has no list of
// agents yet, or the first list is less than reconnectTime old and some agent may still reconnect.
func (k *Cluster) AwaitsAgents(now time.Time) bool {
	return !k.Known || now.Sub(k.knownAt) < reconnectTime && k.Unsure()
}

// LacksInventory reports whether an agent may store copies of volumes that this leader has not heard of.
func (k *Cluster) LacksInventory(n *Node) bool {
	return n.State == Away || n.Registered() && (!n.Listed || k.unread[n.ID])
}

// AwaitedInventory returns an agent whose inventory a new leader expects at any moment, or nil. The leader waits for no
// agent that is lost, and for none after the time until.
func (k *Cluster) AwaitedInventory(now time.Time) (_ *Node, until time.Time) {
	if until = k.knownAt.Add(reconnectTime); now.Before(until) {
		return k.expected, until
	}
	return nil, until
}

// SetUnread records the IDs of the registered agents whose inventories this leader has not read yet.
func (k *Cluster) SetUnread(agents map[string]bool) {
	k.unread = agents
	k.findExpected()
}

// findExpected updates Cluster.expected.
func (k *Cluster) findExpected() {
	k.expected = nil
	if i := slices.IndexFunc(k.Sorted(), func(n *Node) bool { return n.Verdict < Missing && k.LacksInventory(n) }); i >= 0 {
		k.expected = k.Sorted()[i]
	}
}

// silence identifies one uninterrupted period in which an agent does not answer. It is zero while the agent
// answers.
type silence struct {
	mark int64     // the master's SilentSince; used only to tell one silence from the next
	seen time.Time // when this leader first saw that mark; leases count from here
}

// noteSilences updates each agent's silence, and Cluster.Silent, from a list of agents.
func (st *Store) noteSilences(list *master.Response_GetAgents) {
	marks := map[string]int64{}
	for _, a := range list.GetSuspectAgents() {
		marks[a.GetAgentId().GetValue()] = a.GetSilentSince().GetNanoseconds()
	}
	for _, a := range list.GetUnreachableAgents() {
		marks[a.GetAgentId().GetValue()] = a.GetSilentSince().GetNanoseconds()
	}
	k := &st.Cluster
	k.Silent = nil
	for _, n := range k.Sorted() {
		mark := marks[n.ID]
		if mark == 0 {
			n.silence = silence{}
			continue
		}
		if mark != n.silence.mark {
			n.silence = silence{mark, st.Now}
		}
		k.Silent = append(k.Silent, n)
	}
}
