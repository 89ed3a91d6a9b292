package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// frameworkKey identifies a framework. Another tenant may take over the ID of a completed one, and must not get its rows.
type frameworkKey struct {
	id              ids.FrameworkID
	principal, user string
}

// framework is the row of a framework.
type framework struct {
	key   frameworkKey       // never changes
	src   core.FrameworkView // without its offers and executors
	state api.FrameworkState // never empty in the catalog
	name  string             // for people
	text  string             // name, in lower case
	round uint64             // the Catalog.round of the Update that saw it last

	tasks       []*task                // the rows of all tasks in src, and then those that only its scheduler knows
	reported    int                    // how many of tasks are in src
	completed   completedRows          // the last of the reported ones
	waiting     []*task                // those of tasks that wait, in the order in which they are served
	backlog     backlog                // the waiting jobs that are not in tasks
	waitingJobs int                    // its one-off jobs that have no task; see countJobs
	runningJobs int                    // its other one-off jobs that have not ended
	executors   []*executor            // the rows of its executors
	sum         sum                    // over all these rows
	offers      int                    // the number of its offers
	offered     map[string]api.Amounts // their resources by role, without revocable ones
	oldestOffer time.Time              // when the first of them was made
	journal     journal                // the changes of state
}

// executor is the row of an executor.
type executor struct {
	src       *workload.Executor
	framework *framework
	account   *account
	allocated api.Amounts
	borrowed  loan     // the revocable part of allocated
	used      measured // includes its tasks; a default executor has no sample
}

var frameworkStates = []api.FrameworkState{
	api.FrameworkConnected, api.FrameworkDisconnected, api.FrameworkReconnecting, api.FrameworkCompleted,
}

func stateOfFramework(f *core.FrameworkView) api.FrameworkState {
	switch {
	case f.Connected:
		return api.FrameworkConnected
	case f.Recovered:
		return api.FrameworkReconnecting
	}
	return api.FrameworkDisconnected
}

func (c *Catalog) updateFrameworks(s *core.Snapshot, queued []services.WaitingTask) {
	clear(c.frameworks)
	c.frameworks, c.tasks = c.frameworks[:0], 0
	waits := groupWaiting(queued)
	for i := range s.Frameworks {
		f := &s.Frameworks[i]
		key := frameworkKey{id: f.ID, principal: f.Info.GetPrincipal()}
		c.updateFramework(f, stateOfFramework(f), waits[key])
		delete(waits, key)
	}
	for _, key := range slices.SortedFunc(maps.Keys(waits), func(a, b frameworkKey) int { return cmp.Compare(a.id, b.id) }) {
		c.updateFramework(unsubscribed(key, waits[key][0].Team), api.FrameworkReconnecting, waits[key])
	}
	for i := range slices.Backward(s.Completed) {
		c.updateFramework(&s.Completed[i], api.FrameworkCompleted, nil)
	}
	maps.DeleteFunc(c.frameworkByKey, func(_ frameworkKey, f *framework) bool { return f.round != c.round })
}

func (c *Catalog) updateFramework(src *core.FrameworkView, state api.FrameworkState, waits []*services.WaitingTask) {
	key := frameworkKey{src.ID, src.Info.GetPrincipal(), src.Info.GetUser()}
	f := c.frameworkByKey[key]
	if f == nil {
		f = &framework{key: key}
		c.frameworkByKey[key] = f
	} else if f.round == c.round { // a newer framework has the same key
		return
	}
	f.tasks = f.tasks[:f.reported]
	if f.src.Info != src.Info || f.state != state || !slices.Equal(f.src.Tasks, src.Tasks) ||
		!slices.Equal(f.src.Unreachable, src.Unreachable) || !slices.Equal(f.src.Completed, src.Completed) {
		f.name = readable.Cut(cmp.Or(src.Info.GetName(), string(src.ID)), maxName)
		f.text = strings.ToLower(f.name)
		c.updateTasks(f, src)
	}
	c.addWaiting(f, waits)
	c.setBacklog(f, waits)
	if f.state != "" && f.state != state && state != api.FrameworkCompleted {
		f.journal.add(c.now, string(state), "", state == api.FrameworkDisconnected)
	}
	c.updateExecutors(f, src.Executors)
	f.state, f.round = state, c.round
	f.offers, f.offered, f.oldestOffer = len(src.Offers), map[string]api.Amounts{}, src.OldestOffer()
	for _, o := range src.Offers {
		sum := f.offered[o.Role]
		add(&sum, amountsOf(o.Resources.NonRevocable()))
		f.offered[o.Role] = sum
	}
	f.src = *src
	f.src.Offers, f.src.Executors, f.src.Inverse = nil, nil, nil
	for t := range f.currentRows() {
		if t.agent.round != c.round {
			t.agent = cmp.Or(c.agentByID[t.src.Agent], t.agent)
		}
		if t.agent.round == c.round {
			t.agent.tasks = append(t.agent.tasks, t)
		}
		if t.live {
			t.setState()
		}
	}
	f.completed.link(c.agentByID)
	c.frameworks = append(c.frameworks, f)
	c.tasks += len(f.tasks)
}

// updateTasks replaces f.tasks with the rows of the tasks in src. A task keeps its row, and so its history.
func (c *Catalog) updateTasks(f *framework, src *core.FrameworkView) {
	// All copies of a task share its Info, until its agent reregisters or the master shortens it.
	old := make(map[*v1.Task]*task, len(f.tasks))
	for _, t := range f.tasks {
		old[t.src.Info] = t
	}
	all := slices.Concat(src.Tasks, src.Unreachable, src.Completed)
	f.tasks = make([]*task, len(all))
	for i, t := range all {
		f.tasks[i] = old[t.Info]
		delete(old, t.Info)
	}
	unmatched := map[ids.TaskID]*task{}
	for _, t := range old {
		if !t.isEnded {
			unmatched[t.src.ID] = t
		}
	}
	for i, source := range all {
		t := f.tasks[i]
		if t == nil {
			if t = unmatched[source.ID]; t == nil || t.src.Agent != source.Agent || t.account.user != source.Info.GetUser() {
				t = &task{framework: f, agent: cmp.Or(c.agentByID[source.Agent], noAgent)}
			}
			delete(unmatched, source.ID)
			if t.agent != noAgent {
				t.agent.report = nil // the report may have a sample of the task
			}
			t.account = c.accountOf(f, source.Info.GetUser(), source.Role(), false)
			f.tasks[i] = t
		}
		if t.src != source {
			t.describe(c.now, source)
		}
		t.unacknowledged = t.isEnded && i < len(src.Tasks)
	}
	f.completed = newCompletedRows(f.tasks[len(all)-len(src.Completed):])
}

func (c *Catalog) updateExecutors(f *framework, all []*workload.Executor) {
	if !slices.EqualFunc(f.executors, all, func(x *executor, src *workload.Executor) bool { return x.src == src }) {
		old := make(map[*v1.ExecutorInfo]*executor, len(f.executors))
		for _, x := range f.executors {
			old[x.src.Info] = x
		}
		f.executors = make([]*executor, len(all))
		for i, src := range all {
			x := old[src.Info]
			delete(old, src.Info)
			if x == nil {
				role := ""
				for r := range src.Resources.All() {
					role = r.AllocatedTo()
				}
				x = &executor{framework: f, account: c.accountOf(f, src.Info.GetCommand().GetUser(), role, true), allocated: amountsOf(src.Resources)}
				x.borrowed = loanOf(src.Resources)
				if a := c.agentByID[src.Agent]; a != nil {
					a.report = nil
				}
			}
			x.src = src
			x.used.take(c.now, src.Usage)
			f.executors[i] = x
		}
	}
	for _, x := range f.executors {
		if a := c.agentByID[x.src.Agent]; a != nil {
			a.executors = append(a.executors, x)
		}
	}
}

// visibleSum returns the sum over the tasks and executors of f that vis may see.
func (f *framework) visibleSum(vis *Visibility) sum {
	if vis.all {
		return f.sum
	}
	var all sum
	for _, t := range f.tasks {
		if vis.seesAccount(t.account) {
			all.addTask(t)
		}
	}
	for _, x := range f.executors {
		if vis.seesAccount(x.account) {
			all.addExecutor(x)
		}
	}
	if f.backlog.len() > 0 && vis.seesAccount(f.backlog.account) {
		all.add(f.backlog.sum())
	}
	vis.Work += len(f.tasks) + len(f.executors)
	return all
}

func (f *framework) names() (id, name string) { return string(f.key.id), f.name }

func (f *framework) ref() api.Ref {
	return api.Ref{Kind: api.KindFramework, ID: string(f.key.id), Name: f.name}
}
