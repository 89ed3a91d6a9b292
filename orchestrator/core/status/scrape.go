package status

import (
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
)

// ScrapedReplicas returns the replicas that declare metrics, without their team.
func (rep *Reporter) ScrapedReplicas() (all []api.ScrapedReplica) {
	for _, s := range rep.selected("", "") {
		for _, sl := range s.Slots {
			if r, isScraped := scrapedReplica(sl); isScraped {
				all = append(all, r)
			}
		}
	}
	return all
}

// ScrapedReplica returns one element of ScrapedReplicas.
func (rep *Reporter) ScrapedReplica(name api.ReplicaName) (r api.ScrapedReplica, found bool) {
	if s := rep.store.Service(name.Project, name.Service); s.Exists() && s.OneOff == nil {
		for _, sl := range s.Slots {
			if sl.Number == name.Number && !sl.Retired {
				return scrapedReplica(sl)
			}
		}
	}
	return r, false
}

// scrapedReplica describes the replica in a slot. A service's replica counts also while it has no task, so that Prometheus shows it
// as down. A job's replica counts only while it has one, because jobs are meant to end.
func scrapedReplica(sl *state.Slot) (r api.ScrapedReplica, isScraped bool) {
	s, t := sl.Service, scrapedTask(sl)
	if s.Removed || s.Stopped() || sl.Retired {
		return r, false
	}
	r.ReplicaName = api.ReplicaName{Project: s.Project, Service: s.Name, Number: sl.Number}
	if t != nil {
		r.AgentID, r.Host, r.Expected = t.Agent, t.Host, t.InContact()
		return r, t.Version.Spec.HasMetrics()
	}
	if sl.Last != nil {
		r.AgentID, r.Host = sl.Last.Agent, sl.Last.Host
	}
	return r, s.Current.Spec.Job == nil && sl.Done != api.Succeeded && s.Current.Spec.HasMetrics()
}

// scrapedTask returns the task that stands for a replica, or nil. During an update, that is the old task for as long as it serves,
// so that the replica's counters change over only once.
func scrapedTask(sl *state.Slot) (newest *state.Task) {
	for _, t := range sl.Tasks {
		if t.Serving() && t.InContact() {
			return t
		}
		newest = t
	}
	return newest
}
