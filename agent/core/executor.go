package core

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/launch"
	"mezzo/agent/nested"
	"mezzo/agent/task"
	"mezzo/agent/updates"
	"mezzo/api/bounds"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
	"mezzo/api/secrets"
	"mezzo/internal/errs"
	"mezzo/isolator"
)

// executor runs tasks: a framework's own executor in its container, or, for task groups, the agent
// itself, which runs each task in a container of its own.
type executor struct {
	framework *framework       // the framework that the executor belongs to
	info      *v1.ExecutorInfo // the executor's description from the master
	arrived   int64            // arrival number, unique among all tasks and executors

	group     bool            // the agent itself acts as this executor, to run task groups
	container container       // its container; for a task group only a name, in which containers can be nested
	limits    isolator.Limits // the executor's own limits, without those of its tasks
	plan      *launch.Plan    // the container's plan; set from arrival until launch, nil for groups

	life     *task.Executor      // the executor's state machine; nil for groups
	attached bool                // it is subscribed
	early    *ExecutorSubscribed // its subscription, if that came before Launched
	tasks    []*entry            // tasks that have not ended, or whose container exists, in order of arrival
	given    bool                // it was sent a task
	exit     int32               // exit status as wait(2) reports it; -1 if not known

	unsaved   bool // it is listed in Core.unsaved
	forgotten bool // its record is to be removed
}

func (x *executor) id() string { return x.info.GetExecutorId().GetValue() }

func (x *executor) attrs(more ...Attr) []Attr {
	return append([]Attr{
		{"framework_id", x.framework.id()}, {"executor_id", x.id()}, {"container_id", string(x.container.id)},
	}, more...)
}

// usable reports whether the executor accepts new tasks.
func (x *executor) usable() bool {
	if x.group {
		return true
	}
	s := x.life.State
	return s != task.ExecutorAborting && s != task.ExecutorEnding && s != task.ExecutorGone
}

func (x *executor) grace(of Config) time.Duration {
	if g := x.info.GetShutdownGracePeriod(); g != nil {
		return durationFromNanos(g.GetNanoseconds())
	}
	return of.ShutdownGrace
}

// sum returns what the executor's container may use: its own limits and those of its tasks.
func (x *executor) sum() isolator.Limits {
	s := x.limits
	for _, e := range x.tasks {
		s = s.Add(e.limits)
	}
	return s
}

// findExecutor returns f's executor of that id, or nil.
func (f *framework) findExecutor(id string) *executor {
	for _, x := range f.executors {
		if x.id() == id {
			return x
		}
	}
	return nil
}

// newExecutor makes an executor that has no task yet, and plans its container; refusal says
// why it can never run here. startExecutor must follow, unless it was refused.
func (c *Core) newExecutor(f *framework, info *v1.ExecutorInfo, group bool, values secrets.Values) (x *executor, refusal error) {
	c.lastArrived = max(c.lastArrived+1, c.now.UnixNano())
	x = &executor{
		framework: f, info: info, container: container{id: containerID(c.cfg.NewID()), agent: ids.AgentID(c.agentID())},
		group: group, arrived: c.lastArrived, exit: -1,
	}
	if !group {
		x.life, x.container.exists = task.NewExecutor(c.cfg.ExecutorRegistrationTimeout), true
	}
	return x, c.describeExecutor(x, values)
}

// describeExecutor finds out what the executor may use, and plans its container if it has
// one. values is nil after a restart.
func (c *Core) describeExecutor(x *executor, values secrets.Values) (err error) {
	if x.group {
		x.limits, err = launch.Limits(asTask(x.info))
		return err
	}
	p, err := c.planExecutor(x, values)
	x.limits = p.Spec.Limits
	if err == nil {
		x.plan = &p
	}
	return err
}

func (c *Core) startExecutor(x *executor) {
	c.addExecutor(x)
	c.save(x)
	c.trace(Info, "executor starts", x.attrs()...)
}

func (c *Core) addExecutor(x *executor) {
	x.framework.executors = append(x.framework.executors, x)
	c.containers[x.container.id] = x
}

// launchExecutor asks for the container of a framework's own executor.
func (c *Core) launchExecutor(x *executor) {
	p := x.plan
	if x.plan = nil; p == nil { // an earlier process planned it
		again, err := c.planExecutor(x, nil)
		if err != nil {
			x.launchFailed(c, LaunchFailed{Container: x.container.id, Err: err})
			return
		}
		p = &again
	}
	if p.Forgotten {
		x.launchFailed(c, LaunchFailed{Container: x.container.id, Err: fmt.Errorf("%s: %w", forgotten, errs.Unavailable)})
		return
	}
	p.Spec.Limits = x.sum()
	c.emit(Launch{Container: x.container.id, Owner: x.owner(), Run: x.run(), Plan: *p, DiskBytes: x.diskBytes()})
}

func (x *executor) owner() Owner {
	return Owner{Framework: ids.FrameworkID(x.framework.id()), Executor: ids.ExecutorID(x.id()), Limits: x.sum()}
}

// queueTask hands a task to its executor x, which is started if it is new.
func (c *Core) queueTask(e *entry, x *executor) {
	isNew := c.containers[x.container.id] == nil
	if isNew {
		c.startExecutor(x)
	}
	e.executor = x
	x.tasks = append(x.tasks, e)
	c.step(e, task.Queue{})
	switch {
	case x.group || !x.usable():
		c.step(e, task.Lost{End: task.End{
			State: c.dropped(e.framework), Reason: v1.TaskStatus_REASON_EXECUTOR_TERMINATED.Enum(), Message: "Executor is ending",
		}})
	case isNew:
		c.launchExecutor(x)
	default:
		c.emit(Resize{x.container.id, x.sum()})
		c.giveTasks(x)
	}
}

// dropped returns the state for a task that never started. It depends on the framework's capabilities.
func (c *Core) dropped(f *framework) v1.TaskState {
	if f.has(v1.FrameworkInfo_Capability_PARTITION_AWARE) {
		return v1.TaskState_TASK_DROPPED
	}
	return v1.TaskState_TASK_LOST
}

// giveTasks sends a subscribed executor the tasks that wait for it.
func (c *Core) giveTasks(x *executor) {
	if !x.attached || x.life.State != task.ExecutorRunning {
		return
	}
	for _, e := range x.tasks {
		if e.life.State() == task.Queued {
			c.step(e, task.Give{})
			c.sendLaunch(x, e)
		}
	}
}

func (c *Core) sendLaunch(x *executor, e *entry) {
	info := e.forExecutor(x.info)
	if info == nil {
		c.loseForgotten(e)
		return
	}
	if !x.given {
		x.given = true
		c.save(x)
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_LAUNCH.Enum(), Launch: &wire.Event_Launch{Task: info}}})
}

func (c *Core) sendKill(x *executor, e *entry, grace *time.Duration) {
	kill := &wire.Event_Kill{TaskId: e.info.GetTaskId()}
	if grace != nil {
		kill.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(grace.Nanoseconds())}}
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_KILL.Enum(), Kill: kill}})
}

// ExecutorContainer returns the container of a framework's own executor.
//
// Errors: errs.NotFound.
func (c *Core) ExecutorContainer(f ids.FrameworkID, id ids.ExecutorID) (container ids.ContainerID, subscribed bool, err error) {
	if fw := c.findFramework(f); fw == nil {
		return "", false, fmt.Errorf("framework %q: %w", f, errs.NotFound)
	} else if x := fw.findExecutor(string(id)); x != nil && !x.group && x.life.State != task.ExecutorGone {
		return x.container.id, x.attached, nil
	}
	return "", false, fmt.Errorf("executor %q of framework %q: %w", id, f, errs.NotFound)
}

// subscribed answers an executor that subscribes. The executor learns its identity, the tasks that
// did not reach it, and what it was asked to kill; the agent takes the updates that it missed.
func (c *Core) subscribed(ev ExecutorSubscribed) {
	x := c.executorIn(ev.Container)
	if x == nil || x.group || x.life.State == task.ExecutorStarting || x.life.State == task.ExecutorAborting {
		if x != nil && !x.group { // the subscription arrived before Launched
			x.early = &ev
		}
		return
	}
	x.attached = true
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{
		ExecutorInfo: x.info, FrameworkInfo: x.framework.info, AgentInfo: c.agent, ContainerId: x.container.id.Proto(),
	}}})
	c.stepExecutor(x, task.ExecutorSubscribed, 0)
	for _, s := range ev.Updates {
		s = bounds.ShortStatus(s) // an earlier version may have accepted it
		if err := c.CheckUpdate(x.container.id, s); err != nil {
			c.trace(Warn, "ignored an executor's update", x.attrs(Attr{"task_id", s.GetTaskId().GetValue()}, Attr{"err", err.Error()})...)
			continue
		}
		c.updateFrom(x, s)
	}
	for _, e := range x.tasks {
		if e.life.State() != task.Given {
			continue
		}
		knows := slices.ContainsFunc(ev.Tasks, func(t *v1.TaskInfo) bool { return t.GetTaskId().GetValue() == e.id() })
		if !knows && len(e.statuses) == 0 { // it was sent and lost
			c.sendLaunch(x, e)
		}
		if e.killing {
			c.sendKill(x, e, nil)
		}
	}
	c.giveTasks(x)
}

func (c *Core) detached(ev ExecutorDetached) {
	if x := c.executorIn(ev.Container); x != nil {
		x.attached, x.early = false, nil
		c.trace(Info, "executor's stream ended", x.attrs()...)
	}
}

// CheckUpdate refuses a status update that an executor can't send.
//
// Errors: errs.Invalid.
func (c *Core) CheckUpdate(container ids.ContainerID, s *v1.TaskStatus) error {
	x := c.executorIn(container)
	if x == nil {
		return fmt.Errorf("there is no such executor: %w", errs.Invalid)
	}
	if _, err := updates.ParseUUID(s.GetUuid()); err != nil {
		return err
	}
	switch s.GetState() {
	case v1.TaskState_TASK_STAGING, v1.TaskState_TASK_UNREACHABLE, v1.TaskState_TASK_UNKNOWN, v1.TaskState_TASK_GONE_BY_OPERATOR:
		return fmt.Errorf("an executor does not see a task in state %s: %w", s.GetState(), errs.Invalid)
	default:
	}
	e := x.task(s.GetTaskId())
	if e == nil {
		return fmt.Errorf("executor %q was given no task %q: %w", x.id(), s.GetTaskId().GetValue(), errs.Invalid)
	}
	if id, _ := updates.ParseUUID(s.GetUuid()); e.life.State() == task.Done || e.stream.Seen(id) {
		return nil // it will be ignored
	}
	if err := bounds.CheckStatus(s); err != nil {
		return err
	}
	if err := e.checkPending(s); err != nil && !task.Terminal(s.GetState()) {
		return fmt.Errorf("task %q: %w; send it again when the framework has acknowledged some", e.id(), err)
	}
	return nil
}

// checkPending refuses an update if it would exceed the limit on updates that the framework has not
// acknowledged.
//
// Errors: errs.Exhausted.
func (e *entry) checkPending(s *v1.TaskStatus) error {
	count, bytes := 1, proto.Size(s)
	for _, o := range e.framework.tasks {
		count += o.stream.Pending()
		bytes += o.stream.Bytes()
	}
	return bounds.Pending.CheckSum(count, bytes)
}

// task returns a task that was sent to the executor, live or completed; nil if there is none.
func (x *executor) task(id *v1.TaskID) *entry {
	if e := x.framework.find(ids.TaskID(id.GetValue())); e != nil && e.executor == x {
		if e.life.State() == task.Queued {
			return nil
		}
		return e
	}
	for _, e := range x.framework.completed {
		if e.executor == x && e.id() == id.GetValue() {
			return e
		}
	}
	return nil
}

// updateFrom takes a status update of an executor, and acknowledges it once it is saved. An update
// after the task's end is acknowledged and dropped, as in Mesos: executors may report an end
// twice.
func (c *Core) updateFrom(x *executor, s *v1.TaskStatus) {
	e := x.task(s.GetTaskId())
	id, err := updates.ParseUUID(s.GetUuid())
	if e == nil || err != nil {
		return // it was checked
	}
	if e.life.State() != task.Done && !e.stream.Seen(id) {
		if e.checkPending(s) != nil { // it is the task's end: CheckUpdate refuses all others
			s = bounds.CutStatus(s)
		}
		full := proto.CloneOf(s)
		full.AgentId, full.ExecutorId = e.info.GetAgentId(), x.info.GetExecutorId()
		if full.Timestamp == nil {
			full.Timestamp = proto.Float64(unixSeconds(c.now))
		}
		if full.Source == nil {
			full.Source = v1.TaskStatus_SOURCE_EXECUTOR.Enum()
		}
		if full.ContainerStatus == nil {
			full.ContainerStatus = c.containerStatus(e)
		}
		c.step(e, task.Reported{State: s.GetState()})
		e.secrets = nil // the executor has the task
		c.record(e, full, id, task.Update{State: s.GetState(), Reason: full.Reason, Message: full.GetMessage()})
		c.overIfDone(e)
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_ACKNOWLEDGED.Enum(), Acknowledged: &wire.Event_Acknowledged{
		TaskId: e.info.GetTaskId(), Uuid: s.GetUuid(),
	}}})
}

func (c *Core) messageScheduler(ev ExecutorMessage) {
	x := c.executorIn(ev.Container)
	if x == nil || !c.attached {
		return // best effort
	}
	c.emit(Send{&link.FromAgent{Message: &link.FromAgent_ExecutorMessage{ExecutorMessage: &link.ExecutorMessage{
		FrameworkId: x.framework.info.GetId(), ExecutorId: x.info.GetExecutorId(), Data: ev.Data,
	}}}})
}

// messageExecutor passes a message of the scheduler on to its executor.
func (c *Core) messageExecutor(m *link.ExecutorMessage) {
	f := c.findFramework(ids.FrameworkID(m.GetFrameworkId().GetValue()))
	if f == nil {
		return
	}
	if x := f.findExecutor(m.GetExecutorId().GetValue()); x != nil && !x.group {
		c.emit(ToExecutor{x.container.id, &wire.Event{
			Type: wire.Event_MESSAGE.Enum(), Message: &wire.Event_Message{Data: m.GetData()},
		}})
	}
}

// shutdownExecutor ends an executor because the master asks for it.
func (c *Core) shutdownExecutor(m *link.ShutdownExecutor) {
	f := c.findFramework(ids.FrameworkID(m.GetFrameworkId().GetValue()))
	if f == nil || f.findExecutor(m.GetExecutorId().GetValue()) == nil {
		c.trace(Info, "ignored the shutdown of an unknown executor", Attr{"executor_id", m.GetExecutorId().GetValue()})
		return
	}
	x := f.findExecutor(m.GetExecutorId().GetValue())
	c.endExecutor(x, x.grace(c.cfg), task.End{Message: "The executor was shut down"})
}

// endExecutor ends an executor. The tasks of a group end as end says.
func (c *Core) endExecutor(x *executor, grace time.Duration, end task.End) {
	if !x.group {
		c.stepExecutor(x, task.ExecutorShutdown, grace)
		return
	}
	for _, e := range slices.Clone(x.tasks) {
		c.step(e, c.shutdownKill(e, end))
	}
}

// stepExecutor applies an event to the executor's state machine and performs the resulting effects.
func (c *Core) stepExecutor(x *executor, kind task.ExecutorKind, grace time.Duration) {
	c.save(x)
	from := x.life.State
	effects, err := x.life.Step(c.now, kind, grace)
	if err != nil {
		c.trace(Warn, "event out of turn", x.attrs(Attr{"err", err.Error()})...)
		return
	}
	for _, effect := range effects {
		switch effect := effect.(type) {
		case task.Action:
			c.act(&x.container, effect)
		case task.AskShutdown:
			c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_SHUTDOWN.Enum()}})
			if !x.attached {
				c.act(&x.container, task.SendTERM)
			}
		}
	}
	if to := x.life.State; to != from {
		c.trace(Debug, "executor moved", x.attrs(Attr{"from", from.String()}, Attr{"to", to.String()})...)
	}
}

// loseTasks ends all tasks of an executor that has ended.
func (c *Core) loseTasks(x *executor, end task.End) {
	for _, e := range slices.Clone(x.tasks) {
		c.step(e, task.Lost{End: end})
		c.overIfDone(e)
	}
}

func (x *executor) fullID() *v1.ContainerID { return x.container.id.Proto() }

func (x *executor) exists() bool { return x.group || x.container.exists }

func (x *executor) inside() nested.Place {
	return nested.Place{
		Within: x.container.id, InGroup: x.group, Outermost: x.container.id,
		Framework: ids.FrameworkID(x.framework.id()), Executor: ids.ExecutorID(x.id()),
	}
}

// runs reports whether another container can be nested in the executor's. That of a task group
// is there as long as a task of the group runs.
func (x *executor) runs() bool {
	if x.group {
		return slices.ContainsFunc(x.tasks, (*entry).runs)
	}
	s := x.life.State
	return x.container.exists && (s == task.ExecutorRegistering || s == task.ExecutorRunning || s == task.ExecutorEnding)
}

func (x *executor) launched(c *Core, ev Launched) {
	x.container.pid = ev.PID
	c.stepExecutor(x, task.ExecutorLaunched, 0)
	c.trace(Info, "executor runs", x.attrs()...)
	if ev := x.early; ev != nil {
		x.early = nil
		c.subscribed(*ev)
	}
}

func (x *executor) launchFailed(c *Core, ev LaunchFailed) {
	c.stepExecutor(x, task.ExecutorLaunchFailed, 0)
	c.counters.LaunchErrors++
	c.loseTasks(x, task.End{
		State: v1.TaskState_TASK_FAILED, Reason: v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED.Enum(),
		Message: fmt.Sprintf("Launch of executor %q, %s, failed: %s", x.id(), launch.Describe(asTask(x.info)), errs.Text(ev.Err)),
	})
	x.container.exists = false
	c.retireExecutor(x)
}

func (x *executor) exited(c *Core, exit task.Exited) {
	c.stepExecutor(x, task.ExecutorExited, 0)
	x.attached = false
	if x.exit = -1; !exit.Unknown {
		x.exit = task.WaitStatus(exit.Code)
	}
	end := exit.Verdict()
	if x.life.End.Reason != nil {
		end = x.life.End
	}
	c.trace(Info, "executor ended", x.attrs(Attr{"message", end.Message})...)
	state := v1.TaskState_TASK_FAILED
	if isPreempted(end.Reason) {
		state = x.framework.preempted()
	}
	c.loseTasks(x, task.End{State: state, Reason: end.Reason, Message: end.Message})
}

func (x *executor) destroyed(c *Core) {
	x.container.exists = false
	c.retireExecutor(x)
}

// overIfDone removes a task from its executor once the task has ended and its container is gone.
func (c *Core) overIfDone(e *entry) {
	x := e.executor
	if x == nil || e.life.State() != task.Done || e.container.exists || !slices.Contains(x.tasks, e) {
		return
	}
	x.tasks = without(x.tasks, e)
	switch {
	case x.group:
		c.retireExecutor(x)
	case x.life.State == task.ExecutorRunning || x.life.State == task.ExecutorRegistering:
		c.emit(Resize{x.container.id, x.sum()})
		if !x.given && len(x.tasks) == 0 { // it was started for nothing
			c.endExecutor(x, x.grace(c.cfg), task.End{})
		}
	case x.life.State == task.ExecutorStarting && len(x.tasks) == 0:
		c.endExecutor(x, 0, task.End{})
	}
}

// retireExecutor forgets an executor once it has no container and no tasks, and reports that to
// the master.
func (c *Core) retireExecutor(x *executor) {
	if x.container.exists || len(x.tasks) > 0 || c.executorIn(x.container.id) != x {
		return
	}
	if c.nested.HasInside(x.container.id) { // of a group without tasks; the last to end calls this again
		c.perform(c.nested.EndInside(x.container.id))
		return
	}
	if x.group {
		x.exit = 0
	}
	delete(c.containers, x.container.id)
	x.framework.executors = without(x.framework.executors, x)
	x.forgotten = true
	c.save(x)
	c.sendExited(x.framework, x.info.GetExecutorId(), x.exit)
	c.completeIfIdle(x.framework)
}

// sendExited reports the end of an executor. A master that misses it learns it from the next Hello.
func (c *Core) sendExited(f *framework, id *v1.ExecutorID, status int32) {
	if c.attached && !f.removed {
		c.emit(Send{&link.FromAgent{Message: &link.FromAgent_ExecutorExited{ExecutorExited: &link.ExecutorExited{
			FrameworkId: f.info.GetId(), ExecutorId: id, Status: status,
		}}}})
	}
}

// fireExecutors steps all executors whose deadline has passed.
func (c *Core) fireExecutors() {
	for _, f := range c.frameworks {
		for _, x := range slices.Clone(f.executors) {
			if !x.group && x.life.Overdue(c.now) {
				c.stepExecutor(x, task.ExecutorOverdue, 0)
			}
		}
	}
}
