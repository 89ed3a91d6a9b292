package core

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tidwall/btree"

	"mezzo/allocator"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mesos/v1/maintenance"
	"mezzo/master/framework"
	"mezzo/master/maintenance"
	"mezzo/master/offer"
	"mezzo/master/operation"
	"mezzo/master/policy"
	"mezzo/master/roster"
	"mezzo/master/workload"
	"mezzo/resources"
)

// Snapshot is everything the master knows at one moment, in the order of ids, for others to
// read. Nothing in it changes.
type Snapshot struct {
	Frameworks  []FrameworkView                 // the registered frameworks
	Completed   []FrameworkView                 // the frameworks that were removed last, the oldest first
	Agents      []Agent                         // the registered ones
	Unreachable []roster.Agent                  // in the order in which they were lost
	Recovered   []*v1.AgentInfo                 // agents of an earlier master that have not reregistered
	Executors   []*workload.Executor            // the executors on all registered agents
	Operations  []*operation.Operation          // the operations that are pending or not acknowledged
	Schedule    *api.Schedule                   // the maintenance schedule
	Machines    []maintenance.MachineView       // the machines of Schedule, in its order
	Quotas      []QuotaView                     // the roles that have quota, sorted by name
	Consumed    map[string]resources.Quantities // what counts against quota, by role; with the roles below it
	Weights     map[string]policy.Weight        // each role's weight, unless it is policy.DefaultWeight
	Shares      []allocator.Share               // the shares of the roles that have frameworks
	Counts      Counts                          // the counters for the metrics
	TaskEnds    map[TaskEnd]uint64              // how many tasks ended, by state, source and reason
}

// Framework is a framework without its tasks, executors and offers.
type Framework = framework.Framework

// FrameworkView is a framework with its tasks, executors and offers.
type FrameworkView struct {
	Framework
	Tasks       []*workload.Task // its tasks on registered agents
	Unreachable []*workload.Task
	Completed   []*workload.Task // the oldest first
	Executors   []*workload.Executor
	Offers      []*offer.Offer
	Inverse     []*maintenance.InverseOffer
	Requests    []allocator.Request // its requests that no offer answered yet
}

// Unsorted is a Snapshot before Sort.
type Unsorted struct {
	snapshot Snapshot
	tasks    []*btree.Map[ids.TaskID, *workload.Task] // the tasks of each framework in snapshot
}

// Snapshot returns the current state. It copies the mutable parts and shares the rest. The core's
// goroutine waits for it, so it does little work for each agent and none for a task. Sort does the
// remaining work, in any goroutine.
func (c *Core) Snapshot() *Unsorted {
	u := &Unsorted{snapshot: Snapshot{
		Frameworks:  make([]FrameworkView, 0, c.frameworks.Len()),
		Agents:      make([]Agent, 0, len(c.agents)),
		Unreachable: c.roster.Unreachable(),
		Operations:  c.operations.All(),
		Quotas:      c.quotaViews(),
		Consumed:    c.alloc.Quotas().AllConsumed(),
		Weights:     c.policy.Weights(),
		Schedule:    c.schedule.Windows(),
		Machines:    c.schedule.Views(c.inverse, func(id ids.AgentID) maintenance.Host { return c.agents[id].host() }),
		Shares:      c.alloc.Shares(),
		Counts:      c.counts,
		TaskEnds:    maps.Clone(c.taskEnds),
	}}
	s := &u.snapshot
	at := make(map[ids.FrameworkID]int, c.frameworks.Len())
	for f := range c.frameworks.All() {
		v := viewWithoutTasks(f)
		v.Requests = c.alloc.Requests(f.ID)
		at[f.ID] = len(s.Frameworks)
		s.Frameworks = append(s.Frameworks, v)
		u.tasks = append(u.tasks, f.Work.Copy())
	}
	for _, o := range c.inverse.All() {
		f := &s.Frameworks[at[o.Framework]]
		f.Inverse = append(f.Inverse, o)
	}
	for _, id := range c.roster.Recovered() {
		s.Recovered = append(s.Recovered, c.roster.Get(id).Info)
	}
	for _, f := range c.frameworks.Completed() {
		s.Completed = append(s.Completed, viewWithTasks(f))
	}
	for _, a := range c.agents {
		s.Agents = append(s.Agents, a.view())
		for _, x := range a.work.Executors() {
			s.Executors = append(s.Executors, x)
			f := &s.Frameworks[at[x.Framework]]
			f.Executors = append(f.Executors, x)
		}
	}
	return u
}

// viewOf returns one framework with all that belongs to it.
func (c *Core) viewOf(f *framework.Member) FrameworkView {
	v := viewWithTasks(f)
	v.Requests = c.alloc.Requests(f.ID)
	for _, o := range c.inverse.All() {
		if o.Framework == f.ID {
			v.Inverse = append(v.Inverse, o)
		}
	}
	for _, a := range c.agentsOf(f) {
		v.Executors = append(v.Executors, a.work.ExecutorsOf(f.ID)...)
	}
	return v
}

// viewWithTasks returns what the framework itself has.
func viewWithTasks(f *framework.Member) FrameworkView {
	v := viewWithoutTasks(f)
	v.Tasks = f.Work.Tasks()
	return v
}

// viewWithoutTasks leaves out the tasks on registered agents, which may be many.
func viewWithoutTasks(f *framework.Member) FrameworkView {
	v := FrameworkView{
		Framework:   f.Framework,
		Unreachable: f.Work.Unreachable(),
		Completed:   f.Work.Completed(),
	}
	v.Counts.Ended = maps.Clone(f.Counts.Ended)
	v.Offers = slices.Collect(f.Offers.All())
	return v
}

// Used returns what the framework's tasks and executors use, on all agents together.
func (f *FrameworkView) Used() resources.Resources {
	return resources.Sum(func(yield func(resources.Resources) bool) {
		for _, t := range f.Tasks {
			if t.Live() && !yield(t.Resources) {
				return
			}
		}
		for _, x := range f.Executors {
			if !yield(x.Resources) {
				return
			}
		}
	})
}

// UsedByExecutors returns what each of the framework's executors uses with its tasks.
func (f *FrameworkView) UsedByExecutors() map[*workload.Executor]resources.Resources {
	type place struct {
		agent    ids.AgentID
		executor ids.ExecutorID
	}
	tasks := make(map[place]resources.Resources)
	for _, t := range f.Tasks {
		if id := t.Info.GetExecutorId().GetValue(); id != "" && t.Live() {
			at := place{t.Agent, ids.ExecutorID(id)}
			tasks[at] = tasks[at].Add(t.Resources)
		}
	}
	used := make(map[*workload.Executor]resources.Resources, len(f.Executors))
	for _, x := range f.Executors {
		used[x] = x.Resources.Add(tasks[place{x.Agent, x.ID}])
	}
	return used
}

// Offered returns the resources of the framework's outstanding offers.
func (f *FrameworkView) Offered() resources.Resources {
	return resources.Sum(func(yield func(resources.Resources) bool) {
		for _, o := range f.Offers {
			if !yield(o.Resources) {
				return
			}
		}
	})
}

// OldestOffer returns when the oldest outstanding offer of the framework was made; zero if it has
// none.
func (f *FrameworkView) OldestOffer() time.Time {
	var t time.Time
	for _, o := range f.Offers {
		t = earlier(t, o.Made)
	}
	return t
}

// Usages returns the newest samples of all tasks and executors.
func (s *Snapshot) Usages() workload.Usages {
	return workload.NewUsages(func(yield func(ids.AgentID, workload.Samples) bool) {
		for i := range s.Agents {
			if !yield(s.Agents[i].ID, s.Agents[i].Sampled) {
				return
			}
		}
	})
}

// Sort returns the snapshot, which is the same for the same state. It must be called only once.
func (u *Unsorted) Sort() *Snapshot {
	s := &u.snapshot
	for i, tasks := range u.tasks {
		s.Frameworks[i].Tasks = tasks.Values()
	}
	u.tasks = nil
	s.Agents = sortAgents(s.Agents)
	slices.SortFunc(s.Executors, workload.CompareExecutors)
	slices.SortFunc(s.Operations, func(a, b *operation.Operation) int { return cmp.Compare(a.UUID, b.UUID) })
	slices.SortFunc(s.Shares, func(a, b allocator.Share) int { return cmp.Compare(a.Role, b.Role) })
	slices.SortFunc(s.Frameworks, func(a, b FrameworkView) int { return cmp.Compare(a.ID, b.ID) })
	for i := range s.Frameworks {
		f := &s.Frameworks[i]
		slices.SortFunc(f.Unreachable, workload.CompareTasks)
		slices.SortFunc(f.Executors, workload.CompareExecutors)
		slices.SortFunc(f.Offers, func(a, b *offer.Offer) int { return cmp.Compare(a.ID, b.ID) })
		slices.SortFunc(f.Inverse, func(a, b *maintenance.InverseOffer) int { return cmp.Compare(a.ID, b.ID) })
	}
	return s
}

// sortAgents sorts pointers and copies each agent once, because agents are large.
func sortAgents(agents []Agent) []Agent {
	order := make([]*Agent, len(agents))
	for i := range agents {
		order[i] = &agents[i]
	}
	slices.SortFunc(order, func(a, b *Agent) int { return cmp.Compare(a.ID, b.ID) })
	sorted := make([]Agent, len(agents))
	for i, a := range order {
		sorted[i] = *a
	}
	return sorted
}
