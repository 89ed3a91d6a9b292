package catalog

import (
	"maps"
	"math"
	"slices"

	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/gateway/views/series"
)

// serviceAccount is the key of a service's or job's history. It includes the account, which decides who may see the history.
type serviceAccount struct {
	account          *account
	project, service string
}

// serviceLoad returns what a live task adds to its service. The usage is NaN while it is unknown, and so is each sum with it.
func serviceLoad(t *task) load {
	var one sum
	one.addLoad(t.allocated, t.borrowed, &t.used)
	l := one.load()
	if t.isUnconfirmed() || !t.agent.src.Connected || !t.used.known && taskStates[t.state] == api.TaskRunning {
		l.cpus, l.memBytes = float32(math.NaN()), float32(math.NaN())
	}
	return l
}

// recordServices adds a sample to the history of each service that has live tasks. The samples outlast those tasks.
func (c *Catalog) recordServices() {
	histories := c.past.services
	maps.DeleteFunc(histories, func(_ serviceAccount, s *series.Series[load]) bool { return s.Due(c.now, series.Span) })
	sums := map[serviceAccount]load{}
	for _, f := range c.frameworks {
		for t := range f.currentRows() {
			if t.inService && t.live {
				key := serviceAccount{account: t.account}
				key.project, key.service = t.service()
				l := sums[key]
				l.add(serviceLoad(t))
				sums[key] = l
			}
		}
	}
	shared := newTable(maxServices, maxServicesOfPrincipal)
	for key, history := range histories {
		shared.count(key.account.principal, history)
	}
	for key, l := range sums {
		history := histories[key]
		if history == nil {
			history = &series.Series[load]{}
			histories[key] = history
		}
		if history.Len() > 0 || shared.admit(key.account.principal, history) {
			history.Add(c.now, l)
		}
	}
}

// serviceHistory returns the sums over the services that q selects, from their first sample on. If one of them has no history,
// it returns only the present.
func (c *Catalog) serviceHistory(vis *Visibility, q *Query) (h api.History) {
	x := c.newAxis(vis)
	sums, last := make([]load, len(x.times)), len(x.times)-1
	complete := true
	for key, history := range c.past.services {
		if key.project == q.Project && selects(q.Service, key.service) && q.selectsTeam(teams.Of(key.account.principal)) &&
			vis.seesAccount(key.account) {
			x.add(vis, sums, history, load{})
			complete = complete && history.Len() > 0
		}
	}
	vis.Work += len(c.past.services) / parseWork
	for t := range c.visibleTasks(vis, q) {
		if t.live && t.passes(q) {
			sums[last].add(serviceLoad(t))
		}
	}
	first := slices.IndexFunc(sums, func(l load) bool { return l != load{} })
	if first < 0 || !complete {
		first = last
	}
	h.Times = x.times[first:]
	for _, l := range sums[first:] {
		addLoad(&h, l)
	}
	return h
}
