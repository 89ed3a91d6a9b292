package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/agent/core/nested"
	"mezzo/agent/core/task"
	"mezzo/agent/launch"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/checkpoint"
	"mezzo/internal/clock"
)

// Recovered is the input of Core.Recover: the records that the previous agent process saved, and
// which of their containers the shell found.
type Recovered struct {
	Frameworks []*checkpoint.Framework
	Executors  []RecoveredExecutor
	Tasks      []RecoveredTask
	Nested     []nested.Recovered
	Operations []*checkpoint.Operation
	Updates    map[string]*v1.TaskStatus // the UpdateRecords, by Key.ID
	// Rebooted is true if the machine was rebooted in the meantime, so that no container is left.
	Rebooted bool
}

// RecoveredTask is one task of an earlier process.
type RecoveredTask struct {
	Task  *checkpoint.Task // what was launched
	Life  *checkpoint.Life // its state and status updates
	Found bool             // the shell found its started container, whose process may have exited since
	Ended bool             // that process has exited; the shell checks this only if the task's deadline has passed

	Networks []*v1.NetworkInfo // as in Launched, if the container was found
}

// RecoveredExecutor is one executor of an earlier process.
type RecoveredExecutor struct {
	Executor *checkpoint.Executor
	Found    bool // the shell found its started container, whose process may have exited since

	Networks []*v1.NetworkInfo // as in Launched, if the container was found
}

// Recover rebuilds the core's state after an agent restart. It must be called before the first Step.
// It first restores all records, and then reconciles each task and executor with the containers that
// were found. Frameworks learn about lost tasks through ordinary status updates.
//
// Errors: errs.Corrupt for each invalid record, which is skipped.
func (c *Core) Recover(now time.Time, r Recovered) (effects []Effect, problems []error) {
	c.now, c.effects, c.rebooted = now, nil, r.Rebooted

	// Restore frameworks, executors and tasks, in that order, because each refers to those before it.
	for _, f := range r.Frameworks {
		if err := ids.Validate("framework", f.GetInfo().GetId().GetValue()); err != nil {
			problems = append(problems, fmt.Errorf("recover framework: %w: %w", err, errs.Corrupt))
			continue
		}
		restored := &framework{}
		restored.info, restored.removed = f.GetInfo(), f.GetRemoved()
		c.frameworks = append(c.frameworks, restored)
	}
	slices.SortFunc(r.Executors, func(a, b RecoveredExecutor) int {
		return cmp.Or(cmp.Compare(a.Executor.GetArrivalNumber(), b.Executor.GetArrivalNumber()),
			cmp.Compare(a.Executor.GetContainerId(), b.Executor.GetContainerId()))
	})
	c.operations.Recover(r.Operations)
	foundExecutors := map[*executor]bool{}
	for _, saved := range r.Executors {
		x, err := c.recoverExecutor(saved)
		if err != nil {
			problems = append(problems, fmt.Errorf("recover executor %q in container %q: %w",
				saved.Executor.GetInfo().GetExecutorId().GetValue(), saved.Executor.GetContainerId(), err))
			continue
		}
		foundExecutors[x] = saved.Found
	}
	slices.SortFunc(r.Tasks, func(a, b RecoveredTask) int {
		return cmp.Or(cmp.Compare(a.Task.GetArrivalNumber(), b.Task.GetArrivalNumber()),
			cmp.Compare(a.Task.GetContainerId(), b.Task.GetContainerId()))
	})
	queues, queueProblems := recoverQueues(r.Updates)
	problems = append(problems, queueProblems...)
	var tasks []*taskEntry
	foundTasks := map[*taskEntry]bool{}
	for _, saved := range r.Tasks {
		e, err := c.recoverTask(saved, queues[saved.Task.GetContainerId()])
		if err != nil {
			problems = append(problems, fmt.Errorf("recover task %q in container %q: %w",
				saved.Task.GetInfo().GetTaskId().GetValue(), saved.Task.GetContainerId(), err))
			continue
		}
		delete(queues, saved.Task.GetContainerId())
		tasks = append(tasks, e)
		foundTasks[e] = saved.Found
		if saved.Ended {
			e.life.NoteExit()
		}
	}
	c.removeQueues(queues)
	c.restoreCompleted(tasks)
	// Recover nested containers after the tasks and executors that may contain them, but before those resume:
	// a task or executor that can't resume destroys the containers nested in it.
	nestedEffects, nestedProblems := c.nested.Recover(r.Nested, r.Rebooted, func(id ids.ContainerID) (nested.Place, bool) {
		if o := c.containers[id]; o != nil && o.exists() {
			return o.childPlace(), true
		}
		return nested.Place{}, false
	})
	c.performNested(nestedEffects)
	problems = append(problems, nestedProblems...)

	// Reconcile executors, then tasks, with their containers, and forget the executors that have ended.
	for _, f := range slices.Clone(c.frameworks) {
		for _, x := range slices.Clone(f.executors) {
			if !x.runsTaskGroups { // the executor of task groups has no process or real container
				c.resumeExecutor(x, foundExecutors[x], r.Rebooted)
			}
		}
	}
	for _, e := range c.live {
		if e.life.State() == task.Queued || e.life.State() == task.Delivered {
			continue // a task of a custom executor shares the fate of that executor
		}
		if r.Rebooted {
			c.loseAfterReboot(e)
		} else {
			c.resumeTask(e, foundTasks[e])
		}
	}
	for _, f := range slices.Clone(c.frameworks) {
		for _, x := range slices.Clone(f.executors) {
			c.maybeRetireExecutor(x)
		}
	}
	c.reschedule()
	c.touchAll(c.live)                           // the first step starts their checks
	out := append(c.saveEffects(), c.effects...) // the state is saved before anything acts on it
	c.effects, c.rebooted = nil, false
	return out, problems
}

// recoverExecutor restores an executor from its record.
func (c *Core) recoverExecutor(saved RecoveredExecutor) (*executor, error) {
	r := saved.Executor
	f := c.findFramework(ids.FrameworkID(r.GetFrameworkId().GetValue()))
	switch {
	case f == nil:
		return nil, fmt.Errorf("framework %q is not known: %w", r.GetFrameworkId().GetValue(), errs.Corrupt)
	case c.containers[ids.ContainerID(r.GetContainerId())] != nil:
		return nil, fmt.Errorf("duplicate container ID: %w", errs.Corrupt)
	case r.GetState() > uint32(task.ExecutorGone):
		return nil, fmt.Errorf("unknown state %d: %w", r.GetState(), errs.Corrupt)
	}
	for kind, id := range map[string]string{"container": r.GetContainerId(), "executor": r.GetInfo().GetExecutorId().GetValue()} {
		if err := ids.Validate(kind, id); err != nil {
			return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
		}
	}
	x := &executor{
		framework: f, info: r.GetInfo(), proof: r.GetProof(),
		container: container{
			id: ids.ContainerID(r.GetContainerId()), agent: ids.AgentID(r.GetAgentId().GetValue()),
			pid: r.GetPid(), exists: r.GetContainerMayExist(), grant: r.GetGrant(), user: r.GetUser(), networks: saved.Networks,
		},
		runsTaskGroups: r.GetRunsTaskGroups(), taskSent: r.GetTaskSent(),
		arrived: r.GetArrivalNumber(), exitStatus: -1,
	}
	if err := c.prepareExecutor(x, nil); err != nil { // nil: secret values are not saved
		c.trace(Warn, "executor can't be planned any more", x.attrs(Attr{"err", err.Error()})...)
	}
	if !x.runsTaskGroups {
		x.life = task.NewExecutor(c.cfg.ExecutorRegistrationTimeout)
		x.life.State = task.ExecutorState(r.GetState())
		x.life.Deadline = fromNanos(c.now, r.GetDeadline())
		x.life.End.Message = r.GetEndMessage()
		if r.EndReason != nil {
			x.life.End.Reason = v1.TaskStatus_Reason(r.GetEndReason()).Enum()
		}
	}
	c.lastArrived = max(c.lastArrived, x.arrived)
	c.addExecutor(x)
	return x, nil
}

// resumeExecutor reconciles a recovered custom executor with its container. It adopts a container
// that was found, and repeats a launch that was interrupted. Otherwise the executor has ended, and
// so have its tasks.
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
		c.loseTasks(x, x.framework.rebootEnd())
		return
	case found:
		c.emit(Adopt{x.container.id, x.owner()})
	case state == task.ExecutorStarting:
		c.launchExecutor(x)
		return
	case state == task.ExecutorAborting: // it was shut down during its launch, which left no container
		x.launchFailed(c, LaunchFailed{Container: x.container.id, Err: fmt.Errorf("the agent ended: %w", errs.Unavailable)})
		return
	default: // its container disappeared while the agent was down
		x.exited(c, task.Exited{Unknown: true})
		return
	}
	// The container was found and has been adopted.
	switch state {
	case task.ExecutorStarting, task.ExecutorAborting:
		x.launched(c, Launched{Container: x.container.id, PID: x.container.pid, User: x.container.user, Networks: x.container.networks})
	case task.ExecutorRegistering, task.ExecutorRunning:
		// The restart closed its stream, so it must subscribe again.
		x.life.State = task.ExecutorRegistering
		x.life.Timeout = c.cfg.ExecutorReregistrationTimeout
		x.life.Deadline = c.now.Add(x.life.Timeout)
		if state == task.ExecutorRunning {
			x.life.TimeoutReason = v1.TaskStatus_REASON_EXECUTOR_REREGISTRATION_TIMEOUT
		}
		c.markUnsaved(x)
	case task.ExecutorEnding:
		c.act(&x.container, task.SendTERM) // its stream is gone, and the SHUTDOWN may be lost with it
	case task.ExecutorGone: // handled above
	}
}

// recoverTask restores a task from its records and, unless it was completed, adds it to the live
// tasks. A task in the state Done has terminated, but stays live until it is retired, which sets
// completedAt.
func (c *Core) recoverTask(saved RecoveredTask, queue []updateRecord) (*taskEntry, error) {
	f := c.findFramework(ids.FrameworkID(saved.Task.GetFrameworkId().GetValue()))
	id := saved.Task.GetContainerId()
	switch {
	case f == nil:
		return nil, fmt.Errorf("framework %q is not known: %w", saved.Task.GetFrameworkId().GetValue(), errs.Corrupt)
	case c.containers[ids.ContainerID(id)] != nil:
		return nil, fmt.Errorf("duplicate container ID: %w", errs.Corrupt)
	case saved.Life == nil:
		return nil, fmt.Errorf("the record of its state is missing: %w", errs.Corrupt)
	}
	if err := ids.Validate("container", id); err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	if err := ids.Validate("task", saved.Task.GetInfo().GetTaskId().GetValue()); err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	e := &taskEntry{
		framework: f, info: saved.Task.GetInfo(), proof: saved.Task.GetProof(),
		container: container{id: ids.ContainerID(id), agent: ids.AgentID(saved.Task.GetAgentId().GetValue()), grant: saved.Task.GetGrant()},
		grace:     graceOf(saved.Task.GetInfo()),
		arrived:   saved.Task.GetArrivalNumber(), saveState: saveState{infoSaved: true, queueOnDisk: queue},
	}
	if id := saved.Task.GetExecutorContainerId(); id != "" { // empty for a command task
		e.executor = c.executorIn(ids.ContainerID(id))
		if e.executor == nil {
			// The executor is gone. A placeholder keeps its IDs available to the task.
			e.executor = &executor{
				framework: f, container: container{id: ids.ContainerID(id)}, runsTaskGroups: saved.Task.GetGroupNumber() != 0,
				info: &v1.ExecutorInfo{ExecutorId: ids.ExecutorID(saved.Task.GetExecutorId()).Proto()},
			}
		}
		e.groupNumber = saved.Task.GetGroupNumber()
	}
	c.lastArrived = max(c.lastArrived, e.arrived)
	if limits, err := launch.Limits(e.info); err == nil { // a task with invalid limits was refused on arrival
		e.limits = limits
	}
	if err := e.restore(c.now, c.taskConfig(f, e.info, e.limits), saved.Life); err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	e.restoreSize(c, saved.Life.GetSize())
	e.container.networks = saved.Networks
	e.setUpProbes()
	if n := len(e.statuses); n > 0 {
		e.probes.Restore(e.statuses[n-1])
		e.restoreFrozen(e.statuses[n-1])
		if !c.rebooted {
			e.container.shimFault = labels.ShimFaultOf(e.statuses[n-1])
		}
		e.container.image.restore(e.statuses[n-1])
		e.container.exclusiveCPUs = labels.Value(e.statuses[n-1].GetLabels(), labels.ExclusiveCPUs)
		e.spareIfWritten()
		e.container.ports.restore(e.statuses[n-1])
	}
	if (e.life.State() == task.Done) != e.hasTerminalStatus() {
		return nil, fmt.Errorf("its state is %s, which contradicts its status updates: %w", e.life.State(), errs.Corrupt)
	}
	if !e.completedAt.IsZero() {
		return e, nil // restoreCompleted adds it to its framework
	}
	// A task that is still active needs its real executor, not the placeholder from above.
	if x := e.executor; x != nil && (e.container.exists || e.life.State() != task.Done) {
		if c.executorIn(x.container.id) != x {
			return nil, fmt.Errorf("its executor %q is not known: %w", x.id(), errs.Corrupt)
		}
		x.tasks = append(x.tasks, e)
	}
	c.addLive(e)
	return e, nil
}

// restoreCompleted rebuilds the lists of completed tasks and completed frameworks, in order of
// completion.
func (c *Core) restoreCompleted(all []*taskEntry) {
	slices.SortStableFunc(all, func(a, b *taskEntry) int { return a.completedAt.Compare(b.completedAt) })
	for _, e := range all {
		if !e.completedAt.IsZero() {
			c.addCompleted(e)
		}
	}
	byEnd := slices.Clone(c.frameworks)
	slices.SortStableFunc(byEnd, func(a, b *framework) int { return a.lastCompletedAt().Compare(b.lastCompletedAt()) })
	for _, f := range byEnd {
		c.completeIfIdle(f)
	}
}

func (f *framework) lastCompletedAt() time.Time {
	if n := len(f.completed); n > 0 {
		return f.completed[n-1].completedAt
	}
	return time.Time{}
}

// resumeTask reconciles a recovered task with its container. It adopts a container that was found.
// Because the previous process may have crashed between saving a state and acting on it, resumeTask
// also repeats the action that belongs to that state.
func (c *Core) resumeTask(e *taskEntry, found bool) {
	if found && e.life.State() != task.Done {
		c.emit(Adopt{e.container.id, e.owner()})
	}
	switch e.life.State() {
	case task.Starting, task.Aborting:
		// The container may be running or half created; it was never reported as running.
		switch {
		case found:
			c.stepTask(e, task.Launched{})
		case e.life.State() == task.Starting:
			c.launchTask(e)
		default: // the launch was being aborted, and left no container
			c.stepTask(e, task.LaunchFailed{})
			e.container.exists = false
		}
	case task.Running:
		if !found {
			c.stepTask(e, task.Exited{Unknown: true})
		}
	case task.Killing:
		if found {
			c.act(&e.container, task.SendTERM) // the previous process may not have sent it
		} else {
			c.stepTask(e, task.Exited{Unknown: true})
		}
	case task.Done:
		if e.container.exists {
			c.act(&e.container, task.Destroy)
		}
	case task.Staging:
		c.stepTask(e, task.Start{})
	case task.Queued, task.Delivered: // tasks of custom executors; Recover skips them
	}
	if e.life.State() == task.Running {
		e.probes.Resume(c.now)
	}
	c.markUnsaved(e)
	c.maybeRetire(e)
}

// loseAfterReboot ends a task whose machine was rebooted.
func (c *Core) loseAfterReboot(e *taskEntry) {
	switch e.life.State() {
	case task.Done:
		e.container.exists = false
	default:
		c.stepTask(e, task.Lost{End: e.framework.rebootEnd()})
	}
	c.markUnsaved(e)
	c.maybeRetire(e)
}

// rebootEnd returns the end of a task that the agent had not stopped when its machine went down.
func (f *framework) rebootEnd() task.End {
	return task.End{State: f.goneState(), Reason: v1.TaskStatus_REASON_AGENT_RESTARTED.Enum(), Message: "The machine was rebooted"}
}

// FitTasks returns an error if the recovered tasks and executors need more than the agent's total resources. That
// can happen when an agent is restarted with smaller --resources. Detected memory grows instead; see Config.MemDetected. Tasks and
// executors that have ended or are being killed don't count, because the master may have given their resources to other tasks.
//
// Errors: errs.Conflict; the message lists the tasks and executors.
func (c *Core) FitTasks() error {
	// Volumes don't count: RestoreReservations has made room for them, and tasks may share one. Devices can vanish at any time.
	plain := func(r resources.Resources) resources.Resources {
		return r.Filter(func(i resources.Resource) bool { return i.PersistenceID() == "" && !c.isDevice(i) }).NonRevocable().Unallocated()
	}
	var used resources.Resources
	var details strings.Builder
	for _, f := range c.frameworks {
		if f.removed {
			continue
		}
		for _, x := range f.executors {
			if r, err := resources.FromProto(x.info.GetResources()); err == nil && !r.IsEmpty() && x.acceptsTasks() { // validated on arrival
				r = plain(r)
				used = used.Add(r)
				fmt.Fprintf(&details, "\n  executor %s of framework %s: %s", x.id(), f.id(), r)
			}
		}
	}
	for _, e := range c.live {
		state := e.life.State()
		delegated := state == task.Queued || state == task.Delivered
		if state == task.Done || state == task.Killing || state == task.Aborting || e.framework.removed ||
			delegated && e.executor != nil && !e.executor.acceptsTasks() {
			continue
		}
		r, err := resources.FromProto(e.info.GetResources())
		if err != nil {
			continue // the task was refused on arrival
		}
		r = plain(r)
		used = used.Add(r)
		fmt.Fprintf(&details, "\n  task %s of framework %s: %s", e.id(), e.framework.id(), r)
	}
	c.keepMemory(used)
	used = used.WithoutReservations()
	total := plain(resourcesOf(c.agent.GetResources())).WithoutReservations()
	if total.Contains(used) {
		return nil
	}
	return fmt.Errorf("the running tasks and executors need %s, more than the %s this agent has now; "+
		"start it with enough --resources, end these tasks, and only then reduce --resources:%s\n%w",
		used, total, details.String(), errs.Conflict)
}

// keepMemory raises the agent's detected memory until it covers the unreserved memory in promised.
func (c *Core) keepMemory(promised resources.Resources) {
	total := resourcesOf(c.agent.GetResources())
	if missing := promised.Unreserved().Total("mem") - total.Unreserved().Total("mem"); missing > 0 && c.cfg.MemDetected {
		c.agent = withResources(c.agent, total.Add(resources.MustParse(fmt.Sprint("mem:", missing))))
	}
}

// toNanos converts a time to the form used in records: nanoseconds since 1970, or 0 for the zero
// time.
func toNanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// fromNanos converts a stored time, which later steps of the wall clock then don't move.
func fromNanos(now time.Time, n int64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return clock.Monotonic(now, time.Unix(0, n))
}

// durationFromNanos converts the nanoseconds in a message or record to a duration. A negative number
// counts as 0.
func durationFromNanos(n int64) time.Duration { return time.Duration(max(0, n)) }
