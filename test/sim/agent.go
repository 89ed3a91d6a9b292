package sim

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/core"
	"mezzo/agent/progress"
	"mezzo/agent/qos/eviction"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/checkpoint"
	"mezzo/api/wire/condition"
	"mezzo/api/wire/features"
	"mezzo/api/wire/link"
)

// agent is one process of an agent. It stands in for the loop and the journal of package agent.
type agent struct {
	*process
	w      *world     // the world that it is in
	host   *machine   // its machine
	core   *core.Core // makes all decisions
	routes *router    // its part of the cluster network
	uplink *attempt   // nil while it is detached
	wake   alarm
	policy *eviction.Policy
	steps  map[string]*step // on volumes, by ID

	progress progress.Tracker // has the leader's last mark
	reported uint64           // the revision of the inventory that it has last sent to a master

	changes    []change      // the records to write
	waiting    []core.Effect // the effects that wait until the records are written
	committing bool          // the loop waits for the disk
	inbox      []func()      // what has arrived meanwhile
	stopping   bool          // the loop has ended, and the process waits for the master to save its announcement

	conditions []*condition.Condition // as it reports them
	powerOff   func()                 // ends that shutdown
}

func startAgent(m *machine) {
	scalar := func(name string, amount float64) *v1.Resource {
		return &v1.Resource{Name: &name, Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: &amount}}
	}
	a := &agent{process: newProcess(m.w.clock), w: m.w, host: m, steps: map[string]*step{}, policy: eviction.NewPolicy(caps)}
	m.agent, a.progress = a, progress.Load(m.disk.progress)
	m.seeAll()
	has := []*v1.Resource{scalar("cpus", machineCPUs), scalar("mem", machineMemMB), scalar("disk", 1<<20)}
	if m.w.story.hasReuser() {
		has = append(has, resources.MustParse("ports:[31000-31007]").Proto()...)
	}
	a.core = core.New(core.Config{
		Agent:   &v1.AgentInfo{Id: m.disk.agentID, Hostname: &m.name, Port: new(int32(5051)), Resources: has},
		Address: m.ip + ":5051", IP: m.ip, NewID: m.chance.id, ShutdownGrace: 5 * time.Second, WorkDir: "/var/lib/mezzo",
		CheckURIs: func([]*v1.CommandInfo_URI) error { return nil }, MaxCompletedFrameworks: 2, MaxCompletedTasksPerFramework: 2,
		Lending: &lending,
	})
	a.wake = alarm{owner: a.process, ring: func() { a.tell(core.Tick{}) }}
	a.routes = newRouter(a)
	a.post(a.recover)
	a.every(sampleInterval, a.sample)
	a.setCondition(condition.CheckFailing, m.faults.checkFails > 0)
	a.every(time.Second, a.checkHealth)
	startLinker(a)
}

// recover restores the core from the disk, and destroys the containers that it does not expect.
func (a *agent) recover() {
	m := a.host
	r, converted := m.disk.load(a.w)
	a.w.must(a.core.RestoreReservations(converted))
	r.Rebooted = m.disk.agentID != nil && m.disk.boot != m.boots
	var adopted []*container
	for i := range r.Tasks {
		t := &r.Tasks[i]
		if left := t.Life.GetRemaining(); left != nil { // The clock may have stepped, so the uptime counts, as in package agent.
			t.Life.Deadline = m.now().UnixNano() + left.GetNanos() - (int64(a.w.elapsed) - left.GetSinceBoot())
		}
		c := m.container(ids.ContainerID(t.Task.GetContainerId()))
		if c != nil && c.started && t.Life.GetContainerMayExist() && t.Life.GetCompletedAt() == 0 {
			t.Found, t.Networks = true, c.networks
			adopted = append(adopted, c)
		}
	}
	for _, c := range m.containers {
		if !slices.Contains(adopted, c) {
			c.stop()
		}
	}
	m.containers = adopted
	a.routes.restore()
	effects, problems := a.core.Recover(a.host.now(), r)
	for _, err := range problems {
		a.w.must(err)
	}
	a.routes.syncEndpoints()
	a.enqueue(effects)
}

// post makes the loop run a job.
func (a *agent) post(job func()) {
	if a.stopping {
		return
	}
	if a.committing {
		a.inbox = append(a.inbox, job)
		return
	}
	job()
	a.flush()
}

// tell passes an event to the core.
func (a *agent) tell(ev core.Event) { a.post(func() { a.step(ev) }) }

func (a *agent) step(ev core.Event) { a.enqueue(a.core.Step(a.host.now(), ev)) }

func (a *agent) enqueue(effects []core.Effect) {
	for _, effect := range effects {
		switch e := effect.(type) {
		case core.Save:
			c := change{key: e.Key}
			if life, ok := e.Record.(*checkpoint.Life); ok && life.GetRemaining() != nil {
				life.Remaining.SinceBoot = int64(a.w.elapsed)
			}
			if e.Record != nil {
				c.value = a.w.encode(e.Record)
			}
			a.changes = append(a.changes, c)
		case core.Trace:
			a.w.logLine("agent", a.host, e.Line)
		default:
			a.waiting = append(a.waiting, e)
		}
	}
}

// flush saves the changes, and then performs the effects that wait for them.
func (a *agent) flush() {
	if len(a.changes) > 0 {
		a.committing = true
		a.w.notice("sync", a.host)
		a.after(a.host.chance.between(200*time.Microsecond, 50*time.Millisecond), a.committed)
		return
	}
	for _, e := range a.waiting {
		if !a.routes.holds(e) {
			a.perform(e)
		}
	}
	a.waiting = a.waiting[:0]
	for _, e := range a.routes.sync() {
		a.perform(e)
	}
	due, ok := a.core.NextWake()
	a.wake.follow(a.host.trueTime(due), ok)
}

func (a *agent) committed() {
	a.host.disk.apply(a.changes)
	a.saveProgress(true /* hasChanges */)
	a.changes, a.committing = nil, false
	a.flush()
	inbox := a.inbox
	a.inbox = nil
	a.post(func() {
		for _, job := range inbox {
			job()
		}
	})
}

func (a *agent) saveProgress(hasChanges bool) {
	if value := a.progress.Value(hasChanges); value != nil {
		a.host.disk.progress = value
		a.progress.Saved()
	}
}

// interruptCommit decides whether a commit reaches the disk if the process dies during it.
func (a *agent) interruptCommit() {
	if a.host.chance.oneIn(2) {
		a.host.disk.apply(a.changes)
		a.saveProgress(len(a.changes) > 0)
	}
}

func (a *agent) perform(effect core.Effect) {
	switch e := effect.(type) {
	case core.Send:
		a.send(e.Message)
	case core.Launch:
		launch(a, e)
	case core.Adopt:
		a.host.container(e.Container).watch(a)
	case core.Act:
		act(a, e)
	case core.Resize:
		resize(a, e)
	case core.Probe:
		check(a, e)
	case core.CheckPorts:
		checkPorts(a, e)
	case core.Volumes: // persistent volumes have no data here
	case core.Ended:
		a.host.disk.history[e.Task.Info.GetTaskId().GetValue()] = true
	case core.Exit:
		if e.Removed && a.w.story.has("take-down", "mark-gone") {
			a.exitRemoved()
			return
		}
		if a.powerOff == nil {
			a.w.fail(Broken, "the agent on %s exits: %s", a.host.name, e.Why)
		}
		a.after(time.Millisecond, a.powerOff)
	default:
		a.w.fail(Broken, "the simulation lacks the agent's effect %T", e)
	}
}

func (a *agent) send(m *link.FromAgent) {
	if a.uplink != nil {
		a.uplink.send(m)
	}
}

func (a *agent) hello() *link.Hello {
	h := a.core.Hello()
	h.Routes, h.Features, h.Generation = a.routes.resume(), features.Link.Handshake(""), 1
	h.Beats, h.UptimeMillis = true, a.host.uptime().Milliseconds()
	h.Conditions, h.Mark = a.conditions, a.progress.ForHello()
	h.Disk, a.reported = a.host.describeDisk(), a.host.disk.revision
	if change := a.w.options.Hello; change != nil {
		change(h)
	}
	return h
}

func (a *agent) attached(at *attempt, w *link.Welcome) {
	a.host.disk.agentID, a.host.disk.boot = proto.CloneOf(w.GetAgentId()), a.host.boots
	if d, id := &a.host.disk, w.GetAgentId().GetValue(); !slices.Contains(d.agents, id) {
		d.agents = append(d.agents, id)
	}
	a.post(func() {
		a.uplink = at
		a.reportDisk()
		a.reportConditions()
		a.routes.attached()
		a.step(core.Attached{Welcome: w})
	})
}

func (a *agent) received(m *link.FromMaster) {
	if u := m.GetRoutes(); u != nil {
		a.routes.update(u)
		return
	}
	if m.GetPing() != nil {
		a.progress.Tick(a.w.now, false /* hasVolumes */)
		a.saveProgress(false /* hasChanges */)
	}
	a.step(core.Message{Message: m})
}

// stop announces a restart, and calls exit when the master has closed the stream, or after a second.
func (a *agent) stop(exit func()) {
	a.post(func() {
		if a.uplink == nil {
			a.after(0, exit)
		} else {
			a.send(&link.FromAgent{Message: &link.FromAgent_Restart{Restart: &link.Restart{}}})
			a.uplink.stream.peer.broken = exit
			a.after(time.Second, exit)
		}
		a.stopping = true
	})
}

// shutDown stops all tasks, and then calls powerOff.
func (a *agent) shutDown(powerOff func()) {
	a.post(func() {
		a.powerOff = powerOff
		a.setCondition(condition.ShuttingDown, true)
		a.step(core.MachineShutdown{Limit: 20 * time.Second})
	})
}

func (a *agent) reportConditions() {
	if a.conditions != nil { // The Hello may be older.
		a.send(&link.FromAgent{Message: &link.FromAgent_Conditions{Conditions: &link.Conditions{Conditions: a.conditions}}})
	}
}

func (a *agent) detached() {
	a.w.logf("agent %s: detached", a.host.name)
	a.uplink = nil
	a.routes.detached()
	a.step(core.Detached{})
}
