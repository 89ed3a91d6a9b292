package relocation

import (
	"slices"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/volume"
	"mezzo/internal/sorted"
)

// AnswerInverse accepts an inverse offer if the core will move all its tasks off the agent.
func (m *Mover) AnswerInverse(offers []*v1.InverseOffer) {
	var changed []*state.Node
	for _, o := range offers {
		// One that names resources is no maintenance: it announces a preemption, after which the core replaces the task.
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

// makesWay reports whether a maintenance of the task's agent does the task's service no harm.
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

// UsesAgents reports whether a drain of some agents concerns a task or a volume of the team.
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

// DeletedOn returns the deleted volumes on some agents, without their team. A drain does not move them.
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

// CountVolumesOn counts the volumes whose data is on some drained agents, also deleted ones.
// leaving and moving are as in api.DrainProgress.
func (m *Mover) CountVolumesOn(agents []string) (all, leaving, moving int) {
	for _, v := range m.store.Volumes { // The order does not matter.
		if !transferable(v) {
			continue
		}
		home := v.Agent // That of an agent that is away has not left either.
		if n := m.store.Cluster.Home(v); n != nil {
			home = n.ID
		}
		if !slices.Contains(agents, home) {
			continue
		}
		all++
		t, s := m.volumes.Transfers.Open(v.Name), m.setbacks[v.Name]
		willTry := s.why == "" || s.retry.After(m.store.Now) // Without a reason, the core has not seen the drain yet.
		if t != nil || !v.Pinned && willTry {
			leaving++
		}
		if t != nil && t.Phase != api.Placing {
			moving++
		}
	}
	return all + len(m.DeletedOn(agents)), leaving, moving
}
