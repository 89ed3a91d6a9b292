package core

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/agent/launch"
	"mezzo/agent/nested"
	"mezzo/agent/operation"
	"mezzo/agent/task"
	"mezzo/api/bounds"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/recent"
	"mezzo/internal/trace"
)

// Config is what a core needs to know of its agent.
type Config struct {
	Agent   *v1.AgentInfo   // the description that the agent registers with; includes its ID once it has one
	Version string          // the agent's version, sent in each Hello
	Address string          // address of the agent's HTTP API, "ip:port"
	IP      string          // address reported for tasks, which use the host's network
	NewID   func() [16]byte // returns a unique ID for a container or a status update
	// Token signs the token of a container, which gives access to its part of the agent's API. It is nil
	// if there are no tokens.
	Token func(access.Container) string

	ShutdownGrace time.Duration // longest grace period of tasks that end with their framework or the agent
	// An executor must subscribe within these times after its container started, and after the
	// agent started.
	ExecutorRegistrationTimeout, ExecutorReregistrationTimeout time.Duration

	// Containers are planned with these.
	WorkDir     string                            // absolute path
	Permit      launch.Permit                     // what tasks may ask for beyond the defaults
	Environment map[string]string                 // variables for tasks and executors; all their other variables take precedence
	Library     string                            // path of libmesos.so; empty if there is none
	CheckURIs   func([]*v1.CommandInfo_URI) error // refuses URIs that can't be fetched

	MaxCompletedFrameworks        int // how many completed frameworks the agent remembers
	MaxCompletedTasksPerFramework int // how many completed tasks it remembers for each framework
}

// Core is the state of one agent. Step changes it, View and Hello read it.
type Core struct {
	cfg      Config         // the configuration given to New
	agent    *v1.AgentInfo  // the agent's description, with operations applied to its resources; replaced, never changed
	master   *v1.MasterInfo // the last master that welcomed the agent; nil before the first
	attached bool           // there is a stream to the master. While false, nothing is sent.
	stopping *stopping      // nil until all tasks must end

	// Every framework is in exactly one of these lists.
	frameworks []*framework // frameworks with live tasks or executors, in order of arrival
	completed  []*framework // frameworks without any, the oldest first; at most MaxCompletedFrameworks

	live       []*entry                   // all live tasks, in order of arrival
	containers map[ids.ContainerID]outer  // all live tasks, executors and task groups, by their container
	nested     *nested.Tree               // containers that callers launched in these, and standalone ones
	operations operation.Tracker          // statuses that the master has not acknowledged
	memory     *recent.Memory[*framework] // bytes that completed tasks take, by framework
	counters   Counters                   // totals for the metrics, since this process started

	lastArrived int64   // the newest number given to a task or an executor; see entry.arrived
	unsaved     []saver // objects whose records on disk are out of date, each once; empty between steps

	now     time.Time // time of the current Step
	effects []Effect  // effects of the current Step, in order
}

// acknowledgeTimeout is how long an agent that ends waits for the last acknowledgements once no
// container is left. A framework that is connected answers at once.
const acknowledgeTimeout = time.Second

// stopping is the state of an agent that is shutting down.
type stopping struct {
	exit     Exit      // the effect to emit at the end
	deadline time.Time // when to stop waiting for the last acknowledgements; zero while a container exists
	exited   bool      // exit was emitted
}

// New makes the core of an agent that runs nothing.
func New(cfg Config) *Core {
	return &Core{
		cfg: cfg, agent: cfg.Agent, containers: make(map[ids.ContainerID]outer),
		nested: nested.New(), memory: recent.New[*framework](maxCompletedBytes),
	}
}

// Step applies an event that happened at the time now, and returns what the shell must do. The
// effects that save something come first: the others rely on them.
func (c *Core) Step(now time.Time, ev Event) []Effect {
	c.now, c.effects = now, nil
	switch ev := ev.(type) {
	case Attached:
		c.attach(ev.Welcome)
	case Detached:
		c.attached = false
	case ExecutorSubscribed:
		c.subscribed(ev)
	case ExecutorDetached:
		c.detached(ev)
	case ExecutorUpdate:
		if x := c.executorIn(ev.Container); x != nil {
			c.updateFrom(x, ev.Status)
		}
	case ExecutorMessage:
		c.messageScheduler(ev)
	case Message:
		c.message(ev.Message)
	case Launched:
		if o := c.ownerOf(ev.Container, "launched"); o != nil {
			o.launched(c, ev)
		}
	case Progressed:
		c.progressed(ev)
	case LaunchFailed:
		if o := c.ownerOf(ev.Container, "launch failed"); o != nil {
			o.launchFailed(c, ev)
		}
	case Exited:
		if o := c.ownerOf(ev.Container, "exited"); o != nil {
			o.exited(c, ev.Exit)
		}
	case Destroyed:
		c.destroyed(ev)
	case LaunchContainer:
		c.launchNested(ev)
	case WaitContainer:
		c.perform(c.nested.Wait(ev.Call, ev.ID))
	case KillContainer:
		c.perform(c.nested.Kill(ev.Call, ev.ID, ev.Signal))
	case RemoveContainer:
		c.perform(c.nested.Remove(ev.Call, ev.ID))
	case SandboxRemoved:
		c.perform(c.nested.SandboxRemoved(ev.Container, ev.Err))
	case HungUp:
		c.nested.HungUp(ev.Call)
	case Stop:
		c.stop(Exit{Why: ev.Why})
	case Probed:
		c.probed(ev)
	case Evict:
		c.evict(ev)
	case Tick:
	}
	c.fireTimers()
	c.flush()
	c.leave()
	effects := append(c.saves(), c.effects...)
	c.effects = nil
	return effects
}

// NextWake returns when the next Tick is due; false if none is.
func (c *Core) NextWake() (time.Time, bool) {
	var next time.Time
	found := false
	earlier := func(at time.Time, ok bool) {
		if ok && (!found || at.Before(next)) {
			next, found = at, true
		}
	}
	if s := c.stopping; s != nil {
		earlier(s.deadline, !s.exited && !s.deadline.IsZero())
	}
	for _, f := range c.frameworks {
		for _, x := range f.executors {
			if !x.group {
				earlier(x.life.Deadline, !x.life.Deadline.IsZero())
			}
		}
	}
	for _, e := range c.live {
		earlier(e.life.NextWake())
		if e.life.State() == task.Running {
			earlier(e.probes.NextWake())
		}
		if c.attached && !e.framework.removed {
			earlier(e.stream.NextWake())
		}
	}
	if c.attached {
		earlier(c.operations.NextWake())
	}
	return next, found
}

// Hello returns the first message on a stream to a master: everything that runs here. If it
// would be larger than a master accepts, the longest descriptions are shortened.
func (c *Core) Hello() *link.Hello {
	h := &link.Hello{Agent: c.agent, Version: c.cfg.Version, Address: c.cfg.Address, Capabilities: capabilities()}
	for _, f := range c.frameworks {
		h.Frameworks = append(h.Frameworks, f.info)
		for _, x := range f.executors {
			h.Executors = append(h.Executors, bounds.ShortExecutor(x.info))
		}
	}
	for _, e := range c.live {
		h.Tasks = append(h.Tasks, e.proto())
	}
	for _, o := range c.operations.All() {
		h.Operations = append(h.Operations, o.Update())
	}
	shortenTasks(h, link.MaxHelloBytes-helloSlack)
	return h
}

// helloSlack is room for the framing of a Hello's parts.
const helloSlack = 1 << 20

// shortenTasks shortens the descriptions of tasks, the longest first, until h fits into the given number
// of bytes.
func shortenTasks(h *link.Hello, most int) {
	for each := bounds.MaxTaskReport; proto.Size(h) > most && each > bounds.KiB; each /= 2 {
		for i, t := range h.Tasks {
			h.Tasks[i] = bounds.ShortTask(t, each)
		}
	}
}

// capabilities returns the Mesos capabilities that this agent supports.
func capabilities() []*v1.AgentInfo_Capability {
	var all []*v1.AgentInfo_Capability
	for _, t := range []v1.AgentInfo_Capability_Type{
		v1.AgentInfo_Capability_MULTI_ROLE,
		v1.AgentInfo_Capability_HIERARCHICAL_ROLE,
		v1.AgentInfo_Capability_RESERVATION_REFINEMENT,
		v1.AgentInfo_Capability_RESIZE_VOLUME,
		v1.AgentInfo_Capability_AGENT_OPERATION_FEEDBACK,
		v1.AgentInfo_Capability_TASK_RESOURCE_LIMITS,
	} {
		all = append(all, &v1.AgentInfo_Capability{Type: t.Enum()})
	}
	return all
}

// CapabilityNames returns the names of the agent's capabilities.
func CapabilityNames() []string {
	var names []string
	for _, c := range capabilities() {
		names = append(names, c.GetType().String())
	}
	return names
}

// attach takes over the ID that the master gave the agent. All updates that are not acknowledged
// are due at once.
func (c *Core) attach(w *link.Welcome) {
	c.agent = proto.CloneOf(c.agent)
	c.agent.Id = w.GetAgentId()
	c.master, c.attached = w.GetMaster(), true
	for _, e := range c.live {
		e.stream.Rewind()
	}
	c.operations.Rewind()
	c.trace(Info, "registered with master", Attr{"agent_id", c.agentID()}, Attr{"master", w.GetMaster().GetHostname()})
}

// stop ends every task, for the given reason.
func (c *Core) stop(x Exit) {
	if c.stopping != nil {
		return
	}
	c.stopping = &stopping{exit: x}
	for _, e := range c.live {
		if e.executor == nil {
			c.step(e, c.shutdownKill(e, task.End{Message: x.Why}))
		}
	}
	for _, f := range slices.Clone(c.frameworks) {
		for _, own := range slices.Clone(f.executors) {
			c.endExecutor(own, min(own.grace(c.cfg), c.cfg.ShutdownGrace), task.End{Message: x.Why})
		}
	}
}

// leave emits Exit once a stopping agent has no container left, and no update that the master could still
// deliver.
func (c *Core) leave() {
	s := c.stopping
	if s == nil || s.exited {
		return
	}
	owed := false
	for _, f := range c.frameworks {
		for _, x := range f.executors {
			if x.container.exists || c.nested.HasInside(x.container.id) {
				return
			}
		}
	}
	for _, e := range c.live {
		if e.container.exists {
			return
		}
		owed = owed || !e.framework.removed
	}
	c.perform(c.nested.EndInside("")) // the standalone ones last, as tasks may use them
	if c.nested.HasInside("") {
		return
	}
	if s.deadline.IsZero() {
		s.deadline = c.now.Add(acknowledgeTimeout)
	}
	if owed && c.attached && !s.exit.Removed && c.now.Before(s.deadline) {
		return
	}
	s.exited = true
	c.emit(s.exit)
}

// fireTimers steps all tasks and executors whose deadline has passed, and starts the checks that
// are due.
func (c *Core) fireTimers() {
	c.fireExecutors()
	for _, e := range c.live {
		for ev, ok := e.life.Due(c.now); ok; ev, ok = e.life.Due(c.now) {
			c.step(e, ev)
		}
		c.fireProbes(e)
	}
}

// flush sends all updates that are due. The master also learns the newest state of a task whose
// framework has not acknowledged an earlier one, because the end of a task frees resources.
func (c *Core) flush() {
	if !c.attached {
		return
	}
	for _, e := range c.live {
		if e.framework.removed {
			continue
		}
		if u, ok := e.stream.Due(c.now); ok {
			c.send(e, u, false)
		} else if e.stream.Ahead() {
			u, _ := e.stream.Head()
			c.send(e, u, true)
		}
	}
	for _, o := range c.operations.Due(c.now) {
		c.emit(sendOperation(o))
	}
}

func (c *Core) agentID() string { return c.agent.GetId().GetValue() }

func (c *Core) emit(e Effect) { c.effects = append(c.effects, e) }

func (c *Core) trace(l Level, message string, attrs ...Attr) {
	c.emit(Trace{trace.Line{Level: l, Message: message, Attrs: attrs}})
}
