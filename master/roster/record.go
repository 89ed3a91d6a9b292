package roster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mezzo/api/ids"
	pb "mezzo/api/registry"
	"mezzo/master/registry"
)

// states maps each State to the one that the registry stores. Recovered and Registered are stored alike, because
// the next master treats both as recovered.
var states = map[State]pb.Agent_State{
	Recovered: pb.Agent_ADMITTED, Registered: pb.Agent_ADMITTED, Unreachable: pb.Agent_UNREACHABLE, Gone: pb.Agent_GONE,
}

// Changes returns the records that may have changed since the last call, for the registry.
func (r *Roster) Changes() []registry.Change {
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

func (r *Roster) records(of map[ids.AgentID]bool) []registry.Change {
	out := make([]registry.Change, 0, len(of))
	for _, id := range slices.Sorted(maps.Keys(of)) {
		a := r.agents[id]
		if a == nil {
			out = append(out, registry.Agent(id, nil))
			continue
		}
		record := &pb.Agent{State: states[a.State], Since: a.Since.UnixNano(), Info: a.Info, Deactivated: a.Deactivated, Machine: a.Machine}
		if a.Drain != nil {
			record.Drain, record.DrainSince = a.Drain, a.DrainStarted.UnixNano()
		}
		out = append(out, registry.Agent(id, record))
	}
	return out
}

// Restore adds the records of earlier masters: registered agents become recovered ones.
func (r *Roster) Restore(records map[ids.AgentID]*pb.Agent) {
	byAge := slices.SortedFunc(maps.Values(records), func(a, b *pb.Agent) int {
		return cmp.Or(cmp.Compare(a.GetSince(), b.GetSince()), cmp.Compare(a.GetId(), b.GetId()))
	})
	for _, record := range byAge {
		id := ids.AgentID(record.GetId())
		a := &Agent{
			Since: time.Unix(0, record.GetSince()), Info: record.GetInfo(), Machine: record.GetMachine(),
			Deactivated: record.GetDeactivated(), Drain: record.GetDrain(),
		}
		if a.Drain != nil {
			a.DrainStarted = time.Unix(0, record.GetDrainSince())
		}
		r.agents[id] = a
		switch record.GetState() {
		case pb.Agent_UNREACHABLE:
			a.Info = outline(id, a.Info)
			r.move(id, a, Unreachable)
		case pb.Agent_GONE:
			r.move(id, a, Gone)
		default:
			r.recoveredAt[place(a.Info)] = id
			r.move(id, a, Recovered)
		}
	}
}
