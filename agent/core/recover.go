package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/agent/launch"
	"mezzo/agent/nested"
	"mezzo/agent/probe"
	"mezzo/agent/task"
	"mezzo/api/bounds"
	"mezzo/api/checkpoint"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
	"mezzo/resources"
)

// Recovered is what an earlier process saved, and which of its containers were found.
type Recovered struct {
	Frameworks []*checkpoint.Framework
	Executors  []RecoveredExecutor
	Tasks      []RecoveredTask
	Nested     []nested.Recovered
	Operations []*checkpoint.Operation
	// Rebooted is true if the machine was rebooted since: no container is left.
	Rebooted bool
}

// RecoveredTask is one task of an earlier process.
type RecoveredTask struct {
	Task  *checkpoint.Task
	Life  *checkpoint.Life
	Found bool // its container was started; whether it still runs is not known
}

// RecoveredExecutor is one executor of an earlier process.
type RecoveredExecutor struct {
	Executor *checkpoint.Executor
	Found    bool // its container was started; whether it still runs is not known
}

// Recover takes over what an earlier process saved. It comes before the first Step. Frameworks
// learn what was lost by the same updates as if this process had seen it happen.
//
// Errors: errs.Corrupt for each invalid record, which is skipped.
func (c *Core) Recover(now time.Time, r Recovered) (effects []Effect, problems []error) {
	c.now, c.effects = now, nil
	for _, f := range r.Frameworks {
		if err := ids.Validate("framework", f.GetInfo().GetId().GetValue()); err != nil {
			problems = append(problems, fmt.Errorf("recover framework: %w: %w", err, errs.Corrupt))
			continue
		}
		known := newFramework()
		known.info, known.removed = f.GetInfo(), f.GetRemoved()
		c.frameworks = append(c.frameworks, known)
	}
	slices.SortFunc(r.Executors, func(a, b RecoveredExecutor) int {
		return cmp.Or(cmp.Compare(a.Executor.GetArrived(), b.Executor.GetArrived()),
			cmp.Compare(a.Executor.GetContainerId(), b.Executor.GetContainerId()))
	})
	c.operations.Recover(r.Operations)
	foundExecutors := map[*executor]bool{}
	for _, t := range r.Executors {
		x, err := c.recoverExecutor(t)
		if err != nil {
			problems = append(problems, fmt.Errorf("recover executor %q in container %q: %w",
				t.Executor.GetInfo().GetExecutorId().GetValue(), t.Executor.GetContainerId(), err))
			continue
		}
		foundExecutors[x] = t.Found
	}
	slices.SortFunc(r.Tasks, func(a, b RecoveredTask) int {
		return cmp.Or(cmp.Compare(a.Task.GetArrived(), b.Task.GetArrived()),
			cmp.Compare(a.Task.GetContainerId(), b.Task.GetContainerId()))
	})
	var all []*entry
	found := map[*entry]bool{}
	for _, t := range r.Tasks {
		e, err := c.recoverTask(t)
		if err != nil {
			problems = append(problems, fmt.Errorf("recover task %q in container %q: %w",
				t.Task.GetInfo().GetTaskId().GetValue(), t.Task.GetContainerId(), err))
			continue
		}
		all = append(all, e)
		found[e] = t.Found
	}
	c.settleCompleted(all)
	// Recover nested containers after the tasks and executors that may contain them, but before those resume:
	// a task or executor that can't resume destroys the containers nested in it.
	following, damaged := c.nested.Recover(r.Nested, r.Rebooted, func(id ids.ContainerID) (nested.Place, bool) {
		if o := c.containers[id]; o != nil && o.exists() {
			return o.inside(), true
		}
		return nested.Place{}, false
	})
	c.perform(following)
	problems = append(problems, damaged...)
	for _, f := range slices.Clone(c.frameworks) {
		for _, x := range slices.Clone(f.executors) {
			if !x.group {
				c.resumeExecutor(x, foundExecutors[x], r.Rebooted)
			}
		}
	}
	for _, e := range c.live {
		if e.life.State() == task.Queued || e.life.State() == task.Given {
			continue // its executor handles it
		}
		if r.Rebooted {
			c.lose(e)
		} else {
			c.resume(e, found[e])
		}
	}
	for _, f := range slices.Clone(c.frameworks) {
		for _, x := range slices.Clone(f.executors) {
			c.retireExecutor(x)
		}
	}
	out := append(c.saves(), c.effects...)
	c.effects = nil
	return out, problems
}

// recoverExecutor restores the executor of a record.
func (c *Core) recoverExecutor(t RecoveredExecutor) (*executor, error) {
	r := t.Executor
	f := c.findFramework(ids.FrameworkID(r.GetFrameworkId().GetValue()))
	switch {
	case f == nil:
		return nil, fmt.Errorf("framework %q is not known: %w", r.GetFrameworkId().GetValue(), errs.Corrupt)
	case c.containers[ids.ContainerID(r.GetContainerId())] != nil:
		return nil, fmt.Errorf("it is there twice: %w", errs.Corrupt)
	case r.GetState() > uint32(task.ExecutorGone):
		return nil, fmt.Errorf("there is no state %d: %w", r.GetState(), errs.Corrupt)
	}
	for kind, id := range map[string]string{"container": r.GetContainerId(), "executor": r.GetInfo().GetExecutorId().GetValue()} {
		if err := ids.Validate(kind, id); err != nil {
			return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
		}
	}
	r.Info.Resources = bounds.ShortResources(r.Info.Resources)
	x := &executor{
		framework: f, info: r.GetInfo(),
		container: container{
			id: ids.ContainerID(r.GetContainerId()), agent: ids.AgentID(r.GetAgentId().GetValue()), pid: r.GetPid(), exists: r.GetHeld(),
		},
		group: r.GetGroup(), given: r.GetGiven(),
		arrived: r.GetArrived(), exit: -1,
	}
	if err := c.describeExecutor(x, nil); err != nil {
		c.trace(Warn, "executor can't be planned any more", x.attrs(Attr{"err", err.Error()})...)
	}
	if !x.group {
		x.life = task.NewExecutor(c.cfg.ExecutorRegistrationTimeout)
		x.life.State, x.life.Deadline = task.ExecutorState(r.GetState()), fromNanos(r.GetDeadline())
		x.life.End.Message = r.GetEndMessage()
		if r.EndReason != nil {
			x.life.End.Reason = v1.TaskStatus_Reason(r.GetEndReason()).Enum()
		}
	}
	c.lastArrived = max(c.lastArrived, x.arrived)
	c.addExecutor(x)
	return x, nil
}

// resumeExecutor continues with an executor, depending on whether its container was found.
func (c *Core) resumeExecutor(x *executor, found, rebooted bool) {
	state := x.life.State
	switch {
	case state == task.ExecutorGone:
		if x.container.exists && !rebooted {
			c.act(&x.container, task.Destroy)
		} else {
			x.container.exists = false
		}
		return
	case rebooted:
		c.stepExecutor(x, task.ExecutorLost, 0)
		end := task.End{
			State: v1.TaskState_TASK_LOST, Reason: v1.TaskStatus_REASON_AGENT_RESTARTED.Enum(), Message: "The machine was rebooted",
		}
		if x.framework.has(v1.FrameworkInfo_Capability_PARTITION_AWARE) {
			end.State = v1.TaskState_TASK_GONE
		}
		c.loseTasks(x, end)
		return
	case found:
		c.emit(Adopt{x.container.id, x.owner()})
	case state == task.ExecutorStarting:
		c.launchExecutor(x)
		return
	case state == task.ExecutorAborting:
		x.launchFailed(c, LaunchFailed{Container: x.container.id, Err: fmt.Errorf("the agent ended: %w", errs.Unavailable)})
		return
	default:
		x.exited(c, task.Exited{Unknown: true})
		return
	}
	switch state {
	case task.ExecutorStarting, task.ExecutorAborting:
		x.launched(c, Launched{Container: x.container.id, PID: x.container.pid})
	case task.ExecutorRegistering, task.ExecutorRunning:
		// It subscribes again.
		x.life.State, x.life.Timeout = task.ExecutorRegistering, c.cfg.ExecutorReregistrationTimeout
		x.life.Deadline = c.now.Add(x.life.Timeout)
		if state == task.ExecutorRunning {
			x.life.TimeoutReason = v1.TaskStatus_REASON_EXECUTOR_REREGISTRATION_TIMEOUT
		}
		c.save(x)
	case task.ExecutorEnding:
		c.act(&x.container, task.SendTERM) // its stream is gone, and the SHUTDOWN may be lost with it
	case task.ExecutorGone:
	}
}

// recoverTask restores the task of a record.
func (c *Core) recoverTask(t RecoveredTask) (*entry, error) {
	f := c.findFramework(ids.FrameworkID(t.Task.GetFrameworkId().GetValue()))
	id := t.Task.GetContainerId()
	switch {
	case f == nil:
		return nil, fmt.Errorf("framework %q is not known: %w", t.Task.GetFrameworkId().GetValue(), errs.Corrupt)
	case c.containers[ids.ContainerID(id)] != nil:
		return nil, fmt.Errorf("it is there twice: %w", errs.Corrupt)
	case t.Life == nil:
		return nil, fmt.Errorf("nothing is known of its life: %w", errs.Corrupt)
	}
	if err := ids.Validate("container", id); err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	if err := ids.Validate("task", t.Task.GetInfo().GetTaskId().GetValue()); err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	t.Task.Info.Resources = bounds.ShortResources(t.Task.Info.Resources)
	e := &entry{
		framework: f, info: t.Task.GetInfo(),
		container: container{id: ids.ContainerID(id), agent: ids.AgentID(t.Task.GetAgentId().GetValue())},
		grace:     graceOf(t.Task.GetInfo()),
		arrived:   t.Task.GetArrived(), infoSaved: true,
	}
	if id := t.Task.GetExecutorContainerId(); id != "" {
		if e.executor = c.executorIn(ids.ContainerID(id)); e.executor == nil { // it has ended
			e.executor = &executor{
				framework: f, container: container{id: ids.ContainerID(id)}, group: t.Task.GetGroup() != 0,
				info: &v1.ExecutorInfo{ExecutorId: ids.ExecutorID(t.Task.GetExecutorId()).Proto()},
			}
		}
		e.groupNumber = t.Task.GetGroup()
	}
	c.lastArrived = max(c.lastArrived, e.arrived)
	if limits, err := launch.Limits(e.info); err == nil { // else the task was refused for them
		e.limits = limits
	}
	if err := e.restore(c.taskConfig(f, e.info, e.limits), t.Life); err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	e.probes = probe.ForTask(e.info)
	if n := len(e.statuses); n > 0 {
		e.probes.Restore(e.statuses[n-1])
	}
	if (e.life.State() == task.Done) != e.ended() {
		return nil, fmt.Errorf("its state is %s, its updates say otherwise: %w", e.life.State(), errs.Corrupt)
	}
	if !e.completedAt.IsZero() {
		return e, nil
	}
	if x := e.executor; x != nil && (e.container.exists || e.life.State() != task.Done) {
		if c.executorIn(x.container.id) != x {
			return nil, fmt.Errorf("executor %q, which has it, is not known: %w", x.id(), errs.Corrupt)
		}
		x.tasks = append(x.tasks, e)
	}
	f.tasks = append(f.tasks, e)
	c.live = append(c.live, e)
	c.containers[e.container.id] = e
	return e, nil
}

// settleCompleted puts completed tasks in the order of their completion, and moves frameworks
// without live ones to the completed ones.
func (c *Core) settleCompleted(all []*entry) {
	slices.SortStableFunc(all, func(a, b *entry) int { return a.completedAt.Compare(b.completedAt) })
	for _, e := range all {
		if !e.completedAt.IsZero() {
			c.complete(e)
		}
	}
	byEnd := slices.Clone(c.frameworks)
	slices.SortStableFunc(byEnd, func(a, b *framework) int { return a.lastEnd().Compare(b.lastEnd()) })
	for _, f := range byEnd {
		c.completeIfIdle(f)
	}
}

func (f *framework) lastEnd() time.Time {
	if n := len(f.completed); n > 0 {
		return f.completed[n-1].completedAt
	}
	return time.Time{}
}

// resume continues with a task, depending on whether its container was found.
func (c *Core) resume(e *entry, found bool) {
	if found && e.life.State() != task.Done {
		c.emit(Adopt{e.container.id, e.owner()})
	}
	switch e.life.State() {
	case task.Starting, task.Aborting:
		// The container may be running or half created; it was never reported as running.
		switch {
		case found:
			c.step(e, task.Launched{})
		case e.life.State() == task.Starting:
			c.launchTask(e)
		default:
			c.step(e, task.LaunchFailed{})
			e.container.exists = false
		}
	case task.Running:
		if !found {
			c.step(e, task.Exited{Unknown: true})
		}
	case task.Killing:
		if found {
			c.act(&e.container, task.SendTERM) // it may not have been sent
		} else {
			c.step(e, task.Exited{Unknown: true})
		}
	case task.Done:
		if e.container.exists {
			c.act(&e.container, task.Destroy)
		}
	case task.Staging:
		c.step(e, task.Start{})
	case task.Queued, task.Given: // its executor decides
	}
	if e.life.State() == task.Running {
		e.probes.Resume(c.now)
	}
	c.save(e)
	c.retire(e)
}

// lose ends a task whose machine was rebooted.
func (c *Core) lose(e *entry) {
	switch e.life.State() {
	case task.Done:
		e.container.exists = false
	default:
		state := v1.TaskState_TASK_LOST
		if e.framework.has(v1.FrameworkInfo_Capability_PARTITION_AWARE) {
			state = v1.TaskState_TASK_GONE
		}
		c.step(e, task.Lost{End: task.End{
			State: state, Reason: v1.TaskStatus_REASON_AGENT_RESTARTED.Enum(), Message: "The machine was rebooted",
		}})
	}
	c.save(e)
	c.retire(e)
}

// Fits returns an error if the tasks here need more than the agent has now.
//
// Errors: errs.Conflict, with the tasks.
func (c *Core) Fits(total resources.Resources) error {
	var used resources.Resources
	running := ""
	for _, f := range c.frameworks {
		for _, x := range f.executors {
			if r, err := resources.FromProto(x.info.GetResources()); err == nil && !r.IsEmpty() { // else it was refused
				r = r.NonRevocable().Unallocated().WithoutReservations()
				used = used.Add(r)
				running += fmt.Sprintf("\n  executor %s of framework %s: %s", x.id(), f.id(), r)
			}
		}
	}
	for _, e := range c.live {
		if e.life.State() == task.Done && !e.container.exists {
			continue
		}
		r, err := resources.FromProto(e.info.GetResources())
		if err != nil {
			continue // it was refused for that
		}
		r = r.NonRevocable().Unallocated().WithoutReservations()
		used = used.Add(r)
		running += fmt.Sprintf("\n  task %s of framework %s: %s", e.id(), e.framework.id(), r)
	}
	if total = total.WithoutReservations(); total.Contains(used) {
		return nil
	}
	return fmt.Errorf("what runs here needs %s, more than the %s this agent has now; "+
		"start it with enough --resources, end these tasks, and only then reduce --resources:%s\n%w",
		used, total, running, errs.Conflict)
}

// Records have times in nanoseconds since 1970; 0 stands for no time.
func toNanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func fromNanos(n int64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.Unix(0, n)
}

// durationFromNanos converts the nanoseconds in a message or record to a duration. A negative number
// counts as 0.
func durationFromNanos(n int64) time.Duration { return time.Duration(max(0, n)) }
