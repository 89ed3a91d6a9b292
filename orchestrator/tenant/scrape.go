package tenant

import api "mezzo/api/mezzo/services"

// ScrapedReplicas returns the team's replicas that declare metrics.
func (v View) ScrapedReplicas() []api.ScrapedReplica {
	all := v.t.core.ScrapedReplicas()
	for i := range all {
		all[i].Team = v.t.team
	}
	return all
}

// AgentOfReplica returns the ID of the agent at which one of the team's replicas is scraped, or "" if there is none.
func (v View) AgentOfReplica(name api.ReplicaName) string {
	if r, found := v.t.core.ScrapedReplica(name); found {
		return r.AgentID
	}
	return ""
}
