package core

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/agent/core/nested"
	"mezzo/agent/core/operation"
	"mezzo/agent/core/task"
	"mezzo/agent/launch"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/internal/timers"
	"mezzo/internal/trace"
)

// Config holds the agent's settings and the functions that a Core depends on.
type Config struct {
	Agent    *v1.AgentInfo   // the description that the agent registers with; includes its ID once it has one
	Version  string          // the agent's version, sent in each Hello
	Platform string          // that of the images that it runs, such as "linux/amd64"; sent in each Hello
	MaxTasks int32           // the master enforces it; sent in each Hello
	Address  string          // address of the agent's HTTP API, "ip:port"
	IP       string          // address reported for tasks, which use the host's network
	NewID    func() [16]byte // returns a unique ID for a container or a status update
	// ExecutorEndpoint is the address of the same API for custom executors. It outlasts changes of Address.
	ExecutorEndpoint string
	// Token signs the token of a container, which gives access to its part of the agent's API. It is nil
	// if there are no tokens.
	Token func(access.Container) string

	ShutdownGrace time.Duration // longest grace period of tasks that end with their framework or the agent
	// How long an executor may take to subscribe after its container has started, and to resubscribe
	// after the agent has restarted.
	ExecutorRegistrationTimeout, ExecutorReregistrationTimeout time.Duration

	// The following fields are used to plan containers (see plan.go).
	WorkDir      string                            // absolute path
	Permit       launch.Permit                     // what tasks may ask for beyond the defaults
	Environment  map[string]string                 // default environment variables of tasks and executors
	LibmesosPath string                            // path of libmesos.so; empty if there is none
	CheckURIs    func([]*v1.CommandInfo_URI) error // refuses URIs that can't be fetched

	// Beat is a time in the past. The shell wakes up at each whole second after it anyway. It may be zero.
	Beat time.Time
	// KeepResults is how long the shell keeps the sandbox of a job that has succeeded. If it is 0, statuses say nothing about that.
	KeepResults time.Duration

	MaxCompletedFrameworks        int // how many completed frameworks the agent remembers
	MaxCompletedTasksPerFramework int // how many completed tasks it remembers for each framework

	// MemDetected says that the memory in Agent comes from the machine, and not from the operator. It can be less than at the last
	// start, after an upgrade or with more huge pages. The core then keeps as much as its tasks and reservations already have.
	MemDetected bool

	Lending *Lending // nil if the agent offers no revocable resources
}

// Core is the state machine of an agent. The shell (package mezzo/agent, which does all I/O) passes
// each event to Step and performs the effects that Step returns. View and Hello read the state. A
// Core is not safe for concurrent use.
type Core struct {
	cfg      Config         // the configuration given to New
	agent    *v1.AgentInfo  // the agent's description, with operations applied to its resources; replaced, never changed
	master   *v1.MasterInfo // the last master that welcomed the agent; nil before the first
	attached bool           // there is a stream to the master. While false, nothing is sent.
	stopping *stopping      // nil until the agent begins to shut down
	rebooted bool           // true only during a Recover that follows a reboot

	diskShort bool // as in the latest DiskChecked

	// Every framework is in exactly one of these lists.
	frameworks []*framework // frameworks with live tasks or executors, in order of arrival
	completed  []*framework // frameworks without any, the oldest first; at most MaxCompletedFrameworks

	// A task is live until its container is gone and its last status update is acknowledged.
	live       []*taskEntry                    // all live tasks, in order of arrival
	containers map[ids.ContainerID]parentOwner // all live tasks, executors and task groups, by their container
	nested     *nested.Tree                    // nested and standalone containers, launched through the API
	operations operation.Tracker               // operation statuses that the master has not acknowledged
	lender     *lender                         // nil unless Config.Lending is set
	counters   Counters                        // totals for the metrics, since this process started

	completedBytes int          // the sum over all frameworks; at most maxCompletedBytes between steps
	statusSpace    *ledger.Pool // see chargeStatuses

	lastArrived int64            // the newest number given to a task or an executor; see nextArrival
	unsaved     []checkpointable // objects whose records on disk are out of date, each once; empty between steps

	// These say which tasks and executors a step must look at; see agenda.go. Both lists are empty between steps, except after Recover.
	timers           timers.Queue
	touchedTasks     []*taskEntry
	touchedExecutors []*executor

	changedContainers map[ids.ContainerID]bool // see TakeChangedContainers

	now     time.Time // time of the current Step
	effects []Effect  // effects of the current Step, in order
}

// acknowledgeTimeout is how long a stopping agent waits for outstanding acknowledgements after its
// last container is gone. It is short because a connected framework acknowledges immediately.
const acknowledgeTimeout = time.Second

// stopping is the state of an agent that is shutting down.
type stopping struct {
	exit     Exit      // the effect to emit at the end
	deadline time.Time // when to stop waiting for the last acknowledgements; zero while a container exists
	exited   bool      // exit was emitted
	shutdown *shutdown // nil unless the machine shuts down
}

// New creates a Core without any tasks. After an agent restart, call RestoreReservations and Recover
// before the first Step.
func New(cfg Config) *Core {
	return &Core{
		cfg: cfg, agent: cfg.Agent, containers: make(map[ids.ContainerID]parentOwner),
		nested: nested.New(), statusSpace: ledger.NewPool(statusLimit), lender: newLender(cfg.Lending),
	}
}

// Step applies an event that happened at time now, and returns the effects that the shell must
// perform, in order. The Save effects for frameworks, tasks, executors and containers come first, so
// that a change is on disk before anything acts on it.
func (c *Core) Step(now time.Time, ev Event) []Effect {
	c.now, c.effects = now, nil
	switch ev := ev.(type) {
	case Attached:
		c.attach(ev.Welcome)
	case Detached:
		c.attached = false
		c.touchAll(c.live)
	case DevicesFound:
		c.devicesFound(ev)
	case AddressChanged:
		c.cfg.Address, c.cfg.IP = ev.Address, ev.IP
	case ExecutorSubscribed:
		c.handleExecutorSubscribed(ev)
	case ExecutorDetached:
		c.handleExecutorDetached(ev)
	case ExecutorUpdate:
		if x := c.executorIn(ev.Container); x != nil {
			c.handleExecutorUpdate(x, ev.Status)
		}
	case ExecutorMessage:
		c.forwardToScheduler(ev)
	case Message:
		c.handleMessage(ev.Message)
	case Launched:
		if o := c.ownerOf(ev.Container, "launched"); o != nil {
			o.launched(c, ev)
		}
	case Progressed:
		c.handleProgress(ev)
	case LaunchFailed:
		if o := c.ownerOf(ev.Container, "launch failed"); o != nil {
			o.launchFailed(c, ev)
		}
	case ProcessEnded:
		if e := c.taskIn(ev.Container); e != nil {
			e.touch(c)
			e.life.NoteExit()
		}
	case Exited:
		c.noteLastVolumes(ev)
		c.noteLastCheckpoint(ev)
		c.noteTotals(ev)
		c.noteShimAtExit(ev)
		if o := c.ownerOf(ev.Container, "exited"); o != nil {
			o.exited(c, ev.Exit)
		}
	case Destroyed:
		c.destroyed(ev)
	case LaunchContainer:
		c.launchNested(ev)
	case WaitContainer:
		c.performNested(c.nested.Wait(ev.Call, ev.ID))
	case KillContainer:
		c.performNested(c.nested.Kill(ev.Call, ev.ID, ev.Signal))
	case SignalTask:
		c.signalTask(ev)
	case RemoveContainer:
		c.performNested(c.nested.Remove(ev.Call, ev.ID))
	case SandboxRemoved:
		c.performNested(c.nested.SandboxRemoved(ev.Container, ev.Err))
	case HungUp:
		c.nested.HungUp(ev.Call)
	case Stop:
		c.stop(Exit{Why: ev.Why})
	case MachineShutdown:
		c.beginShutdown(ev.Limit)
	case Probed:
		c.handleProbeResult(ev)
	case Evict:
		c.evict(ev)
	case Resized:
		if e := c.taskIn(ev.Container); e != nil {
			e.touch(c)
			e.resized(c, ev)
		}
	case VolumesChecked:
		c.volumesChecked(ev)
	case CheckpointWritten:
		c.checkpointWritten(ev)
	case RoutesChanged:
		c.routesChanged(ev)
	case PortsChecked:
		c.portsChecked(ev)
	case ShimsChecked:
		c.shimsChecked(ev)
	case DiskChecked:
		c.diskShort = ev.Short
	case Frozen:
		c.setFrozen(ev)
	case Sampled:
		if c.lender != nil {
			c.lender.Add(now, ev.Sample)
		}
	case Tick: // timers are checked below, after every event
	}
	c.advanceShutdown()
	c.fireTimers()
	c.lend()
	c.sendDueUpdates()
	c.maybeExit()
	c.reschedule()
	effects := append(c.saveEffects(), c.effects...)
	c.effects = nil
	return effects
}

// NextWake returns when the next Tick is due; false if none is.
func (c *Core) NextWake() (time.Time, bool) {
	var next earliest
	if s := c.stopping; s != nil {
		next.consider(s.deadline, !s.exited && !s.deadline.IsZero())
		next.consider(s.shutdown.nextWake())
	}
	if c.timers.Len() > 0 {
		next.consider(c.timers.Next(), true)
	}
	if c.attached {
		next.consider(c.operations.NextWake())
	}
	return next.at, next.found
}

// Hello returns the first message on a stream to a master. The message lists what the master must count on this agent, and is
// shortened if it would be too large for the master.
func (c *Core) Hello() *link.Hello {
	h := &link.Hello{Agent: c.agent, Version: c.cfg.Version, Platform: c.cfg.Platform, Address: c.cfg.Address, Capabilities: capabilities()}
	h.MaxTasks = c.cfg.MaxTasks
	for _, f := range c.frameworks {
		h.Frameworks = append(h.Frameworks, f.info)
		if f.removed { // The agent will not report the end of its tasks and executors, so no master may learn of them.
			continue
		}
		for _, x := range f.executors {
			h.Executors = append(h.Executors, bounds.ShortenExecutor(x.info))
			h.AddProof(x.proof)
		}
	}
	for _, e := range c.live {
		if e.stream.Closed() || e.framework.removed { // The master would never get an update that completes this task.
			continue
		}
		h.Tasks = append(h.Tasks, e.proto())
		h.AddProof(e.proof)
	}
	for _, o := range c.operations.All() {
		h.Operations = append(h.Operations, o.Update())
	}
	shortenHello(h, link.MaxHelloBytes-helloSlack)
	return h
}

// helloSlack is the number of bytes reserved for framing overhead when a Hello is sent.
const helloSlack = 1 << 20

// shortenHello makes h fit into maxBytes, and drops first what the master needs least. It never shortens executors and the
// resources of tasks, because the master limits those for each agent.
func shortenHello(h *link.Hello, maxBytes int) {
	if proto.Size(h) <= maxBytes {
		return
	}
	for _, o := range h.Operations {
		if s := o.GetStatus(); proto.Size(s) > bounds.KiB {
			o.Status = &v1.OperationStatus{OperationId: s.OperationId, State: s.State, Uuid: s.Uuid, AgentId: s.AgentId}
		}
	}
	for i, f := range h.Frameworks {
		h.Frameworks[i] = bounds.ShortenFramework(f)
	}
	shortenTasks(h, maxBytes)
	if proto.Size(h) > maxBytes {
		for i, t := range h.Tasks {
			h.Tasks[i] = bounds.WithoutStatuses(t)
		}
	}
}

// shortenTasks truncates the task descriptions in h until h fits into maxBytes. It halves the size
// allowed per task in each round, so the longest descriptions are cut first, and gives up at 1 KiB.
func shortenTasks(h *link.Hello, maxBytes int) {
	for perTask := bounds.MaxTaskReport; proto.Size(h) > maxBytes && perTask > bounds.KiB; perTask /= 2 {
		for i, t := range h.Tasks {
			h.Tasks[i] = bounds.ShortenTask(t, perTask)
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

// attach handles a new stream to the master. It adopts the agent ID that the master assigned, and
// makes unacknowledged updates due immediately.
func (c *Core) attach(w *link.Welcome) {
	c.agent = proto.CloneOf(c.agent)
	c.agent.Id = w.GetAgentId()
	c.master, c.attached = w.GetMaster(), true
	for _, e := range c.live {
		e.stream.Rewind()
		e.touch(c)
		if e.life.State() == task.Running && e.hasOtherIP(c.cfg.IP) { // frameworks route traffic by the IP in the newest status
			c.stepTask(e, task.StatusChanged{Reason: v1.TaskStatus_REASON_AGENT_REREGISTERED, Message: "The agent has a new IP address"})
		}
	}
	c.operations.Rewind()
	if c.lender != nil {
		c.lender.Reconnect()
	}
	c.trace(Info, "registered with master", Attr{"agent_id", c.agentID()}, Attr{"master", w.GetMaster().GetHostname()})
}

// stop begins the agent's shutdown by killing all tasks and executors. Once they are gone,
// maybeExit emits the given effect. A removal replaces a shutdown of the machine, because the tasks may now start elsewhere.
func (c *Core) stop(exit Exit) {
	if s := c.stopping; s != nil {
		if replaces := exit.Removed && s.shutdown != nil && !s.exited; !replaces {
			return
		}
	}
	c.stopping = &stopping{exit: exit}
	for _, e := range c.live {
		if e.executor == nil { // the other tasks end with their executors, below
			c.stepTask(e, c.shutdownKill(e, task.End{Message: exit.Why}))
		}
	}
	for _, f := range slices.Clone(c.frameworks) {
		for _, executor := range slices.Clone(f.executors) {
			c.endExecutor(executor, min(executor.grace(c.cfg), c.cfg.ShutdownGrace), task.End{Message: exit.Why})
		}
	}
}

// maybeExit advances the shutdown of a stopping agent. Once the containers of all tasks and
// executors are gone, it ends the standalone containers. It then waits up to acknowledgeTimeout for
// outstanding acknowledgements, if the master can still deliver them, and finally emits Exit.
func (c *Core) maybeExit() {
	s := c.stopping
	if s == nil || s.exited {
		return
	}
	awaitingAck := false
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
		// A live task without a container is only waiting for an acknowledgement. None will come if
		// the master has removed its framework.
		awaitingAck = awaitingAck || !e.framework.removed
	}
	// Standalone containers, whose parent is "", go last, because tasks may use them.
	c.performNested(c.nested.EndInside(""))
	if c.nested.HasInside("") {
		return
	}
	// No acknowledgement can arrive without a stream, or after the master has removed this agent.
	patience, mayArrive := acknowledgeTimeout, c.attached && !s.exit.Removed
	if s.shutdown != nil {
		patience, mayArrive = shutdownReportTimeout, true
	}
	if s.deadline.IsZero() {
		s.deadline = c.now.Add(patience)
	}
	if awaitingAck && mayArrive && c.now.Before(s.deadline) {
		return
	}
	s.exited = true
	c.emit(s.exit)
}

// fireTimers steps all tasks and executors whose deadline has passed, and starts the checks that
// are due.
func (c *Core) fireTimers() {
	c.timers.Fire(c.now)
	c.fireExecutorTimers()
	for _, e := range c.liveTouched() {
		for ev, ok := e.life.Due(c.now); ok; ev, ok = e.life.Due(c.now) {
			c.stepTask(e, ev)
		}
		c.fireProbes(e)
		c.checkPorts(e)
		e.followSize(c)
	}
}

// sendDueUpdates sends the task and operation updates that are due. If a task's newest state is
// queued behind an unacknowledged update, the master still receives it right away, because a
// terminal state frees resources.
func (c *Core) sendDueUpdates() {
	if !c.attached {
		return
	}
	for _, e := range c.liveTouched() {
		if e.framework.removed {
			continue
		}
		if u, ok := e.stream.Due(c.now); ok {
			c.sendUpdate(e, u, false)
		} else if e.stream.Ahead() {
			u, _ := e.stream.Head()
			c.sendUpdate(e, u, true) // true: the master already has u, and needs only the newest state sent with it
		}
	}
	for _, o := range c.operations.Due(c.now) {
		c.emit(sendOperation(o))
	}
}

// nextArrival returns a new arrival number, by which Recover restores the order of tasks and
// executors. It is the time in nanoseconds, but increases even if the clock stalls or goes back.
func (c *Core) nextArrival() int64 {
	c.lastArrived = max(c.lastArrived+1, c.now.UnixNano())
	return c.lastArrived
}

func (c *Core) agentID() string { return c.agent.GetId().GetValue() }

func (c *Core) emit(e Effect) { c.effects = append(c.effects, e) }

func (c *Core) trace(l Level, message string, attrs ...Attr) {
	c.emit(Trace{trace.Line{Level: l, Message: message, Attrs: attrs}})
}
