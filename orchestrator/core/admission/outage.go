package admission

import (
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/stopfirst"
)

// describeOutages tells the user which old tasks will stop first because of other services, or for lack of capacity. Call it after all
// changes are in the plan. specs contains the next spec of each service that changes, and agreed is the request's StopFirst.
func (pl *Planner) describeOutages(p *proposal.Proposal, specs []spec.Service, agreed []string, isRollback bool) {
	next := map[string]*spec.Service{}
	for i := range specs {
		next[specs[i].Name] = &specs[i]
	}
	updates := stopfirst.Updates{}
	for _, c := range p.Plan.Changes {
		if own := next[c.Service]; own != nil && isRollback { // It waits for no dependency.
			updates[c.Service] = stopfirst.Update{Next: own}
		} else if own != nil && c.Action != api.Unchanged {
			updates[c.Service] = stopfirst.Update{Next: own, Awaits: own.DependsOn}
		}
	}
	var forecast *placement.Forecast
	for i := range p.Plan.Changes {
		c := &p.Plan.Changes[i]
		s, own := p.Store.Service(p.Plan.Project, c.Service), updates[c.Service].Next
		if !s.Exists() || own == nil || own.Job != nil {
			continue
		}
		policy := own.Update.Order
		if isRollback {
			policy = s.Current.Spec.Rollback.Order
		}
		// Even without a new version, the request continues an update that has not replaced all tasks.
		ready := slices.DeleteFunc(s.LiveTasks(), func(t *state.Task) bool { return !t.Available() })
		old := slices.DeleteFunc(slices.Clone(ready), func(t *state.Task) bool {
			return c.Action != api.Update && t.Version.Family == s.Current.Family
		})
		if len(old) == 0 {
			continue
		}
		if taker, port := updates.Taker(old[0].Version); taker != "" {
			c.Notes = append(c.Notes, fmt.Sprintf("all replicas stop first: %s needs port %d", taker, port))
			continue
		}
		if slices.Contains(agreed, s.Name) {
			p.Do(func() { s.Edit().Rollout.Policy.Order = spec.StopFirst })
		}
		if forecast == nil {
			forecast = pl.forecast(p, next)
		}
		if !own.Global { // The replicas have the same choice of agents.
			old = old[:1]
		}
		draft := s.Draft(own)
		isCramped := func(t *state.Task) bool {
			return stopfirst.Decide(t, draft, policy) == stopfirst.None && forecast.MustStopFirst(t, draft)
		}
		switch {
		case !slices.ContainsFunc(old, isCramped):
		case min(len(ready), s.Counts.Slots)+forecast.Added[s.Name] > 1 && (own.Replicas != 1 || own.Autoscale != nil):
			c.Notes = append(c.Notes, "stops one replica at a time first: there is no capacity for a further task")
		case isRollback:
			c.Notes = append(c.Notes, "stops first: there is no capacity for a second task")
		default:
			p.Plan.StopFirst = append(p.Plan.StopFirst, s.Name)
			p.Risk("%s will be down until its new task is ready: there is no capacity for a second task, so its only ready replica stops first",
				s.Name)
		}
	}
}

// forecast returns the capacity that is left for updates, once the plan has added and removed its replicas.
func (pl *Planner) forecast(p *proposal.Proposal, next map[string]*spec.Service) *placement.Forecast {
	ends := map[*state.Task]bool{}
	added := map[string]int{}
	for _, c := range p.Plan.Changes {
		s, own := p.Store.Service(p.Plan.Project, c.Service), next[c.Service]
		var live []*state.Task
		if s.Exists() {
			live = s.LiveTasks()
		}
		switch {
		case c.Action == api.Remove:
		case c.Action == api.Unchanged || own == nil || own.OneShot():
			continue
		case own.Global || own.Autoscale != nil:
			if len(live) == 0 {
				added[c.Service] = max(own.Replicas, 1)
			}
			continue
		case own.Replicas >= len(live):
			added[c.Service] = own.Replicas - len(live)
			continue
		default:
			live = live[own.Replicas:]
		}
		for _, t := range live {
			ends[t] = true
		}
	}
	f := pl.placer.Forecast(func(t *state.Task) bool { return ends[t] })
	for _, c := range p.Plan.Changes {
		if added[c.Service] > 0 {
			f.Take(next[c.Service], added[c.Service])
		}
	}
	return f
}
