package core

import (
	"cmp"

	"mezzo/agent/core/task"
	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/grant"
	"mezzo/isolator"
)

// View is a snapshot of the core's state, for readers such as the HTTP API. It shares protobuf
// messages with the core, so they must not be modified.
type View struct {
	Agent      *v1.AgentInfo
	Master     *v1.MasterInfo // the last master that welcomed the agent; nil before the first
	Registered bool
	Frameworks []Framework // frameworks with live tasks or executors
	Completed  []Framework // frameworks whose tasks and executors have all ended, oldest first
	Counters   Counters
	Operations []*v1.Operation // operations whose status is not acknowledged
	Nested     []Nested        // nested and standalone containers, sorted by full ID ("parent.child")
}

// Nested is one nested or standalone container of a View. After it has ended, it stays listed until
// an API call removes it.
type Nested struct {
	ID        *v1.ContainerID // the ID that the caller chose, with its parents
	Container ids.ContainerID // a name derived from ID that is unique on this agent
	Outermost ids.ContainerID // the enclosing task, executor or group; the container itself if it is standalone
	Framework ids.FrameworkID // framework of Outermost; empty if it is standalone
	Executor  ids.ExecutorID  // executor of Outermost; empty if it is standalone
	Dir       string          // its sandbox, below the work_dir
	Limits    isolator.Limits
	PID       uint32 // ID of the first process; 0 before the launch
	Ended     bool
	User      string // the user that it runs as; empty if that is not known

	HostFeatures []string // its access to the host (see access.HostFeatures); nil if that is not known
	UnixUser     string   // the Unix user in its grant; unknown if HostFeatures is nil
}

// Framework is one framework of a View.
type Framework struct {
	Info      *v1.FrameworkInfo
	Executors []Executor
	Tasks     []Task // live tasks
	Completed []Task
}

// Executor is one executor of a View. If Group is set, it is the executor of task groups, which has
// a container ID but no process. Otherwise it is a framework's custom executor.
type Executor struct {
	Info       *v1.ExecutorInfo   // the description that it was launched with
	Run        workdir.Run        // its sandbox
	Container  ids.ContainerID    // its container, or the ID of the group
	Group      bool               // it is the executor of task groups
	Limits     isolator.Limits    // limits of the executor and its tasks together
	DiskBytes  int64              // disk limit of the executor and its tasks together; 0: no limit
	PID        uint32             // ID of the first process; 0 before the launch
	Exists     bool               // a container exists, or is being launched
	State      task.ExecutorState // the state of its state machine
	Subscribed bool               // it has a stream to the agent
	User       string             // the user of its container and its sandbox (see userOf)
	Grant      *grant.Grant       // what its launch may use
}

// Task is one task of a View.
type Task struct {
	Info      *v1.TaskInfo    // the description that the task was launched with
	Task      *v1.Task        // the task as the API shows it, with its statuses
	Run       workdir.Run     // its sandbox, or that of its custom executor
	Container ids.ContainerID // the task's container; not valid if Custom is set
	Executor  ids.ExecutorID  // for a command task, the task's own ID
	Parent    ids.ContainerID // container of its executor; empty for a command task
	Custom    bool            // a custom executor runs the task in the executor's container
	Limits    isolator.Limits // the CPU and memory that it is guaranteed and may use
	DiskBytes int64           // disk limit; 0: no limit
	PID       uint32          // ID of the first process; 0 before the launch
	Exists    bool            // a container exists, or is being launched
	Frozen    bool            // its newest status says that it is frozen
	State     task.State      // the state of its state machine
	User      string          // the user of its container and its sandbox (see userOf)
	Grant     *grant.Grant    // what its launch may use
	Anonymous []string        // the names of the anonymous volumes that it keeps as named ones
}

// Counters count what happened since the agent started.
type Counters struct {
	Finished, Failed, Killed, Error, Lost, Gone int // ended tasks, by terminal state
	LaunchErrors, DestroyErrors                 int // containers that could not be launched, or not be removed
	Preempted                                   int // evictions in favor of other tasks
	ValidUpdates, InvalidUpdates                int // accepted and refused acknowledgements of status updates
}

func (n *Counters) countEviction(end task.End) {
	if isPreempted(end.Reason) {
		n.Preempted++
	}
}

func (n *Counters) countUpdate(u task.Update) {
	switch u.State {
	case v1.TaskState_TASK_FINISHED:
		n.Finished++
	case v1.TaskState_TASK_FAILED:
		n.Failed++
	case v1.TaskState_TASK_KILLED:
		n.Killed++
	case v1.TaskState_TASK_ERROR:
		n.Error++
	case v1.TaskState_TASK_LOST:
		n.Lost++
	case v1.TaskState_TASK_GONE:
		n.Gone++
	default: // other states are not counted
	}
}

// View returns the current state.
func (c *Core) View() *View {
	v := c.LiveView()
	for i, f := range c.frameworks {
		v.Frameworks[i].Completed = f.viewCompleted()
	}
	for _, f := range c.completed {
		v.Completed = append(v.Completed, Framework{Info: f.info, Completed: f.viewCompleted()})
	}
	return v
}

// LiveView is like View, but leaves out the completed tasks and frameworks, of which there can be thousands.
func (c *Core) LiveView() *View {
	v := &View{Agent: c.agent, Master: c.master, Registered: c.attached, Counters: c.counters}
	for _, o := range c.operations.All() {
		v.Operations = append(v.Operations, o.Proto())
	}
	for _, f := range c.frameworks {
		v.Frameworks = append(v.Frameworks, f.view())
	}
	for _, n := range c.nested.All() {
		v.Nested = append(v.Nested, Nested{
			ID: n.ID, Container: n.Name, Outermost: n.OutermostOrSelf(), Framework: n.Framework, Executor: n.Executor,
			Dir: n.Dir(), Limits: n.Limits, PID: n.PID, Ended: n.HasEnded(), User: n.User, HostFeatures: n.HostFeatures,
			UnixUser: n.UnixUser,
		})
	}
	return v
}

// AgentID returns the ID of the agent, or "" before it has registered.
func (c *Core) AgentID() string { return c.agent.GetId().GetValue() }

// ViewOf returns a View with only the live task or executor of a container, and its framework. It is empty
// if there is none. Unlike View, it takes constant time.
func (c *Core) ViewOf(id ids.ContainerID) *View {
	if e := c.taskIn(id); e != nil {
		return &View{Frameworks: []Framework{{Info: e.framework.info, Tasks: []Task{e.view()}}}}
	}
	if x := c.executorIn(id); x != nil {
		return &View{Frameworks: []Framework{{Info: x.framework.info, Executors: []Executor{x.view()}}}}
	}
	return &View{}
}

func (f *framework) view() Framework {
	v := Framework{Info: f.info}
	for _, x := range f.executors {
		v.Executors = append(v.Executors, x.view())
	}
	for _, e := range f.tasks {
		v.Tasks = append(v.Tasks, e.view())
	}
	return v
}

func (f *framework) viewCompleted() (all []Task) {
	for _, e := range f.completed {
		all = append(all, e.view())
	}
	return all
}

func (e *taskEntry) view() Task {
	t := Task{
		Info: e.info, Task: e.proto(), Run: e.sandbox(), Container: e.container.id,
		Limits: e.limits, DiskBytes: diskBytes(e.info.GetResources()), Frozen: e.container.frozenWhy != "",
		PID: e.container.pid, Exists: e.container.exists, State: e.life.State(), Executor: e.executorID(),
		User: e.framework.userOf(e.launchedUser(), cmp.Or(e.info.GetExecutor().GetCommand(), e.info.GetCommand())), Grant: e.container.grant,
	}
	for _, v := range e.container.image.volumes {
		t.Anonymous = append(t.Anonymous, v.Name)
	}
	if x := e.executor; x != nil { // nil for a command task
		t.Parent, t.Custom = x.container.id, !x.runsTaskGroups
	}
	return t
}

func (x *executor) view() Executor {
	v := Executor{
		Info: x.info, Run: x.sandbox(), Container: x.container.id, Group: x.runsTaskGroups,
		Limits: x.totalLimits(), DiskBytes: x.diskBytes(), PID: x.container.pid, Exists: x.container.exists,
		State: task.ExecutorRunning, Subscribed: x.attached,
		User: x.framework.userOf(x.container.user, x.info.GetCommand()), Grant: x.container.grant,
	}
	if !x.runsTaskGroups { // the executor of task groups has no state machine, and always counts as running
		v.State = x.life.State
	}
	return v
}

// userOf returns the user by which rules judge a container and its sandbox: the one that it was launched as.
// Until the launch, that is the user of its command c, or else the framework's.
func (f *framework) userOf(launched string, c *v1.CommandInfo) string {
	return cmp.Or(launched, c.GetUser(), f.info.GetUser())
}
