package catalog

import (
	"cmp"
	"iter"
	"strings"

	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
)

// backlog contains the waiting jobs of a framework that have no row. There can be tens of thousands, so an update only takes over the
// scheduler's list. An answer makes rows for the few jobs that it shows, and Visibility.Undescribed asks for their details.
type backlog struct {
	jobs    *services.Backlog // nil if there are none
	withRow map[string]bool   // the keys of jobs that framework.tasks has too
	account *account          // of all jobs
}

// setBacklog sets f.backlog, after addWaiting has completed f.tasks.
func (c *Catalog) setBacklog(f *framework, waits []*services.WaitingTask) {
	f.backlog = backlog{}
	if len(waits) == 0 || waits[0].Backlog == nil {
		return
	}
	f.backlog = backlog{jobs: waits[0].Backlog, withRow: map[string]bool{}, account: c.accountOf(f, "", waits[0].Team, false)}
	for t := range f.currentRows() {
		if t.inService || t.isEnded {
			continue
		}
		if _, listed := f.backlog.jobs.Get(string(t.src.ID)); listed {
			f.backlog.withRow[string(t.src.ID)] = true
		}
	}
}

func (b *backlog) len() int {
	if b.jobs == nil {
		return 0
	}
	return b.jobs.Len() - len(b.withRow)
}

// sum returns the sum over the rows that the jobs would have.
func (b *backlog) sum() *sum {
	s := &sum{rows: b.len()}
	s.states[waiting] = int32(b.len())
	return s
}

// all yields the jobs by their task's ID, the last one first. If IDs count up, that saves a pager of the newest tasks its work.
func (b *backlog) all(vis *Visibility) iter.Seq2[string, services.QueuedJob] {
	vis.Work += b.len()
	return func(yield func(string, services.QueuedJob) bool) {
		b.jobs.Reverse(func(id string, job services.QueuedJob) bool { return b.withRow[id] || yield(id, job) })
	}
}

// visibleBacklogs yields the frameworks with a backlog that vis may see, and that passes the filters of q which all its jobs share.
func (c *Catalog) visibleBacklogs(vis *Visibility, q *Query) iter.Seq[*framework] {
	return func(yield func(*framework) bool) {
		if cmp.Or(q.Agent, q.Project, q.Service) != "" {
			return
		}
		for _, f := range c.frameworks {
			if f.backlog.len() == 0 || !selects(q.Framework, string(f.key.id)) || !f.backlog.account.passes(q) {
				continue
			}
			if vis.seesAccount(f.backlog.account) && !yield(f) {
				return
			}
		}
	}
}

// backlogRows returns a row for each job of visibleBacklogs that keep accepts.
func (c *Catalog) backlogRows(vis *Visibility, q *Query, keep func(id, name string) bool) (rows []*task) {
	for f := range c.visibleBacklogs(vis, q) {
		for id, job := range f.backlog.all(vis) {
			if keep(id, job.Name) {
				rows = append(rows, f.backlogRow(vis, id))
			}
		}
	}
	return rows
}

// undescribed is the reason of a job whose scheduler is too busy to describe it, or has just ended it.
const undescribed = "its team's scheduler has not said why it waits; try again"

// backlogRow returns a row for a job of the backlog. The row is not part of the catalog.
func (f *framework) backlogRow(vis *Visibility, id string) *task {
	vis.Work += parseWork
	team := teams.Of(f.key.principal)
	w, asked := vis.described[teamTask{team, id}]
	if w == nil {
		job, _ := f.backlog.jobs.Get(id)
		w = &services.WaitingTask{Team: team, ID: id, Name: job.Name, Since: job.Since, Why: undescribed}
	}
	t := newWaitingRow(f, f.backlog.account, w)
	t.lacksDetails = !asked
	return t
}

// sketches yields one and the same row for all jobs of the backlog, with their IDs, names and times. withText also sets the fields for
// searches.
func (f *framework) sketches(vis *Visibility, withText bool) iter.Seq[*task] {
	return func(yield func(*task) bool) {
		var w services.WaitingTask
		t := newWaitingRow(f, f.backlog.account, &w)
		for id, job := range f.backlog.all(vis) {
			t.src.ID, t.started = ids.TaskID(id), secondsOf(job.Since)
			w.Name = job.Name // the row points to it
			if withText {
				t.id, t.name = strings.ToLower(id), strings.ToLower(t.shownName())
			}
			if !yield(t) {
				return
			}
		}
	}
}

// backlogPage returns rows for the jobs of the backlog that may be on the page of q, and how many other jobs keep accepts. keep gets
// sketches; if it is nil, all jobs count. q must be valid.
func (f *framework) backlogPage(vis *Visibility, q *Query, keep func(*task) bool) (rows []*task, others int) {
	longer := *q
	longer.Limit = cmp.Or(q.Limit, defaultLimit) + 1 // The further row shows that there is a next page.
	p, _ := newPager(taskOrder, &longer)
	by := strings.TrimPrefix(p.sort, "-")
	for t := range f.sketches(vis, keep != nil || by == "name") {
		switch {
		case keep != nil && !keep(t):
		case by == "cpu_allocated" || by == "mem_allocated": // Only the scheduler knows the sizes.
			row := f.backlogRow(vis, string(t.src.ID))
			vis.askForDetails(row)
			rows = append(rows, row)
		default:
			p.add(t)
		}
	}
	p.trim()
	for _, b := range p.best {
		rows = append(rows, f.backlogRow(vis, b.ID))
	}
	return rows, p.total - len(p.best)
}

// addBacklogs adds the jobs of the backlogs that pass q to the page and the counts of a list.
func (c *Catalog) addBacklogs(vis *Visibility, q *Query, p *pager[*task], counts *stateCounts) {
	filters, wanted := (&task{state: waiting}).filters(), q.wantedStates()
	isListed := wanted == 0 || wanted&filters != 0
	var keep func(*task) bool
	if q.Name != "" || q.Prefix != "" || len(q.Words) > 0 {
		keep = func(t *task) bool { return t.passes(q) }
	}
	for f := range c.visibleBacklogs(vis, q) {
		switch {
		case isListed:
			rows, others := f.backlogPage(vis, q, keep)
			for _, t := range rows {
				p.add(t)
			}
			p.total += others
			counts.add(filters, len(rows)+others)
		case keep == nil:
			counts.add(filters, f.backlog.len())
		default:
			for t := range f.sketches(vis, true /* withText */) {
				if keep(t) {
					counts.add(filters, 1)
				}
			}
		}
	}
}

// teamTask identifies a job of a backlog.
type teamTask struct{ team, id string }

// askForDetails adds a row to Undescribed if it needs that.
func (vis *Visibility) askForDetails(t *task) {
	if !t.lacksDetails {
		return
	}
	if vis.described == nil {
		vis.described = map[teamTask]*services.WaitingTask{}
	}
	if vis.Undescribed == nil {
		vis.Undescribed = map[string][]string{}
	}
	key := teamTask{teams.Of(t.account.principal), string(t.src.ID)}
	if _, asked := vis.described[key]; !asked {
		vis.described[key] = nil
		vis.Undescribed[key.team] = append(vis.Undescribed[key.team], key.id)
	}
}

// Describe empties Undescribed, and keeps the details of those jobs for later answers. describe returns them for one team.
func (vis *Visibility) Describe(describe func(team string, ids []string) []services.WaitingTask) {
	for team, wanted := range vis.Undescribed {
		for _, w := range describe(team, wanted) {
			vis.described[teamTask{team, w.ID}] = &w
		}
	}
	vis.Undescribed = nil
}
