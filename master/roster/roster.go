package roster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	pb "mezzo/api/wire/registry"
	"mezzo/internal/recent"
	"mezzo/master/presence"
)

// State is the state of an agent, as the masters see it.
type State int

// States of an agent.
const (
	Unknown     State = iota
	Recovered         // An earlier master registered it; it has not reregistered with this one.
	Registered        // It registered with this master.
	Unreachable       // It did not answer for too long, and may come back.
	Gone              // An operator declared that it will never return.
	Away              // It was shut down for maintenance, and has persistent volumes. See MarkAway.
)

// Agent is the persistent state of one agent.
type Agent struct {
	State State // never Unknown in the roster
	// Since is when the agent became unreachable, away or gone. For a recovered or registered agent, it is
	// the time of the first registration, even if that was with an earlier master.
	Since time.Time
	// Info describes the agent; its id is set. For an agent that is unreachable or away it has only id,
	// hostname and port; for one that is gone it is nil. It is replaced, never changed.
	Info *v1.AgentInfo
	// Machine is the machine ID in the certificate with which the agent registered. No other machine
	// can reregister the agent. It is empty until the agent presents a certificate.
	Machine string
	// FormerHostname is the host name of an agent that is gone, by which operators can revoke its machine.
	FormerHostname string
	// Attestation is what the agent may report (see package proof). It is nil until a master of a closed cluster
	// has registered the agent. It is replaced, never changed.
	Attestation *pb.Dossier
	// IP is the address with which the agent last registered; empty if unknown.
	IP string
	// Generation is the highest link.Hello.Generation with which the agent has registered.
	Generation uint32
	// DiskSerial is a recent link.FromAgent.DiskSerial of the agent.
	DiskSerial uint64
	// Deactivated is set if the agent's resources must not be offered.
	Deactivated bool
	// Drain is nil unless the agent is draining or drained; then it is deactivated too.
	// It is replaced, never changed.
	Drain *v1.DrainInfo
	// DrainStarted is when an operator asked for the drain.
	DrainStarted time.Time
	// Judgement is what the leader concludes from its silence. It is zero unless the agent is recovered or registered.
	Judgement presence.Judgement
	// ShutDown is set if the agent's last report was that its machine shuts down.
	ShutDown bool
	// SilentSince is when this leader found the agent suspect or unreachable. It is zero for an agent that has been heard
	// since, and for one that was silent already when the term began. It is not saved.
	SilentSince time.Time
}

// Roster holds the persistent state of all agents. The master's core updates it and saves the result
// of TakeChanges to the registry. Create one with New.
type Roster struct {
	// agents contains every agent whose state is not Unknown.
	agents map[ids.AgentID]*Agent
	// recovered, unreachable, away and gone index the agents by state. The last three are limited in size
	// and ordered by when each agent entered the state.
	recovered               map[ids.AgentID]bool
	unreachable, away, gone *recent.Map[ids.AgentID, *Agent]
	// suspects has the agents whose verdict is not presence.Present.
	suspects map[ids.AgentID]bool
	// recoveredByAddr maps "host:port" to the agents that were recovered from the registry. Entries
	// are never removed, so a lookup must check that the agent is still in the state Recovered.
	recoveredByAddr map[string]ids.AgentID
	machines        machines
	// changed contains the agents whose registry record may be stale.
	changed map[ids.AgentID]bool

	latestGone []ids.AgentID // the last result of LatestGone; nil after a change of gone
}

// New returns an empty roster. limit caps the number of agents in each of the states Unreachable, Away
// and Gone.
func New(limit int) *Roster {
	return &Roster{
		agents:          map[ids.AgentID]*Agent{},
		recovered:       map[ids.AgentID]bool{},
		unreachable:     recent.NewMap[ids.AgentID, *Agent](limit),
		away:            recent.NewMap[ids.AgentID, *Agent](limit),
		gone:            recent.NewMap[ids.AgentID, *Agent](limit),
		suspects:        map[ids.AgentID]bool{},
		recoveredByAddr: map[string]ids.AgentID{},
		changed:         map[ids.AgentID]bool{},
		machines: machines{
			byID: map[string][]ids.AgentID{}, byName: map[string][]ids.AgentID{}, keys: map[ids.AgentID]indexKeys{}, revoked: map[string]bool{},
		},
	}
}

// Get returns the roster's entry for an agent. If there is none, it returns the zero Agent, whose
// State is Unknown.
func (r *Roster) Get(id ids.AgentID) Agent {
	if a := r.agents[id]; a != nil {
		return *a
	}
	return Agent{}
}

// Register records that an agent registered or reregistered with this master, and returns the time of its first
// registration. If the agent was unreachable, that time is reset to now.
func (r *Roster) Register(now time.Time, id ids.AgentID, info *v1.AgentInfo) (first time.Time) {
	a := r.change(id)
	if a.State != Registered && a.State != Recovered {
		a.Since = now
	}
	a.Info = info
	a.SilentSince = time.Time{}
	r.setState(id, a, Registered)
	return a.Since
}

// Bind ties an agent to the machine ID in its certificate, so that no other machine can reregister
// the agent. It replaces an earlier binding, so the caller must have checked that the machine may use the agent's ID.
func (r *Roster) Bind(id ids.AgentID, machine string) {
	if a := r.agents[id]; a != nil && machine != "" && machine != a.Machine {
		r.change(id).Machine = machine
		r.machines.update(id, a)
	}
}

// Locate records the IP address and the generation with which an agent has just registered.
func (r *Roster) Locate(id ids.AgentID, ip string, generation uint32) {
	a := r.change(id)
	a.IP = ip
	a.Generation = max(a.Generation, generation)
}

// SetDiskSerial raises the field DiskSerial of an agent, if it is in the roster.
func (r *Roster) SetDiskSerial(id ids.AgentID, serial uint64) {
	if a := r.agents[id]; a != nil && serial > a.DiskSerial {
		r.change(id).DiskSerial = serial
	}
}

// IsAdmitted reports whether an agent is recovered or registered.
func (r *Roster) IsAdmitted(id ids.AgentID) bool {
	a := r.agents[id]
	return a != nil && (a.State == Recovered || a.State == Registered)
}

// Judge replaces the judgement of an agent, if it is recovered or registered.
func (r *Roster) Judge(id ids.AgentID, j presence.Judgement) {
	if r.IsAdmitted(id) {
		r.change(id).Judgement = j
		r.indexSuspect(id, r.agents[id])
	}
}

// SetShutDown sets the field ShutDown of an agent, if it is recovered or registered.
func (r *Roster) SetShutDown(id ids.AgentID, shutDown bool) {
	if r.IsAdmitted(id) && r.agents[id].ShutDown != shutDown {
		r.change(id).ShutDown = shutDown
	}
}

// SetSilentSince sets the field SilentSince of an agent, if it is recovered or registered.
func (r *Roster) SetSilentSince(id ids.AgentID, t time.Time) {
	if r.IsAdmitted(id) {
		r.agents[id].SilentSince = t
	}
}

func (r *Roster) indexSuspect(id ids.AgentID, a *Agent) {
	if a.Judgement.Verdict == presence.Present {
		delete(r.suspects, id)
	} else {
		r.suspects[id] = true
	}
}

// ByMachine returns the agent of each machine. Of several, it returns the one whose state is the newest, unless that is gone.
func (r *Roster) ByMachine() map[string]ids.AgentID {
	all := map[string]ids.AgentID{}
	for _, id := range slices.Sorted(maps.Keys(r.agents)) {
		a := r.agents[id]
		if other := r.agents[all[a.Machine]]; a.State != Gone && (other == nil || a.Since.After(other.Since)) {
			all[a.Machine] = id
		}
	}
	return all
}

// Suspects returns the agents that are suspect or lost, sorted by ID.
func (r *Roster) Suspects() []ids.AgentID { return slices.Sorted(maps.Keys(r.suspects)) }

// MarkUnreachable marks a registered or recovered agent as unreachable.
func (r *Roster) MarkUnreachable(now time.Time, id ids.AgentID) {
	a := r.change(id)
	a.Since, a.Info = now, minimalInfo(id, a.Info)
	if a.Judgement.Verdict == presence.Present {
		a.SilentSince = now
	}
	r.setState(id, a, Unreachable)
}

// MarkGone records that an agent will never return. It clears the rest of the agent's entry, including any
// deactivation or drain.
func (r *Roster) MarkGone(now time.Time, id ids.AgentID) {
	a := r.change(id)
	*a = Agent{State: a.State, Since: now}
	r.setState(id, a, Gone)
}

// Forget removes an agent from the roster.
func (r *Roster) Forget(id ids.AgentID) {
	if a := r.agents[id]; a != nil {
		r.setState(id, a, Unknown)
		r.changed[id] = true
	}
}

// ForgetBefore removes the agents that became unreachable, away or gone before t.
func (r *Roster) ForgetBefore(t time.Time) {
	for _, list := range []*recent.Map[ids.AgentID, *Agent]{r.unreachable, r.away, r.gone} {
		for list.Len() > 0 {
			oldest := list.Oldest()
			if !r.agents[oldest].Since.Before(t) {
				break
			}
			r.Forget(oldest)
		}
	}
}

// change returns an agent's entry for modification, creating it if needed, and marks it to be saved in the registry.
func (r *Roster) change(id ids.AgentID) *Agent {
	r.changed[id] = true
	a := r.agents[id]
	if a == nil {
		a = &Agent{}
		r.agents[id] = a
	}
	return a
}

// setState changes an agent's state and updates the indexes. The state Unknown removes the agent. If
// there are now too many agents in a limited state, the oldest of them is removed.
func (r *Roster) setState(id ids.AgentID, a *Agent, to State) {
	delete(r.recovered, id)
	r.unreachable.Remove(id)
	r.away.Remove(id)
	if to == Gone || r.gone.Has(id) {
		r.latestGone = nil
	}
	r.gone.Remove(id)
	a.State = to
	if to != Recovered && to != Registered {
		a.Judgement = presence.Judgement{}
	}
	r.indexSuspect(id, a)
	var evicted *recent.Entry[ids.AgentID, *Agent]
	switch to {
	case Unknown:
		delete(r.agents, id)
	case Recovered:
		r.recovered[id] = true
	case Unreachable:
		evicted = r.unreachable.Put(id, a)
	case Away:
		evicted = r.away.Put(id, a)
	case Gone:
		evicted = r.gone.Put(id, a)
	case Registered: // has no index
	}
	r.machines.update(id, r.agents[id])
	if evicted != nil {
		delete(r.agents, evicted.Key)
		r.machines.update(evicted.Key, nil)
		r.changed[evicted.Key] = true
	}
}

// minimalInfo returns the fields of info that are kept to identify an unreachable agent.
func minimalInfo(id ids.AgentID, info *v1.AgentInfo) *v1.AgentInfo {
	if info == nil {
		return &v1.AgentInfo{Id: id.Proto()}
	}
	return &v1.AgentInfo{Id: id.Proto(), Hostname: info.Hostname, Port: info.Port}
}

// CountRecovered returns how many agents are recovered.
func (r *Roster) CountRecovered() int { return len(r.recovered) }

// Recovered returns the recovered agents, sorted by ID.
func (r *Roster) Recovered() []ids.AgentID {
	if len(r.recovered) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(r.recovered))
}

// RecoveredAt returns the recovered agent that listened at the host and port of info; ""
// if there is none, or info has no port.
func (r *Roster) RecoveredAt(info *v1.AgentInfo) ids.AgentID {
	if id := r.recoveredByAddr[hostPort(info)]; info.GetPort() != 0 && r.recovered[id] {
		return id
	}
	return ""
}

// AbsentAt returns the unreachable and recovered agents that listened at the host and port of info.
func (r *Roster) AbsentAt(info *v1.AgentInfo) (found []ids.AgentID) {
	if info.GetPort() == 0 {
		return nil
	}
	for id, a := range r.unreachable.All() {
		if a.Info.GetPort() == info.GetPort() && a.Info.GetHostname() == info.GetHostname() {
			found = append(found, id)
		}
	}
	if id := r.RecoveredAt(info); id != "" {
		found = append(found, id)
	}
	return found
}

func hostPort(info *v1.AgentInfo) string { return fmt.Sprint(info.GetHostname(), ":", info.GetPort()) }

// CountUnreachable returns how many agents are unreachable.
func (r *Roster) CountUnreachable() int { return r.unreachable.Len() }

// Unreachable returns the unreachable agents, in the order in which they became unreachable, and then those
// that are away.
func (r *Roster) Unreachable() []Agent {
	all := make([]Agent, 0, r.unreachable.Len())
	for _, a := range r.unreachable.All() {
		all = append(all, *a)
	}
	for _, a := range r.away.All() {
		all = append(all, *a)
	}
	return all
}

// LatestGone returns the last n agents that were marked as gone, the oldest first. The caller must not change the result, which is the
// same slice until the gone agents change.
func (r *Roster) LatestGone(n int) []ids.AgentID {
	if len(r.latestGone) != min(n, r.gone.Len()) {
		r.latestGone = r.gone.Latest(n)
	}
	return r.latestGone
}
