package volumemove

import (
	"slices"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// AnswerInverse answers the master's inverse offers, which ask the scheduler to vacate an agent. For a
// maintenance, it records the schedule, and accepts only if makesWay is true for all of the team's tasks on
// that agent. It declines all other inverse offers, unless they name no resources and concern an unknown agent.
func (m *Mover) AnswerInverse(offers []*v1.InverseOffer) {
	var changed []*state.Node
	for _, o := range offers {
		// An inverse offer that names resources announces a preemption, and not a maintenance. The scheduler
		// replaces the task afterwards.
		leaves := len(o.GetResources()) == 0
		if n := m.store.Cluster.Nodes[o.GetAgentId().GetValue()]; n != nil && leaves {
			if n.SetMaintenance(o.GetUnavailability()) {
				changed = append(changed, n)
			}
			for t := range n.Tasks {
				leaves = leaves && m.makesWay(t)
			}
		}
		if leaves {
			m.store.Effects.AcceptInverse = append(m.store.Effects.AcceptInverse, o.GetId().GetValue())
		} else {
			m.store.Effects.DeclineInverse = append(m.store.Effects.DeclineInverse, o.GetId().GetValue())
		}
	}
	m.store.NodesChanged(changed)
}

// makesWay reports whether a task is no obstacle to the maintenance of its agent: it can be replaced elsewhere,
// it belongs to a global service, or it can move together with its volumes.
func (m *Mover) makesWay(t *state.Task) bool {
	return t.Movable(t.Version) || t.Version.Spec.Global || m.leavesWithVolumes(t)
}

// leavesWithVolumes reports whether a maintenance would move a task together with its volumes.
func (m *Mover) leavesWithVolumes(t *state.Task) bool {
	if !volume.MovesWithData(t) {
		return false
	}
	v := m.store.Volumes[t.Volumes()[0]]
	return m.volumes.Transfers.Open(v.Name) != nil || m.groupOf(v.Name).planEviction(v).Phase == api.Planned
}

// UsesAgents reports whether the team has a task, a volume or a deleted volume on any of the agents with the
// given IDs, so that draining them would affect the team.
func (m *Mover) UsesAgents(agents []string) bool {
	return slices.ContainsFunc(agents, func(id string) bool {
		n := m.store.Cluster.Nodes[id]
		if n == nil {
			return false
		}
		for _, v := range m.store.Volumes {
			if v.Agent != "" && v.On(n) {
				return true
			}
		}
		return len(n.Tasks) > 0
	}) || len(m.DeletedOn(agents)) > 0
}

// DeletedOn returns the deleted volumes that the agents with the given IDs still store. A drain does not move
// deleted volumes, so they can be undeleted only while their machine runs. The caller fills in the team.
func (m *Mover) DeletedOn(agents []string) (all []api.DrainedVolume) {
	for _, name := range sorted.Keys(m.store.Trash) {
		d := m.store.Trash[name]
		n := m.store.Cluster.Find(d.Volume.Place())
		if n == nil || d.Purging || !slices.Contains(agents, n.ID) {
			continue
		}
		all = append(all, api.DrainedVolume{
			Scope: api.Scope{Project: d.Volume.Project}, Name: m.store.CurrentName(name), AgentID: n.ID, Host: n.Host, Bytes: d.Bytes,
			Detail: "it is deleted, and can be undeleted only while this machine runs",
		})
	}
	return all
}

// CountVolumesOn counts volumes for api.DrainProgress. all is the number of volumes on the agents with the
// given IDs, including deleted volumes. leaving counts the volumes that are being transferred, or that the
// scheduler will still try to move. moving counts the volumes whose transfer is past the phase Placing.
func (m *Mover) CountVolumesOn(agents []string) (all, leaving, moving int) {
	for _, v := range m.store.Volumes { // The order does not matter.
		if !transferable(v) {
			continue
		}
		home := v.Agent // A volume on an agent that is away still counts.
		if n := m.store.Cluster.Home(v); n != nil {
			home = n.ID
		}
		if !slices.Contains(agents, home) {
			continue
		}
		all++
		t, s := m.volumes.Transfers.Open(v.Name), m.setbacks[v.Name]
		willTry := s.why == "" || s.retry.After(m.store.Now) // An empty reason means that no review has found an obstacle yet.
		if t != nil || !v.Pinned && willTry {
			leaving++
		}
		if t != nil && t.Phase != api.Placing {
			moving++
		}
	}
	return all + len(m.DeletedOn(agents)), leaving, moving
}
