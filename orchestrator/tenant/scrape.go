package tenant

import (
	"cmp"
	"slices"

	api "mezzo/api/mezzo/services"
)

// ScrapedReplicas returns the team's replicas that declare metrics.
func (v View) ScrapedReplicas() []api.ScrapedReplica {
	all := v.t.core.ScrapedReplicas()
	for i := range all {
		all[i].Team = v.t.team
	}
	return all
}

// ScrapedReplicasIn returns those of ScrapedReplicas that a scope selects.
func (v View) ScrapedReplicasIn(scope api.Scope) []api.ScrapedReplica {
	return slices.DeleteFunc(v.ScrapedReplicas(), func(r api.ScrapedReplica) bool {
		return cmp.Or(scope.Project, r.Project) != r.Project || cmp.Or(scope.Service, r.Service) != r.Service
	})
}

// AgentOfReplica returns the ID of the agent at which one of the team's replicas is scraped, or "" if there is none.
func (v View) AgentOfReplica(name api.ReplicaName) string {
	if r, found := v.t.core.ScrapedReplica(name); found {
		return r.AgentID
	}
	return ""
}
