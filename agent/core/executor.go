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

// executor is the core's record of one executor. There are two kinds:
//   - A custom executor is a process that the framework provides. It runs in a container, subscribes
//     through the executor API, receives its tasks and reports their states.
//   - The executor of task groups (group is true) has no process. The agent does its work, and runs
//     each task in a separate container.
type executor struct {
	framework *framework       // the framework that the executor belongs to
	info      *v1.ExecutorInfo // the executor's description from the master
	arrived   int64            // arrival number, unique among all tasks and executors

	group     bool            // the agent itself acts as this executor, to run task groups
	container container       // its container; for a task group just an ID under which containers can be nested
	limits    isolator.Limits // the executor's own limits, without those of its tasks
	plan      *launch.Plan    // the container's plan; set from arrival until launch, nil for groups

	life              *task.Executor      // the executor's state machine; nil for groups
	attached          bool                // it is subscribed
	earlySubscription *ExecutorSubscribed // its subscription, if that came before Launched
	tasks             []*taskEntry        // tasks that have not ended, or whose container exists, in order of arrival
	taskSent          bool                // it was sent a task
	exitStatus        int32               // exit status as wait(2) reports it; -1 if not known

	unsaved   bool // it is listed in Core.unsaved
	forgotten bool // its record is to be removed
}

func (x *executor) id() string { return x.info.GetExecutorId().GetValue() }

func (x *executor) attrs(more ...Attr) []Attr {
	return append([]Attr{
		{"framework_id", x.framework.id()}, {"executor_id", x.id()}, {"container_id", string(x.container.id)},
	}, more...)
}

// acceptsTasks reports whether the executor accepts new tasks.
func (x *executor) acceptsTasks() bool {
	if x.group {
		return true
	}
	s := x.life.State
	return s != task.ExecutorAborting && s != task.ExecutorEnding && s != task.ExecutorGone
}

// grace returns the executor's shutdown grace period, which defaults to the agent's.
func (x *executor) grace(cfg Config) time.Duration {
	if g := x.info.GetShutdownGracePeriod(); g != nil {
		return durationFromNanos(g.GetNanoseconds())
	}
	return cfg.ShutdownGrace
}

// totalLimits returns the limits of the executor's container: its own plus those of its tasks.
func (x *executor) totalLimits() isolator.Limits {
	s := x.limits
	for _, e := range x.tasks {
		s = s.Add(e.limits)
	}
	return s
}

// findExecutor returns f's executor with the given ID, or nil.
func (f *framework) findExecutor(id string) *executor {
	for _, x := range f.executors {
		if x.id() == id {
			return x
		}
	}
	return nil
}

// newExecutor creates an executor without tasks and plans its container. If the executor can never
// run on this agent, refusal says why. The core does not track the executor until startExecutor is
// called.
func (c *Core) newExecutor(f *framework, info *v1.ExecutorInfo, group bool, values secrets.Values) (x *executor, refusal error) {
	c.lastArrived = max(c.lastArrived+1, c.now.UnixNano())
	x = &executor{
		framework: f, info: info, container: container{id: containerID(c.cfg.NewID()), agent: ids.AgentID(c.agentID())},
		group: group, arrived: c.lastArrived, exitStatus: -1,
	}
	if !group {
		x.life, x.container.exists = task.NewExecutor(c.cfg.ExecutorRegistrationTimeout), true
	}
	return x, c.prepareExecutor(x, values)
}

// prepareExecutor sets x.limits and, for a custom executor, x.plan. values holds the executor's
// secrets, and is nil after a restart.
func (c *Core) prepareExecutor(x *executor, values secrets.Values) (err error) {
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

// startExecutor registers and saves a new executor. It does not launch the container; launchExecutor
// does.
func (c *Core) startExecutor(x *executor) {
	c.addExecutor(x)
	c.markUnsaved(x)
	c.trace(Info, "executor starts", x.attrs()...)
}

func (c *Core) addExecutor(x *executor) {
	x.framework.executors = append(x.framework.executors, x)
	c.containers[x.container.id] = x
}

// launchExecutor emits the Launch effect for the container of a custom executor.
func (c *Core) launchExecutor(x *executor) {
	p := x.plan
	if x.plan = nil; p == nil { // plans are not saved, so plan again after a restart
		replanned, err := c.planExecutor(x, nil)
		if err != nil {
			x.launchFailed(c, LaunchFailed{Container: x.container.id, Err: err})
			return
		}
		p = &replanned
	}
	if p.Forgotten {
		x.launchFailed(c, LaunchFailed{Container: x.container.id, Err: fmt.Errorf("%s: %w", secretsLostMessage, errs.Unavailable)})
		return
	}
	p.Spec.Limits = x.totalLimits()
	c.emit(Launch{Container: x.container.id, Owner: x.owner(), Run: x.sandbox(), Plan: *p, DiskBytes: x.diskBytes()})
}

func (x *executor) owner() Owner {
	return Owner{Framework: ids.FrameworkID(x.framework.id()), Executor: ids.ExecutorID(x.id()), Limits: x.totalLimits()}
}

// queueTask hands a task to its executor x, which is started if it is new.
func (c *Core) queueTask(e *taskEntry, x *executor) {
	isNew := c.containers[x.container.id] == nil
	if isNew {
		c.startExecutor(x)
	}
	e.executor = x
	x.tasks = append(x.tasks, e)
	c.stepTask(e, task.Queue{})
	switch {
	case x.group || !x.acceptsTasks():
		c.stepTask(e, task.Lost{End: task.End{
			State: c.droppedState(e.framework), Reason: v1.TaskStatus_REASON_EXECUTOR_TERMINATED.Enum(), Message: "Executor is ending",
		}})
	case isNew:
		c.launchExecutor(x)
	default:
		c.emit(Resize{x.container.id, x.totalLimits()})
		c.sendQueuedTasks(x)
	}
}

// droppedState returns the state for a task that never started. It depends on the framework's capabilities.
func (c *Core) droppedState(f *framework) v1.TaskState {
	if f.hasCapability(v1.FrameworkInfo_Capability_PARTITION_AWARE) {
		return v1.TaskState_TASK_DROPPED
	}
	return v1.TaskState_TASK_LOST
}

// sendQueuedTasks sends an executor its queued tasks, if it is subscribed and running.
func (c *Core) sendQueuedTasks(x *executor) {
	if !x.attached || x.life.State != task.ExecutorRunning {
		return
	}
	for _, e := range x.tasks {
		if e.life.State() == task.Queued {
			c.stepTask(e, task.Give{})
			c.sendLaunch(x, e)
		}
	}
}

// sendLaunch sends a task to its executor, or ends the task if its secrets were lost in a restart.
func (c *Core) sendLaunch(x *executor, e *taskEntry) {
	info := e.forExecutor(x.info)
	if info == nil {
		c.dropForLostSecrets(e)
		return
	}
	if !x.taskSent {
		x.taskSent = true
		c.markUnsaved(x)
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_LAUNCH.Enum(), Launch: &wire.Event_Launch{Task: info}}})
}

func (c *Core) sendKill(x *executor, e *taskEntry, grace *time.Duration) {
	kill := &wire.Event_Kill{TaskId: e.info.GetTaskId()}
	if grace != nil {
		kill.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(grace.Nanoseconds())}}
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_KILL.Enum(), Kill: kill}})
}

// ExecutorContainer returns the container of a custom executor, and whether it is subscribed.
//
// Errors: errs.NotFound.
func (c *Core) ExecutorContainer(f ids.FrameworkID, id ids.ExecutorID) (container ids.ContainerID, isSubscribed bool, err error) {
	if fw := c.findFramework(f); fw == nil {
		return "", false, fmt.Errorf("framework %q: %w", f, errs.NotFound)
	} else if x := fw.findExecutor(string(id)); x != nil && !x.group && x.life.State != task.ExecutorGone {
		return x.container.id, x.attached, nil
	}
	return "", false, fmt.Errorf("executor %q of framework %q: %w", id, f, errs.NotFound)
}

// handleExecutorSubscribed replies with SUBSCRIBED and then makes up for any messages that were lost
// while the executor was disconnected. It applies the executor's unacknowledged updates, resends the
// tasks that the executor did not receive, repeats pending kills, and sends queued tasks.
func (c *Core) handleExecutorSubscribed(ev ExecutorSubscribed) {
	x := c.executorIn(ev.Container)
	if x == nil || x.group || x.life.State == task.ExecutorStarting || x.life.State == task.ExecutorAborting {
		if x != nil && !x.group { // the subscription arrived before Launched
			x.earlySubscription = &ev
		}
		return
	}
	x.attached = true
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{
		ExecutorInfo: x.info, FrameworkInfo: x.framework.info, AgentInfo: c.agent, ContainerId: x.container.id.Proto(),
	}}})
	c.stepExecutor(x, task.ExecutorSubscribed, 0)
	for _, s := range ev.Updates {
		s = bounds.ShortStatus(s) // an older agent version may have allowed a larger status
		if err := c.CheckUpdate(x.container.id, s); err != nil {
			c.trace(Warn, "ignored an executor's update", x.attrs(Attr{"task_id", s.GetTaskId().GetValue()}, Attr{"err", err.Error()})...)
			continue
		}
		c.handleExecutorUpdate(x, s)
	}
	for _, e := range x.tasks {
		if e.life.State() != task.Given {
			continue
		}
		received := slices.ContainsFunc(ev.Tasks, func(t *v1.TaskInfo) bool { return t.GetTaskId().GetValue() == e.id() })
		if !received && len(e.statuses) == 0 { // the LAUNCH event never reached the executor
			c.sendLaunch(x, e)
		}
		if e.killing {
			c.sendKill(x, e, nil)
		}
	}
	c.sendQueuedTasks(x)
}

func (c *Core) handleExecutorDetached(ev ExecutorDetached) {
	if x := c.executorIn(ev.Container); x != nil {
		x.attached, x.earlySubscription = false, nil
		c.trace(Info, "executor's stream ended", x.attrs()...)
	}
}

// CheckUpdate validates a status update from the executor in the given container. The shell calls it
// before it passes the update to Step, so that it can return an error to the executor. A terminal
// update is never rejected for exceeding the limit on unacknowledged updates.
//
// Errors: errs.Invalid; errs.Exhausted if the framework has too many unacknowledged updates.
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
	e := x.findSentTask(s.GetTaskId())
	if e == nil {
		return fmt.Errorf("executor %q was given no task %q: %w", x.id(), s.GetTaskId().GetValue(), errs.Invalid)
	}
	if id, _ := updates.ParseUUID(s.GetUuid()); e.life.State() == task.Done || e.stream.Seen(id) {
		return nil // handleExecutorUpdate acknowledges and drops it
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
func (e *taskEntry) checkPending(s *v1.TaskStatus) error {
	count, bytes := 1, proto.Size(s)
	for _, o := range e.framework.tasks {
		count += o.stream.Pending()
		bytes += o.stream.Bytes()
	}
	return bounds.Pending.CheckSum(count, bytes)
}

// findSentTask returns a task that was sent to the executor, live or completed; nil if there is none.
func (x *executor) findSentTask(id *v1.TaskID) *taskEntry {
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

// handleExecutorUpdate queues an executor's status update for the framework, and acknowledges it to
// the executor once it is saved. Duplicates are acknowledged and dropped. As in Mesos, so are
// updates after the terminal one, because executors may report a terminal state twice.
func (c *Core) handleExecutorUpdate(x *executor, s *v1.TaskStatus) {
	e := x.findSentTask(s.GetTaskId())
	id, err := updates.ParseUUID(s.GetUuid())
	if e == nil || err != nil {
		return // CheckUpdate has already rejected such updates
	}
	if e.life.State() != task.Done && !e.stream.Seen(id) {
		if e.checkPending(s) != nil { // over the limit; CheckUpdate lets only a terminal update get here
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
		c.stepTask(e, task.Reported{State: s.GetState()})
		e.secrets = nil // the executor has received the task, so it won't be resent
		c.recordStatus(e, full, id, task.Update{State: s.GetState(), Reason: full.Reason, Message: full.GetMessage()})
		c.detachIfDone(e)
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_ACKNOWLEDGED.Enum(), Acknowledged: &wire.Event_Acknowledged{
		TaskId: e.info.GetTaskId(), Uuid: s.GetUuid(),
	}}})
}

// forwardToScheduler forwards an executor's message to its scheduler, through the master.
func (c *Core) forwardToScheduler(ev ExecutorMessage) {
	x := c.executorIn(ev.Container)
	if x == nil || !c.attached {
		return // best effort
	}
	c.emit(Send{&link.FromAgent{Message: &link.FromAgent_ExecutorMessage{ExecutorMessage: &link.ExecutorMessage{
		FrameworkId: x.framework.info.GetId(), ExecutorId: x.info.GetExecutorId(), Data: ev.Data,
	}}}})
}

// forwardToExecutor forwards a scheduler's message to its executor.
func (c *Core) forwardToExecutor(m *link.ExecutorMessage) {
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

// endExecutor shuts an executor down. A custom executor gets the given grace period. For task
// groups, each task is killed and gets end as its terminal status.
func (c *Core) endExecutor(x *executor, grace time.Duration, end task.End) {
	if !x.group {
		c.stepExecutor(x, task.ExecutorShutdown, grace)
		return
	}
	for _, e := range slices.Clone(x.tasks) {
		c.stepTask(e, c.shutdownKill(e, end))
	}
}

// stepExecutor applies an event to the executor's state machine and performs the resulting effects.
func (c *Core) stepExecutor(x *executor, kind task.ExecutorKind, grace time.Duration) {
	c.markUnsaved(x)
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
			if !x.attached { // without a stream, it won't receive SHUTDOWN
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
		c.stepTask(e, task.Lost{End: end})
		c.detachIfDone(e)
	}
}

// The following methods implement parentOwner (see container.go) for an executor.

func (x *executor) fullID() *v1.ContainerID { return x.container.id.Proto() }

func (x *executor) exists() bool { return x.group || x.container.exists }

func (x *executor) childPlace() nested.Place {
	return nested.Place{
		Within: x.container.id, InGroup: x.group, Outermost: x.container.id,
		Framework: ids.FrameworkID(x.framework.id()), Executor: ids.ExecutorID(x.id()),
	}
}

// isRunning reports whether the executor's container is running, and so accepts new nested
// containers. A task group counts as running while any of its tasks is.
func (x *executor) isRunning() bool {
	if x.group {
		return slices.ContainsFunc(x.tasks, (*taskEntry).isRunning)
	}
	s := x.life.State
	return x.container.exists && (s == task.ExecutorRegistering || s == task.ExecutorRunning || s == task.ExecutorEnding)
}

func (x *executor) launched(c *Core, ev Launched) {
	x.container.pid = ev.PID
	c.stepExecutor(x, task.ExecutorLaunched, 0)
	c.trace(Info, "executor runs", x.attrs()...)
	if ev := x.earlySubscription; ev != nil {
		x.earlySubscription = nil
		c.handleExecutorSubscribed(*ev)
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
	c.maybeRetireExecutor(x)
}

func (x *executor) exited(c *Core, exit task.Exited) {
	c.stepExecutor(x, task.ExecutorExited, 0)
	x.attached = false
	if x.exitStatus = -1; !exit.Unknown && !exit.Unstarted {
		x.exitStatus = task.WaitStatus(exit.Code)
	}
	end := exit.Verdict()
	if x.life.End.Reason != nil {
		end = x.life.End
	}
	c.trace(Info, "executor ended", x.attrs(Attr{"message", end.Message})...)
	state := v1.TaskState_TASK_FAILED
	if isPreempted(end.Reason) {
		state = x.framework.preemptedState()
	}
	c.loseTasks(x, task.End{State: state, Reason: end.Reason, Message: end.Message})
}

func (x *executor) destroyed(c *Core) {
	x.container.exists = false
	c.maybeRetireExecutor(x)
}

// detachIfDone removes a task from its executor once the task has ended and its container is gone.
// It then shrinks the container of a custom executor, and shuts down an executor that has no tasks
// left and never received one.
func (c *Core) detachIfDone(e *taskEntry) {
	x := e.executor
	if x == nil || e.life.State() != task.Done || e.container.exists || !slices.Contains(x.tasks, e) {
		return
	}
	x.tasks = without(x.tasks, e)
	switch {
	case x.group:
		c.maybeRetireExecutor(x)
	case x.life.State == task.ExecutorRunning || x.life.State == task.ExecutorRegistering:
		c.emit(Resize{x.container.id, x.totalLimits()})
		if !x.taskSent && len(x.tasks) == 0 { // all its tasks ended before any was sent to it
			c.endExecutor(x, x.grace(c.cfg), task.End{})
		}
	case x.life.State == task.ExecutorStarting && len(x.tasks) == 0:
		c.endExecutor(x, 0, task.End{})
	}
}

// maybeRetireExecutor forgets an executor once it has no container and no tasks, and reports that to
// the master.
func (c *Core) maybeRetireExecutor(x *executor) {
	if x.container.exists || len(x.tasks) > 0 || c.executorIn(x.container.id) != x {
		return
	}
	if c.nested.HasInside(x.container.id) {
		// This is a task group without tasks, but with nested containers. When the last of them is
		// gone, nested.Emptied leads here again.
		c.performNested(c.nested.EndInside(x.container.id))
		return
	}
	if x.group {
		x.exitStatus = 0
	}
	delete(c.containers, x.container.id)
	x.framework.executors = without(x.framework.executors, x)
	x.forgotten = true
	c.markUnsaved(x)
	c.sendExited(x.framework, x.info.GetExecutorId(), x.exitStatus)
	c.completeIfIdle(x.framework)
}

// sendExited reports an executor's exit to the master. The message is not retried, because the next
// Hello shows the master that the executor is gone.
func (c *Core) sendExited(f *framework, id *v1.ExecutorID, status int32) {
	if c.attached && !f.removed {
		c.emit(Send{&link.FromAgent{Message: &link.FromAgent_ExecutorExited{ExecutorExited: &link.ExecutorExited{
			FrameworkId: f.info.GetId(), ExecutorId: id, Status: status,
		}}}})
	}
}

// fireExecutorTimers steps all executors whose deadline has passed.
func (c *Core) fireExecutorTimers() {
	for _, f := range c.frameworks {
		for _, x := range slices.Clone(f.executors) {
			if !x.group && x.life.Overdue(c.now) {
				c.stepExecutor(x, task.ExecutorOverdue, 0)
			}
		}
	}
}
