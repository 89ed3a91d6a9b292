package cli

import (
	"slices"

	"mezzo/api/condition"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources"
	"mezzo/api/resources/shortage"
)

// lackOf explains to the user why a waiting task gets no offer with the wanted resources. If it finds no cause,
// it returns a guess and false.
func lackOf(want map[string]float64, role string, revocable bool, agents []*master.Response_GetAgents_Agent) (why string, known bool) {
	all := make([]agentForTask, len(agents))
	for i, a := range agents {
		all[i] = agentForTask{a, usable(a.GetTotalResources(), role, revocable), usable(a.GetAllocatedResources(), role, revocable)}
	}
	return shortage.OfAgents(want, all)
}

// agentForTask implements shortage.Agent. It has the resources that one task can use.
type agentForTask struct {
	agent            *master.Response_GetAgents_Agent
	total, allocated []*v1.Resource
}

func (a agentForTask) Host() string       { return a.agent.GetAgentInfo().GetHostname() }
func (a agentForTask) Conditions() string { return condition.Types(a.agent.GetConditions()) }
func (a agentForTask) Offered() bool      { return a.agent.GetActive() && !a.agent.GetDeactivated() }

func (a agentForTask) Amount(name string) (total, free float64) {
	total = sumScalar(a.total, name)
	return total, total - sumScalar(a.allocated, name)
}

// usable returns the resources in rs that a task with the given role can use. It excludes persistent
// volumes, and reservations other than those of the role and its ancestors. A revocable task uses
// only revocable CPUs. Its other resources, and all resources of other tasks, must be non-revocable.
func usable(rs []*v1.Resource, role string, revocable bool) []*v1.Resource {
	return slices.DeleteFunc(slices.Clone(rs), func(r *v1.Resource) bool {
		// The last entry of the reservation stack applies. Role is the legacy format.
		reserved := r.GetRole()
		if n := len(r.GetReservations()); n > 0 {
			reserved = r.GetReservations()[n-1].GetRole()
		}
		wantRevocable := revocable && r.GetName() == "cpus"
		reservedForOthers := reserved != "*" && reserved != "" && !resources.Within(role, reserved)
		return (r.Revocable != nil) != wantRevocable || r.Disk != nil || reservedForOthers
	})
}
