package volume

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// Volume is a persistent volume of a registered agent.
type Volume struct {
	Name, Role, Principal string
	Resource              *v1.Resource
	Agent                 *master.Response_GetAgents_Agent
}

// List returns the persistent volumes of agents.
func List(agents ...*master.Response_GetAgents_Agent) (all []Volume) {
	for _, a := range agents {
		for _, r := range a.GetTotalResources() {
			if p := r.GetDisk().GetPersistence(); p != nil {
				all = append(all, Volume{Name: p.GetId(), Role: reservationOf(r).GetRole(), Principal: p.GetPrincipal(), Resource: r, Agent: a})
			}
		}
	}
	return all
}

// Host returns the host name of the volume's agent.
func (v Volume) Host() string { return v.Agent.GetAgentInfo().GetHostname() }

// AgentID returns the ID of the volume's agent.
func (v Volume) AgentID() *v1.AgentID { return v.Agent.GetAgentInfo().GetId() }

// In returns the volume's entry in a list of its agent's resources, or nil.
func (v Volume) In(list []*v1.Resource) *v1.Resource {
	for _, r := range list {
		if r.GetDisk().GetPersistence().GetId() == v.Name && reservationOf(r).GetRole() == v.Role {
			return r
		}
	}
	return nil
}

// label marks the reservations that this package makes. Its value is the volume's name.
const label = "mezzo/volume"

// Reservation returns the disk to unreserve after the volume was destroyed. It is nil if `mezzo run` did not
// reserve that disk.
func (v Volume) Reservation() *v1.Resource {
	if !slices.ContainsFunc(reservationOf(v.Resource).GetLabels().GetLabels(), func(l *v1.Label) bool { return l.GetKey() == label }) {
		return nil
	}
	disk := proto.CloneOf(v.Resource)
	disk.Disk = nil
	return disk
}

// reservationOf returns the innermost reservation of r, or nil.
func reservationOf(r *v1.Resource) *v1.Resource_ReservationInfo {
	if all := r.GetReservations(); len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

// Cluster is what the master knows about the places where volumes can be.
type Cluster struct {
	Agents *master.Response_GetAgents
	Down   []*v1.MachineID // machines in maintenance
}

// absence describes an agent whose volumes the master does not know. It returns "" if there is none.
func (c Cluster) absence() string {
	if len(c.Down) > 0 {
		return fmt.Sprintf("machine %s is in maintenance", cmp.Or(c.Down[0].GetHostname(), c.Down[0].GetIp()))
	}
	for _, away := range c.Agents.GetUnreachableAgents() {
		isBack := slices.ContainsFunc(c.Agents.GetAgents(), func(a *master.Response_GetAgents_Agent) bool { // with a new ID
			return a.GetAgentInfo().GetHostname() == away.GetHostname() && a.GetAgentInfo().GetPort() == away.GetPort()
		})
		if !isBack {
			return fmt.Sprintf("agent %s is unreachable", cmp.Or(away.GetHostname(), away.GetAgentId().GetValue()))
		}
	}
	return ""
}
