package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
)

// defaultPerKind is the default number of hits, and of problems, of each kind.
const defaultPerKind = 5

// ranked is a hit with its rank: the lower, the better.
type ranked struct {
	api.Hit
	rank float64
}

// finder collects the best rows of one kind.
type finder[R any] struct {
	q     *Query
	pager *pager[R]
	rank  float64 // of the row that is being added
}

// newFinder returns a finder whose rows of equal rank are in the order of identify.
func newFinder[R any](q *Query, identify func(R) identity) *finder[R] {
	f := &finder[R]{q: q}
	o := order[R]{usual: "rank", keys: map[string]func(R) key{"rank": func(R) key { return number(f.rank) }}, identify: identify}
	f.pager, _ = newPager(o, &Query{Limit: cmp.Or(q.Limit, defaultPerKind)}) // the query is valid
	return f
}

// add adds a row that matches. The best rows have the first word as their name, or begin with it. Of those
// that match equally well, current ones are better than those that have ended.
func (f *finder[R]) add(row R, lowerName string, current bool) {
	switch word := f.q.Words[0]; {
	case lowerName == word:
		f.rank = 0
	case strings.HasPrefix(lowerName, word):
		f.rank = 2
	default:
		f.rank = 4
	}
	if !current {
		f.rank += 3
	}
	f.pager.add(row)
}

func (f *finder[R]) hits(show func(R) api.Hit) (all []ranked) {
	f.pager.trim()
	for _, b := range f.pager.best {
		all = append(all, ranked{show(b.row), b.Number})
	}
	return all
}

// Search returns the objects of all kinds that match q.Words. jobs are the one-off jobs that their teams have found for these words.
func (c *Catalog) Search(vis *Visibility, q *Query, o ExternalState, jobs ...services.OneOff) api.Search {
	out := api.Search{Hits: []api.Hit{}}
	if len(q.Words) == 0 {
		return out
	}
	all := slices.Concat(searchServices(vis, q, o.Services), c.searchAgents(vis, q), c.searchRoles(vis, q), searchJobs(vis, q, jobs),
		c.searchTasks(vis, q, jobs), c.searchFrameworks(vis, q), c.searchVolumes(vis, q, o.Volumes), searchMasters(vis, q, o.Masters))
	slices.SortStableFunc(all, func(a, b ranked) int { return cmp.Compare(a.rank, b.rank) })
	for _, r := range all {
		out.Hits = append(out.Hits, r.Hit)
	}
	return out
}

func searchServices(vis *Visibility, q *Query, all []Service) []ranked {
	f := newFinder(q, func(x *Service) identity { return identity{ID: x.Name, Scope: x.Team} })
	for i := range all {
		if x := &all[i]; q.matches(strings.ToLower(x.Name)) && vis.seesServicesOf(x.Team) {
			f.add(x, strings.ToLower(x.ID), true)
		}
	}
	vis.Work += len(all)
	return f.hits(func(x *Service) api.Hit { return api.Hit{Ref: x.Ref, State: x.State, Detail: x.Team} })
}

func (c *Catalog) searchAgents(vis *Visibility, q *Query) []ranked {
	f := newFinder(q, agentOrder(vis).identify)
	for _, a := range c.agents {
		if a.matches(q) {
			f.add(a, a.text, a.state != api.AgentUnreachable)
		}
	}
	vis.Work += len(c.agents)
	return f.hits(func(a *agent) api.Hit { return api.Hit{Ref: a.ref(), State: string(a.state), Detail: a.src.Address} })
}

func (c *Catalog) searchRoles(vis *Visibility, q *Query) []ranked {
	f := newFinder(q, func(r *role) identity { return identity{ID: r.name} })
	for _, r := range c.knownRoles(vis) {
		if name := strings.ToLower(r.name); q.matches(name) {
			f.add(r, name, true)
		}
	}
	return f.hits(func(r *role) api.Hit {
		return api.Hit{Ref: api.Ref{Kind: api.KindRole, ID: r.name, Name: r.name}, Detail: count(r.sum.live, "task")}
	})
}

// searchJobs keeps the order of jobs among those of equal rank, because each team lists its latest job first.
func searchJobs(vis *Visibility, q *Query, jobs []services.OneOff) []ranked {
	f := newFinder(q, func(i int) identity { return identity{ID: fmt.Sprintf("%09d", i)} })
	for i := range jobs {
		job, word := &jobs[i], q.Words[0]
		id, name := strings.ToLower(job.ID), strings.ToLower(job.Name)
		_, index, isElement := services.SplitElementID(id)
		switch {
		case !vis.seesServicesOf(job.Team):
		case word == id, isElement && word == services.ElementID(name, index): // It comes first, even if it has ended.
			f.add(i, word, true)
		case strings.HasPrefix(name, word):
			f.add(i, name, job.Ended.IsZero())
		default:
			f.add(i, id, job.Ended.IsZero())
		}
	}
	vis.Work += len(jobs)
	return f.hits(func(i int) api.Hit {
		job := &jobs[i]
		ref := api.Ref{Kind: api.KindJob, ID: job.ID, Name: job.ID, Team: job.Team}
		return api.Hit{Ref: ref, State: job.State, Detail: strings.TrimSuffix(job.Team+" · "+resultOf(job), " · ")}
	})
}

// resultOf says in a few words how a job has ended, or how far an array has got. It may return "".
func resultOf(job *services.OneOff) string {
	switch a := &job.Array; {
	case job.Gang:
		return fmt.Sprintf("gang of %d", a.Count)
	case a.Count > 0:
		return fmt.Sprintf("array of %d: %d succeeded, %d failed", a.Count, a.Succeeded, a.FailedCount)
	case job.Ended.IsZero():
		return ""
	case job.ExitCode != nil:
		return fmt.Sprintf("exit code %d", *job.ExitCode)
	}
	return readable.Cut(job.Message, maxResultBytes)
}

// maxResultBytes limits the message that a hit quotes.
const maxResultBytes = 200

// searchTasks leaves out what the hit of one of jobs stands for: the elements of an array, and a job that has no task yet.
func (c *Catalog) searchTasks(vis *Visibility, q *Query, jobs []services.OneOff) []ranked {
	found := make(map[teamTask]bool, len(jobs))
	for i := range jobs {
		found[teamTask{jobs[i].Team, jobs[i].ID}] = true
	}
	hasJobHit := func(t *task) bool {
		job, _ := services.JobOf(string(t.src.ID))
		team := teams.Of(t.account.principal)
		return t.oneOff && (found[teamTask{team, t.array}] || t.state == waiting && found[teamTask{team, job}])
	}
	f := newFinder(q, taskOrder.identify)
	queued := c.backlogRows(vis, &Query{}, func(id, name string) bool { return q.matches(strings.ToLower(name), strings.ToLower(id)) })
	for t := range concat(c.visibleTasks(vis, &Query{}), slices.Values(queued)) {
		if q.matches(t.name, t.id) && !hasJobHit(t) {
			f.add(t, t.name, !t.isEnded)
		}
	}
	return f.hits(func(t *task) api.Hit {
		hit := api.Hit{Ref: t.ref(), State: string(taskStates[t.state]), Detail: t.agent.host}
		if hit.ID != hit.Name { // Tasks often share a name.
			hit.Detail = strings.TrimSuffix(hit.ID+" · "+hit.Detail, " · ")
		}
		return hit
	})
}

func (c *Catalog) searchFrameworks(vis *Visibility, q *Query) []ranked {
	f := newFinder(q, frameworkOrder(vis).identify)
	for _, x := range c.frameworks {
		if vis.seesFramework(x) && !x.isBuiltIn() && x.matches(q) {
			f.add(x, x.text, x.state != api.FrameworkCompleted)
		}
	}
	return f.hits(func(x *framework) api.Hit {
		return api.Hit{Ref: x.ref(), State: string(x.state), Detail: x.key.principal}
	})
}

func (c *Catalog) searchVolumes(vis *Visibility, q *Query, ofProjects []api.Volume) []ranked {
	f := newFinder(q, volumeOrder.identify)
	for _, v := range c.volumes(vis, ofProjects) {
		if name := strings.ToLower(v.Name); q.matches(name) {
			f.add(v, name, true)
		}
	}
	return f.hits(func(v *volume) api.Hit {
		return api.Hit{Ref: api.Ref{Kind: api.KindVolume, ID: v.ID, Name: v.Name, Agent: v.Agent}, State: string(v.State), Detail: v.Host}
	})
}

func searchMasters(vis *Visibility, q *Query, all []api.Master) []ranked {
	f := newFinder(q, func(m api.Master) identity { return identity{ID: m.Address} })
	for _, m := range masters(vis, all) {
		if address := strings.ToLower(m.Address); q.matches(address) {
			f.add(m, address, true)
		}
	}
	return f.hits(func(m api.Master) api.Hit { return api.Hit{Ref: masterRef(m), State: m.State} })
}

func masterRef(m api.Master) api.Ref {
	return api.Ref{Kind: api.KindMaster, ID: m.Address, Name: m.Address}
}
