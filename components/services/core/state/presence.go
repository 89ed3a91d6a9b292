package state

import (
	"slices"
	"time"

	"mezzo/api/mesos/v1/master"
)

// The master judges silent agents (package master/presence), and this file records its verdicts. They are not stored in a
// task's record, because the next leader knows the verdicts too.
//
//	suspect   the agent gets no task, and its tasks count as unknown
//	lost      its tasks also count as lost, and so are replaced, if they may run twice
//	back      after some minutes without a loss, the replicas that have left it spread again

// Verdict is the master's judgement of an agent.
type Verdict int

// The values of Verdict.
const (
	Present Verdict = iota
	Suspect
	Missing // the master considers the agent lost
	Unreachable
)

// An agent is steady when it has been back for steadyTime. That time doubles with each loss that follows soon after the
// last, up to maxDoublings times.
const (
	steadyTime   = 5 * time.Minute
	maxDoublings = 4
)

// presence is what the core knows of an agent's silences.
type presence struct {
	Verdict Verdict
	// ShutDown is set while it is silent after an orderly shutdown of its machine.
	ShutDown bool
	// CutOff is set while it stays Suspect only because other agents fell silent with it. Only the events depend on that.
	CutOff bool
	back   time.Time // when it last stopped being missing, or when the core first heard of it
	losses int       // in a row: each came before it had been back for twice its steadyTime
}

// verdictsOf returns the verdicts other than present, by agent ID.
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

// shutDownOf returns the IDs of the agents that are silent after a shutdown.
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

// cutOffOf returns the IDs of the agents that are cut off.
func cutOffOf(list *master.Response_GetAgents) map[string]bool {
	all := map[string]bool{}
	for _, a := range list.GetSuspectAgents() {
		all[a.GetAgentId().GetValue()] = a.GetCutOff()
	}
	return all
}

// awaitingKey names a record that exists while the leader waits for an agent with tasks, and has not judged it yet.
const awaitingKey = "awaiting/agents"

// noteAwaited keeps the record awaitingKey. If the last leader has left it, the agents that are still missing count as
// suspect at once. Otherwise each of a series of brief leaders would show the tasks of a dead machine as ready.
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

// judge records a verdict, and reports whether it is new.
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

// Back returns when the agent last stopped being missing, or when the core first heard of it.
func (p *presence) Back() time.Time { return p.back }

// SteadyAt returns the time from which replicas may move back to the agent.
func (p *presence) SteadyAt() time.Time {
	return p.back.Add(steadyTime << min(max(p.losses-1, 0), maxDoublings))
}

// Flaps reports whether the agent has gone missing repeatedly, and is not steady yet.
func (p *presence) Flaps(now time.Time) bool { return p.losses > 1 && now.Before(p.SteadyAt()) }

// Unsure reports whether an agent may be back in a moment, as after an election.
func (k *Cluster) Unsure() bool {
	return slices.ContainsFunc(k.Sorted(), func(n *Node) bool { return n.State == Away && n.Verdict < Missing })
}

// reconnectTime is how long a new leader gives the agents to reconnect. It is shorter than the time for which a client retries.
const reconnectTime = 20 * time.Second

// AwaitedText is the refusal of a request whose answer depends on an agent while AwaitsAgents is true. Its class is errs.Unavailable.
const AwaitedText = "the leading master still waits for some agents; try again"

// AwaitsAgents reports whether the leader is so new that it does not know yet which agents are there.
func (k *Cluster) AwaitsAgents(now time.Time) bool {
	return !k.Known || now.Sub(k.knownAt) < reconnectTime && k.Unsure()
}

// silence is one silence of an agent. It is zero while the agent is present.
type silence struct {
	mark int64     // from the master
	seen time.Time // when the core first got that mark
}

// noteSilences records the marks of the silent agents.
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
