package catalog

import (
	"cmp"
	"fmt"
	"strings"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/mesosjson"
	"mezzo/api/mesos/resources"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/api/mezzo/webhooks"
	"mezzo/api/wire/grant"
)

// volume is a persistent volume on agent, or a project's volume if agent is nil.
type volume struct {
	api.Volume
	agent    *agent
	resource resources.Resource
}

// volumes returns the volumes that vis may see. The persistent ones lack UsedBy.
func (c *Catalog) volumes(vis *Visibility, ofProjects []api.Volume) (all []*volume) {
	for _, a := range c.agents {
		for r := range a.volumes.All() {
			if !vis.seesReserved(r.ReservedTo()) {
				continue
			}
			v := &volume{agent: a, resource: r, Volume: api.Volume{
				ID: string(a.src.ID) + "/" + r.ReservedTo() + "/" + r.PersistenceID(), Name: r.PersistenceID(), State: api.VolumeUnused,
				Role: r.ReservedTo(), Principal: r.Disk().GetPersistence().GetPrincipal(), Agent: string(a.src.ID), Host: a.host,
				SizeBytes: r.Scalar().Float() * mib, Team: teams.Of(r.Disk().GetPersistence().GetPrincipal()),
				Protection: api.VolumeOff, Advice: "mezzo takes snapshots only of the volumes of projects and runs",
			}}
			if v.isIn(a.src.Used) {
				v.State = api.VolumeInUse
			}
			all = append(all, v)
		}
	}
	for _, v := range ofProjects {
		if vis.seesServicesOf(v.Team) {
			if a := c.agentByID[ids.AgentID(v.Agent)]; a != nil {
				v.Host = a.host
			}
			all = append(all, &volume{Volume: v})
		}
	}
	vis.Work += len(c.agents) + parseWork*len(all)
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
		"size":  func(v *volume) key { return number(*cmp.Or(v.UsedBytes, &v.SizeBytes)) },
	},
	identify: func(v *volume) identity { return identity{ID: v.ID} },
}

func (v *volume) matches(q *Query) bool {
	return len(q.Words) == 0 ||
		q.matches(strings.ToLower(v.Name), strings.ToLower(strings.Join(v.Aliases, " ")), strings.ToLower(v.Host), strings.ToLower(v.Role),
			string(v.State), v.Protection.Words())
}

// Volumes returns a page of the persistent volumes and those of projects.
//
// Errors: errs.Invalid.
func (c *Catalog) Volumes(vis *Visibility, q *Query, ofProjects []api.Volume) (api.List[api.Volume], error) {
	states := []api.VolumeState{api.VolumeInUse, api.VolumeUnused, api.VolumeLost, api.VolumeDeleted, api.VolumeUnclaimed}
	return listOf(vis, q, volumeOrder, c.volumes(vis, ofProjects), states, func(v *volume) (api.VolumeState, bool) {
		return v.State, selects(q.ID, v.ID) && selects(q.Agent, v.Agent) && selects(q.Role, v.Role) &&
			selects(q.Project, v.Project) && q.selectsTeam(v.Team) && v.matches(q)
	}, func(v *volume) api.Volume {
		if v.agent != nil {
			v.UsedBy = []api.Ref{}
			v.Resource, _ = mesosjson.Marshal(v.resource.Proto()) // the resource is valid
			for _, t := range v.agent.tasks {
				if t.live && vis.seesAccount(t.account) && v.isIn(t.src.Resources) && len(v.UsedBy) < maxLabels {
					v.UsedBy = append(v.UsedBy, t.ref())
				}
			}
		}
		return v.Volume
	})
}

// addVolumes adds the volumes whose snapshots fail, and the old copies with newer data. It leaves out volumes that get no
// snapshots at all, because the list of volumes and `mezzo doctor` show them.
func (all findings) addVolumes(vis *Visibility, list []api.Volume) {
	for i := range list {
		v := &list[i]
		if !vis.seesServicesOf(v.Team) {
			continue
		}
		target := api.Ref{Kind: api.KindVolume, ID: v.ID, Name: v.Name, Team: v.Team}
		if a := judgeSnapshots(v); a.Verdict == webhooks.Bad && !v.ByDefault {
			all.add(api.VolumeProblem, 0, v.ID, func() api.Problem {
				return api.Problem{Title: a.Title, Detail: v.Advice, Target: target}
			})
		}
		for _, old := range v.OldCopies {
			if !old.Newer {
				continue
			}
			all.add(api.VolumeProblem, 1, v.ID+old.Name, func() api.Problem {
				return api.Problem{
					Title: old.Name + " on " + old.Host + " has newer data", Since: old.SetAside, Critical: true, Target: target,
					Detail: "The machine has returned with writes that the recovered volume lacks",
					Next: fmt.Sprintf("save what you need with `mezzo volumes export %s %s copy.tar.gz --team %s`, and then remove the copy "+
						"with `mezzo volumes rm %[1]s %[2]s --team %[3]s`", grant.ShellWord(old.Host), old.Name, v.Team),
				}
			})
		}
	}
	vis.Work += len(list)
}
