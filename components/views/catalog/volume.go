package catalog

import (
	"strings"

	"mezzo/api/ids"
	"mezzo/api/mesosjson"
	"mezzo/api/resources"
	"mezzo/api/teams"
	api "mezzo/api/views"
)

// volume is a persistent volume on agent, or a project's volume if agent is nil.
type volume struct {
	api.Volume
	agent    *agent
	resource resources.Resource
}

// volumes returns the volumes that s may see. The persistent ones lack UsedBy.
func (c *Catalog) volumes(s *Sight, ofProjects []api.Volume) (all []*volume) {
	for _, a := range c.agents {
		for r := range a.volumes.All() {
			if !s.seesReserved(r.ReservedTo()) {
				continue
			}
			v := &volume{agent: a, resource: r, Volume: api.Volume{
				ID: string(a.src.ID) + "/" + r.ReservedTo() + "/" + r.PersistenceID(), Name: r.PersistenceID(), State: api.VolumeUnused,
				Role: r.ReservedTo(), Principal: r.Disk().GetPersistence().GetPrincipal(), Agent: string(a.src.ID), Host: a.host,
				SizeBytes: r.Scalar().Float() * mib, Team: teams.Of(r.Disk().GetPersistence().GetPrincipal()),
			}}
			if v.isIn(a.src.Used) {
				v.State = api.VolumeInUse
			}
			all = append(all, v)
		}
	}
	for _, v := range ofProjects {
		if s.seesServicesOf(v.Team) {
			if a := c.agentByID[ids.AgentID(v.Agent)]; a != nil {
				v.Host = a.host
			}
			all = append(all, &volume{Volume: v})
		}
	}
	s.Work += len(c.agents) + parseWork*len(all)
	return all
}

func (v *volume) isIn(list resources.Resources) bool {
	for r := range list.All() {
		if r.PersistenceID() == v.Name && r.ReservedTo() == v.Role {
			return true
		}
	}
	return false
}

var volumeOrder = order[*volume]{
	usual: "name",
	keys: map[string]func(*volume) key{
		"name":  func(v *volume) key { return text(v.Name) },
		"state": func(v *volume) key { return text(v.State) },
		"host":  func(v *volume) key { return text(v.Host) },
		"role":  func(v *volume) key { return text(v.Role) },
		"size":  func(v *volume) key { return number(v.SizeBytes) },
	},
	identify: func(v *volume) identity { return identity{ID: v.ID} },
}

func (v *volume) matches(q *Query) bool {
	return len(q.Words) == 0 || q.matches(strings.ToLower(v.Name), strings.ToLower(v.Host), strings.ToLower(v.Role), string(v.State))
}

// Volumes returns a page of the persistent volumes and those of projects.
//
// Errors: errs.Invalid.
func (c *Catalog) Volumes(s *Sight, q *Query, ofProjects []api.Volume) (api.List[api.Volume], error) {
	states := []api.VolumeState{api.VolumeInUse, api.VolumeUnused, api.VolumeLost}
	return listOf(s, q, volumeOrder, c.volumes(s, ofProjects), states, func(v *volume) (api.VolumeState, bool) {
		return v.State, selects(q.ID, v.ID) && selects(q.Agent, v.Agent) && selects(q.Role, v.Role) && q.selectsTeam(v.Team) && v.matches(q)
	}, func(v *volume) api.Volume {
		if v.agent != nil {
			v.UsedBy = []api.Ref{}
			v.Resource, _ = mesosjson.Marshal(v.resource.Proto()) // the resource is valid
			for _, t := range v.agent.tasks {
				if t.live && s.seesAccount(t.account) && v.isIn(t.src.Resources) && len(v.UsedBy) < maxLabels {
					v.UsedBy = append(v.UsedBy, t.ref())
				}
			}
		}
		return v.Volume
	})
}
