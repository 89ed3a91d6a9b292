package catalog

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/shortage"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/api/wire/history"
	"mezzo/master/workload"
)

var taskOrder = order[*task]{
	usual: "-started",
	keys: map[string]func(*task) key{
		"started":       func(t *task) key { return number(t.started) },
		"ended":         func(t *task) key { return number(t.ended) },
		"phase":         func(t *task) key { return number(t.phase()*maxSeconds + t.started) },
		"name":          func(t *task) key { return text(t.name) },
		"state":         func(t *task) key { return text(taskStates[t.state]) },
		"host":          func(t *task) key { return text(t.agent.host) },
		"framework":     func(t *task) key { return text(t.framework.name) },
		"role":          func(t *task) key { return text(t.account.role) },
		"cpu":           func(t *task) key { return t.whileLive(t.used.cpus) },
		"mem":           func(t *task) key { return t.whileLive(t.used.memBytes) },
		"throttled":     func(t *task) key { return t.whileLive(t.used.throttled) },
		"cpu_allocated": func(t *task) key { return number(t.allocated.CPUs) },
		"mem_allocated": func(t *task) key { return number(t.allocated.MemBytes) },
	},
	identify: func(t *task) identity { return identity{string(t.src.ID), string(t.framework.key.id), t.started} },
}

// phase is 3 for a task that runs, 2 for another launched one, 1 for one that waits, and 0 for one that has ended.
func (t *task) phase() float64 {
	switch {
	case t.isEnded:
		return 0
	case t.state == waiting:
		return 1
	case taskStates[t.state] == api.TaskRunning:
		return 3
	}
	return 2
}

// whileLive returns the key for an amount that the task uses. It puts the other tasks below all live ones.
func (t *task) whileLive(used float32) key {
	if !t.live {
		return number(-1)
	}
	return number(used)
}

// visibleTasks yields the tasks that vis may see, without the backlogs. It skips most of those that q's filters reject.
func (c *Catalog) visibleTasks(vis *Visibility, q *Query) iter.Seq[*task] {
	return c.visibleTasksExcept(vis, q, func(*framework) bool { return false })
}

// visibleTasksExcept is like visibleTasks, without the completed tasks of the frameworks for which skip returns true.
func (c *Catalog) visibleTasksExcept(vis *Visibility, q *Query, skip func(*framework) bool) iter.Seq[*task] {
	return func(yield func(*task) bool) {
		visit := func(tasks []*task) bool {
			vis.Work += len(tasks)
			for _, t := range tasks {
				if vis.seesAccount(t.account) && !yield(t) {
					return false
				}
			}
			return true
		}
		if a := c.agentByID[ids.AgentID(q.Agent)]; a != nil {
			visit(a.tasks)
			return
		}
		for _, f := range c.frameworks {
			if !selects(q.Framework, string(f.key.id)) || !selects(q.Principal, f.key.principal) || !vis.seesFramework(f) {
				continue
			}
			current := f.reported
			if skip(f) {
				current -= len(f.completed.rows)
			}
			if !visit(f.tasks[:current]) || !visit(f.tasks[f.reported:]) {
				return
			}
		}
	}
}

// passes reports whether t passes all filters of q, except that on the state.
func (t *task) passes(q *Query) bool {
	if !selects(q.Agent, string(t.src.Agent)) || !selects(q.Framework, string(t.framework.key.id)) || !t.account.passes(q) {
		return false
	}
	if q.Name != "" && q.Name != t.shownName() || q.Prefix != "" && !strings.HasPrefix(string(t.src.ID), q.Prefix) ||
		t.isEnded && t.ended < float64(q.Since.Unix()) {
		return false
	}
	if q.Project != "" || q.Service != "" {
		if project, service := t.service(); !selects(q.Project, project) || !selects(q.Service, service) {
			return false
		}
	}
	return len(q.Words) == 0 || q.matches(t.name, t.id, t.agent.text, t.framework.text, string(taskStates[t.state]))
}

func (a *account) passes(q *Query) bool {
	return selects(q.Role, a.role) && selects(q.Principal, a.principal) && q.selectsTeam(teams.Of(a.principal))
}

// filtersEachTask reports whether task.passes can tell apart two tasks of one framework and account.
func (q *Query) filtersEachTask() bool {
	return cmp.Or(q.Agent, q.Name, q.Prefix, q.Project, q.Service) != "" || len(q.Words) > 0 || !q.Since.IsZero()
}

// wantedStates returns q.States in the form of task.filters. It leaves out the invalid ones.
func (q *Query) wantedStates() (set uint32) {
	for _, state := range q.States {
		if i := slices.Index(taskFilters, api.TaskState(state)); i >= 0 {
			set |= 1 << i
		}
	}
	return set
}

// stateCounts has a number of tasks for each bit of task.filters.
type stateCounts [32]int

func (counts *stateCounts) add(set uint32, n int) {
	for ; set != 0; set &= set - 1 {
		counts[bits.TrailingZeros32(set)] += n
	}
}

// Tasks returns a page of the tasks that the master knows.
//
// Errors: errs.Invalid.
func (c *Catalog) Tasks(vis *Visibility, q *Query) (api.List[api.Task], error) {
	return c.TasksWithRecords(vis, q, nil)
}

// TasksWithRecords is like Tasks, and adds the tasks in records that the master has forgotten. vis may see all records.
func (c *Catalog) TasksWithRecords(vis *Visibility, q *Query, records []*history.Record) (api.List[api.Task], error) {
	type taskKey struct {
		framework ids.FrameworkID
		id        ids.TaskID
	}
	forgotten := make(map[taskKey]*task, len(records))
	for _, t := range slices.Backward(c.tasksOfRecords(vis, records)) { // the newest record of a task comes first, and wins
		forgotten[taskKey{t.framework.key.id, t.src.ID}] = t
	}
	for f := range c.visibleBacklogs(vis, &Query{}) { // A job can wait again under the ID of a task that never began.
		maps.DeleteFunc(forgotten, func(key taskKey, _ *task) bool {
			_, waits := f.backlog.jobs.Get(string(key.id))
			return waits && key.framework == f.key.id
		})
	}
	// A master remembers tens of thousands of completed tasks. A list that shows none of them needs only their numbers.
	var counts stateCounts
	wanted := q.wantedStates()
	countOnly := func(f *framework) bool {
		if wanted == 0 || len(forgotten) > 0 || q.filtersEachTask() || f.completed.hasAny(wanted) {
			return false
		}
		for kind, n := range f.completed.kinds {
			if vis.seesAccount(kind.account) && kind.account.passes(q) {
				counts.add(kind.filters, n)
			}
		}
		return true
	}
	list, err := c.listTasks(vis, q, &counts, true /* withBacklogs */, func(yield func(*task) bool) {
		for t := range c.visibleTasksExcept(vis, q, countOnly) {
			if len(forgotten) > 0 {
				delete(forgotten, taskKey{t.framework.key.id, t.src.ID})
			}
			if !yield(t) {
				return
			}
		}
		maps.Values(forgotten)(yield)
	})
	list.Incomplete = c.missingTasks()
	return list, err
}

// missingTasks returns why the master may not know all tasks, or "". It learns them from their agents.
func (c *Catalog) missingTasks() string {
	if n := c.agentStates[string(api.AgentReconnecting)]; n > 0 {
		return shortage.NotReregistered(n) + ", and may have more tasks."
	}
	const rest = ", which may have more tasks. An admin can remove a machine that is permanently lost with `mezzo agents rm`."
	switch len(c.unheard) {
	case 0:
		return ""
	case 1:
		return "This leader has never heard from the unreachable agent " + c.unheard[0] + rest
	}
	return fmt.Sprintf("This leader has never heard from %d unreachable agents", len(c.unheard)) + rest
}

// ArchivedTasks returns a page of the tasks in records, which must be those that vis may see.
//
// Errors: errs.Invalid.
func (c *Catalog) ArchivedTasks(vis *Visibility, q *Query, records []*history.Record) (api.List[api.Task], error) {
	return c.listTasks(vis, q, &stateCounts{}, false /* withBacklogs */, slices.Values(c.tasksOfRecords(vis, records)))
}

// tasksOfRecords returns a row for each record, in their order.
func (c *Catalog) tasksOfRecords(vis *Visibility, records []*history.Record) []*task {
	rows := make([]*task, len(records))
	for i, r := range records {
		rows[i] = taskOfRecord(r, c.now)
	}
	vis.Work += parseWork * len(rows)
	return rows
}

// parseWork is the Visibility.Work of converting or encoding a row, which costs more than visiting it.
const parseWork = 10

// listTasks returns a page of rows. It adds them to counts, and reports those when rows has ended.
func (c *Catalog) listTasks(
	vis *Visibility, q *Query, counts *stateCounts, withBacklogs bool, rows iter.Seq[*task],
) (api.List[api.Task], error) {
	p, err := newPager(taskOrder, q)
	if err = cmp.Or(err, checkStates(q, taskFilters)); err != nil {
		return api.List[api.Task]{}, err
	}
	wanted := q.wantedStates()
	add := func(t *task) {
		set := t.filters()
		if wanted == 0 || set&wanted != 0 {
			p.add(t)
		}
		counts.add(set, 1)
	}
	arrays := arrayRows{}
	for t := range rows {
		if t.passes(q) && !arrays.take(t, q.Fold) {
			add(t)
		}
	}
	for _, t := range arrays {
		add(t)
	}
	if withBacklogs {
		c.addBacklogs(vis, q, p, counts)
	}
	states := map[string]int{}
	for i, n := range counts {
		if n > 0 {
			states[string(taskFilters[i])] = n
		}
	}
	return finish(p, states, newExplainer(c, vis).show), nil
}

// taskOfRecord returns a row for an agent's record. The row is not part of the catalog.
func taskOfRecord(r *history.Record, now time.Time) *task {
	info := r.GetTask()
	allocated, _ := resources.FromProto(info.GetResources()) // invalid resources are shown as none
	src := &workload.Task{
		ID:    ids.TaskID(readable.Cut(info.GetTaskId().GetValue(), maxName)),
		Agent: ids.AgentID(readable.Cut(info.GetAgentId().GetValue(), maxName)),
		Info:  info, Resources: allocated, State: info.GetState(), Statuses: info.GetStatuses(), Usage: r.GetUsed(),
	}
	f := &framework{
		key:  frameworkKey{ids.FrameworkID(readable.Cut(info.GetFrameworkId().GetValue(), maxName)), r.GetPrincipal(), r.GetFrameworkUser()},
		name: readable.Cut(r.GetFrameworkName(), maxName),
	}
	f.text = strings.ToLower(f.name)
	host := readable.Cut(r.GetHostname(), maxName)
	t := &task{
		framework: f, agent: &agent{host: host, text: strings.ToLower(host)},
		account: &account{accountKey: accountKey{
			principal: f.key.principal, frameworkUser: f.key.user, user: cmp.Or(r.GetSandboxUser(), info.GetUser()), role: r.GetRole(),
		}},
	}
	t.describe(cmp.Or(timeOfInfo(r.GetEnded()), now), src)
	return t
}
