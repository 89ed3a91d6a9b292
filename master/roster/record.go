package roster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	pb "mezzo/api/wire/registry"
	"mezzo/master/presence"
	"mezzo/master/registry"
)

// storedStates maps each State to the one that the registry stores. Recovered and Registered are
// stored alike, because the next master treats both as recovered. Away is stored as GONE, and differs by having an info.
var storedStates = map[State]pb.Agent_State{
	Recovered: pb.Agent_ADMITTED, Registered: pb.Agent_ADMITTED, Unreachable: pb.Agent_UNREACHABLE, Gone: pb.Agent_GONE,
	Away: pb.Agent_GONE,
}

// TakeChanges returns the records that may have changed since the last call, for the registry.
func (r *Roster) TakeChanges() []registry.Change {
	if len(r.changed) == 0 {
		return nil
	}
	changes := r.records(r.changed)
	clear(r.changed)
	return changes
}

// Records returns the records of all agents.
func (r *Roster) Records() []registry.Change {
	all := make(map[ids.AgentID]bool, len(r.agents))
	for id := range r.agents {
		all[id] = true
	}
	return r.records(all)
}

// records returns one registry change per agent, sorted by ID. For an agent that is no longer in the
// roster, the change deletes the record.
func (r *Roster) records(agents map[ids.AgentID]bool) []registry.Change {
	out := make([]registry.Change, 0, len(agents))
	for _, id := range slices.Sorted(maps.Keys(agents)) {
		a := r.agents[id]
		if a == nil {
			out = append(out, registry.Agent(id, nil))
			continue
		}
		record := &pb.Agent{
			State: storedStates[a.State], Since: a.Since.UnixNano(), Info: a.Info, Deactivated: a.Deactivated, Machine: a.Machine,
			Ip: a.IP, Generation: a.Generation, Dossier: a.Attestation, FormerHostname: a.FormerHostname,
			Suspect: a.Judgement.Verdict != presence.Present, Lost: a.Judgement.Verdict == presence.Lost, Restarting: a.Judgement.Restarting,
			ShutDown: a.ShutDown, DiskSerial: a.DiskSerial,
		}
		if a.Drain != nil {
			record.Drain, record.DrainSince = a.Drain, a.DrainStarted.UnixNano()
		}
		out = append(out, registry.Agent(id, record))
	}
	return out
}

// Restore loads the records that earlier leaders saved. Agents that were registered become
// Recovered. Records are added oldest first, because the roster forgets unreachable and gone agents
// in the order in which they were added.
func (r *Roster) Restore(records map[ids.AgentID]*pb.Agent) {
	byAge := slices.SortedFunc(maps.Values(records), func(a, b *pb.Agent) int {
		return cmp.Or(cmp.Compare(a.GetSince(), b.GetSince()), cmp.Compare(a.GetId(), b.GetId()))
	})
	for _, record := range byAge {
		id := ids.AgentID(record.GetId())
		a := &Agent{
			Since: time.Unix(0, record.GetSince()), Info: record.GetInfo(), Machine: record.GetMachine(),
			IP: record.GetIp(), Generation: record.GetGeneration(), Attestation: record.GetDossier(), FormerHostname: record.GetFormerHostname(),
			Deactivated: record.GetDeactivated(), Drain: record.GetDrain(), ShutDown: record.GetShutDown(), DiskSerial: record.GetDiskSerial(),
			Judgement: presence.Judgement{Restarting: record.GetRestarting()},
		}
		if record.GetLost() {
			a.Judgement.Verdict = presence.Lost
		} else if record.GetSuspect() {
			a.Judgement.Verdict = presence.Suspect
		}
		if a.Drain != nil {
			a.DrainStarted = time.Unix(0, record.GetDrainSince())
		}
		r.agents[id] = a
		switch record.GetState() {
		case pb.Agent_UNREACHABLE:
			a.Info = minimalInfo(id, a.Info)
			r.setState(id, a, Unreachable)
		case pb.Agent_GONE:
			if a.Info != nil {
				r.setState(id, a, Away)
			} else {
				r.setState(id, a, Gone)
			}
		default: // ADMITTED
			r.recoveredByAddr[hostPort(a.Info)] = id
			r.setState(id, a, Recovered)
		}
	}
}
