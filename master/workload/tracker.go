package workload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/recent"
	"mezzo/internal/sorted"
)

// Config limits how many completed and unreachable tasks a Tracker remembers.
type Config struct {
	MaxCompleted   int // number of completed tasks for each framework
	MaxUnreachable int // number of unreachable tasks for each framework
	MaxMemory      int // bytes, for all frameworks; 0: DefaultMaxMemory

	Accounts *ledger.Pools // pay for the other tasks, and for executors; nil: the default limits apply
}

// Tracker records the tasks and executors of the whole cluster for the master's core. Each task is
// indexed twice, in its Framework and in its Agent, and the Tracker keeps the two consistent. Create
// one with New.
type Tracker struct {
	// frameworks has every framework that was added and not removed.
	frameworks map[ids.FrameworkID]*Framework
	// agents has the registered agents.
	agents map[ids.AgentID]*Agent
	// tasks is the number of tasks of all agents.
	tasks  int
	memory memory // enforces cfg's limits by discarding old completed and unreachable tasks
	sharer sharer // saves memory in the descriptions of reported tasks
	cfg    Config

	taskPool, memoryPool *ledger.Pool // have the sums of the frameworks' loads
}

// New returns a Tracker without frameworks and agents.
func New(cfg Config) *Tracker {
	return &Tracker{
		frameworks: map[ids.FrameworkID]*Framework{},
		agents:     map[ids.AgentID]*Agent{},
		memory:     newMemory(cfg),
		cfg:        cfg,
		taskPool:   cfg.Accounts.Of(ledger.Tasks),
		memoryPool: cfg.Accounts.Of(ledger.Memory),
	}
}

// Len returns the number of tasks on registered agents.
func (t *Tracker) Len() int { return t.tasks }

// Framework contains the current and the remembered tasks of one framework. Only its Tracker changes it.
type Framework struct {
	id      ids.FrameworkID // never changes
	tracker *Tracker        // owns the framework
	// Describe derives these three fields from the FrameworkInfo.
	account        string // pays for its tasks and executors
	infoBytes      int    // the encoded size of the FrameworkInfo
	partitionAware bool   // The framework has the PARTITION_AWARE capability.

	// tasks contains the framework's tasks on registered agents. It is a copy-on-write B-tree, so
	// that Copy takes constant time.
	tasks btree.Map[ids.TaskID, *Task]
	// agents is the set of agents on which the framework has ever had tasks or executors.
	agents map[ids.AgentID]bool
	// load is the number of the framework's tasks and executors on registered agents, and the total
	// size of their descriptions.
	load load

	// completed tasks have ended, and the framework acknowledged that. The oldest is first.
	completed []*Task
	// shared is the copy of completed that Completed has returned, or nil if completed has changed since.
	shared []*Task
	// unreachable tasks may return with their agent.
	unreachable *recent.Map[ids.TaskID, *Task]
	// remembered is the size in bytes of the completed and unreachable tasks. It counts against
	// Config.MaxMemory.
	remembered *recent.Account[*Framework]
}

// AddFramework adds a framework, which has no tasks.
func (t *Tracker) AddFramework(info *v1.FrameworkInfo) *Framework {
	f := &Framework{
		id:          ids.FrameworkID(info.GetId().GetValue()),
		tracker:     t,
		agents:      map[ids.AgentID]bool{},
		unreachable: recent.NewMap[ids.TaskID, *Task](t.cfg.MaxUnreachable),
	}
	f.remembered = &recent.Account[*Framework]{Key: f}
	f.Describe(info)
	t.frameworks[f.id] = f
	return f
}

// Describe updates f from a new FrameworkInfo.
func (f *Framework) Describe(info *v1.FrameworkInfo) {
	f.tracker.setAccount(f, info.GetPrincipal())
	f.infoBytes = proto.Size(info)
	f.partitionAware = slices.ContainsFunc(info.GetCapabilities(), func(c *v1.FrameworkInfo_Capability) bool {
		return c.GetType() == v1.FrameworkInfo_Capability_PARTITION_AWARE
	})
}

// RemoveFramework marks all tasks of a framework as killed and completed, and stops tracking it. The
// completed tasks stay readable through f, and count against Config.MaxMemory until Forget is
// called. The framework's executors must have been removed first.
func (t *Tracker) RemoveFramework(now time.Time, f *Framework) []Change {
	changes := t.killAll(now, f)
	delete(t.frameworks, f.id)
	return changes
}

// Forget stops counting the completed tasks of a removed framework against Config.MaxMemory. The
// caller must discard f afterwards.
func (t *Tracker) Forget(f *Framework) { t.memory.forget(f) }

// Task returns the task with this id on a registered agent, or nil if there is none.
func (f *Framework) Task(id ids.TaskID) *Task {
	t, _ := f.tasks.Get(id)
	return t
}

// Tasks returns the tasks on registered agents, sorted by id.
func (f *Framework) Tasks() []*Task { return f.tasks.Values() }

// Copy returns the same tasks as Tasks, in constant time. Any goroutine may read the copy.
func (f *Framework) Copy() *btree.Map[ids.TaskID, *Task] { return f.tasks.Copy() }

// IsIdle reports whether the framework has neither tasks nor executors.
func (f *Framework) IsIdle() bool { return f.load.count == 0 && f.unreachable.Len() == 0 }

// Agents returns the sorted ids of the agents on which the framework ever had tasks or executors. Some of them may
// no longer be registered.
func (f *Framework) Agents() []ids.AgentID { return sorted.Keys(f.agents) }

// Agent contains the tasks and executors of one registered agent. Only its Tracker changes it.
type Agent struct {
	// Sampled is the usage of the agent's containers as of its last full report, unordered.
	Sampled Samples

	id      ids.AgentID
	used    resources.Tally // see Used
	endless resources.Tally // see Endless
	// tasks contains each task until its terminal update is acknowledged.
	tasks     map[taskKey]*Task
	executors map[executorKey]*Executor
	// loads counts the tasks and executors of each framework on this agent; it has no zero entries.
	loads map[ids.FrameworkID]load
	// shares has the same by payer, and load is the sum of all.
	shares map[payer]load
	load   load
	// kills maps each task with a kill request to the last request, so that the core
	// can repeat the request when the agent reregisters.
	kills map[taskKey]Kill
	ends  recentEnds
}

// AddAgent adds an agent without tasks. It initializes *a, which the caller provides, and keeps it up to date from then on.
func (t *Tracker) AddAgent(id ids.AgentID, a *Agent) {
	*a = Agent{
		id:        id,
		tasks:     map[taskKey]*Task{},
		executors: map[executorKey]*Executor{},
		loads:     map[ids.FrameworkID]load{},
		shares:    map[payer]load{},
		kills:     map[taskKey]Kill{},
	}
	t.agents[id] = a
}

// RemoveAgent removes an agent. Its tasks and executors must have been removed first.
func (t *Tracker) RemoveAgent(a *Agent) { delete(t.agents, a.id) }

// Used returns the sum of the resources of the executors and the live tasks. A task is live while it is neither terminal nor
// unreachable. The first call after a change copies the sum, so don't call it for each task.
func (a *Agent) Used() resources.Resources { return a.used.Resources() }

// Endless returns the part of Used that belongs to tasks with the label labels.Endless.
func (a *Agent) Endless() resources.Resources { return a.endless.Resources() }

// LaunchedBefore returns the resources of the executors and live tasks that are older than a time, without endless tasks. It also returns
// how many it has looked at.
func (a *Agent) LaunchedBefore(at time.Time) (resources.Resources, int) {
	var sum resources.Tally
	for _, t := range a.tasks { // The order does not affect the sum.
		if t.Live() && !t.Launched.After(at) && !labels.IsTrue(t.Info.GetLabels(), labels.Endless) {
			sum.Add(t.Resources)
		}
	}
	for _, x := range a.executors {
		if !x.Launched.After(at) {
			sum.Add(x.Resources)
		}
	}
	return sum.Resources(), len(a.tasks) + len(a.executors)
}

// count applies change, which adds or subtracts, to the sums that include a live task.
func (a *Agent) count(t *Task, change func(*resources.Tally, resources.Resources)) {
	change(&a.used, t.Resources)
	if labels.IsTrue(t.Info.GetLabels(), labels.Endless) {
		change(&a.endless, t.Resources)
	}
}

// Task returns one task, or nil if the agent does not have it.
func (a *Agent) Task(f ids.FrameworkID, id ids.TaskID) *Task { return a.tasks[taskKey{f, id}] }

// IsLive reports whether t is still live on the agent. Another task with the same ID does not count.
func (a *Agent) IsLive(t *Task) bool {
	current := a.Task(t.Framework, t.ID)
	return current != nil && current.Info == t.Info && current.Live()
}

// Tasks returns the agent's tasks, sorted by framework and id.
func (a *Agent) Tasks() []*Task { return slices.SortedFunc(maps.Values(a.tasks), CompareTasks) }

// HasTasks reports whether the agent has tasks that have not ended, or whose end is not acknowledged.
func (a *Agent) HasTasks() bool { return len(a.tasks) > 0 }

// UserOf describes a live task or an executor that uses a volume, or "" if there is none.
func (a *Agent) UserOf(volume resources.Resource) string {
	if !a.Used().HasVolume(volume) {
		return ""
	}
	var first *Task
	for _, t := range a.tasks {
		if t.Live() && (first == nil || CompareTasks(t, first) < 0) && t.Resources.HasVolume(volume) {
			first = t
		}
	}
	if first != nil {
		return fmt.Sprintf("task %q", first.ID)
	}
	for _, x := range a.Executors() {
		if x.Resources.HasVolume(volume) {
			return fmt.Sprintf("executor %q", x.ID)
		}
	}
	return ""
}

// CountLive returns the number of live tasks, by framework.
func (a *Agent) CountLive() map[ids.FrameworkID]int {
	n := map[ids.FrameworkID]int{}
	for _, t := range a.tasks {
		if t.Live() {
			n[t.Framework]++
		}
	}
	return n
}

// Kill is a request to kill a task.
type Kill struct {
	Policy  *v1.KillPolicy        // nil if the task's own kill policy applies
	Reason  *v1.TaskStatus_Reason // for the task's terminal status; may be nil
	Message string                // explains the kill in that status
}

// Kill records a request to kill t.
func (a *Agent) Kill(t *Task, k Kill) { a.kills[t.key()] = k }

// Killed reports whether Kill was called for t, and returns the last request.
func (a *Agent) Killed(t *Task) (k Kill, killed bool) {
	k, killed = a.kills[t.key()]
	return k, killed
}

// taskKey identifies a task in the cluster.
type taskKey struct {
	framework ids.FrameworkID
	task      ids.TaskID
}

func (t *Task) key() taskKey { return taskKey{t.Framework, t.ID} }

// Add adds a task that its framework launched or its agent reported. An unreachable task with the same id is removed.
func (t *Tracker) Add(task *Task) {
	f, a := t.frameworks[task.Framework], t.agents[task.Agent]
	if t.fitStatuses(task, task.infoMemory) { // if an agent reported the task, task.Info has the statuses too
		task.Info.Statuses = nil
		task.infoMemory = ledger.Footprint(task.Info, proto.Size(task.Info))
	}
	task.inCustomExecutor = a.Executor(f.id, ids.ExecutorID(task.Info.GetExecutorId().GetValue())).isCustom()
	t.memory.removeUnreachable(f, task.ID)
	f.agents[a.id] = true
	t.replace(a, task)
	t.tasks++
	t.addLoad(a, f, task.load())
	if task.Live() {
		a.count(task, (*resources.Tally).Add)
	}
}

// replace stores task in its agent and its framework, overwriting any earlier version.
func (t *Tracker) replace(a *Agent, task *Task) {
	f := t.frameworks[task.Framework]
	if old := a.tasks[task.key()]; old != nil {
		change := load{memory: task.statusMemory - old.statusMemory, containers: task.containers().plus(old.containers().negated())}
		if change != (load{}) {
			t.addLoad(a, f, change)
		}
	}
	a.tasks[task.key()] = task
	f.tasks.Set(task.ID, task)
}

// drop removes a task from its agent and its framework.
func (t *Tracker) drop(task *Task) {
	f, a := t.frameworks[task.Framework], t.agents[task.Agent]
	counted := a.tasks[task.key()].load() // task may be another version
	delete(a.tasks, task.key())
	delete(a.kills, task.key())
	f.tasks.Delete(task.ID)
	t.tasks--
	t.addLoad(a, f, counted.negated())
}

// CompareTasks orders tasks by framework and id.
func CompareTasks(a, b *Task) int {
	if c := cmp.Compare(a.Framework, b.Framework); c != 0 {
		return c
	}
	return cmp.Compare(a.ID, b.ID)
}
