package core

import (
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/core/task"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
)

// This file handles the delivery of tasks and kills to custom executors.

// queueTask queues a task for its executor x, and launches x if it is new. The task is dropped
// instead if x is ending, or if the task's executor ID names an executor that runs only task groups.
func (c *Core) queueTask(e *taskEntry, x *executor) {
	isNew := c.containers[x.container.id] == nil
	if isNew {
		c.registerExecutor(x)
	}
	e.executor = x
	x.tasks = append(x.tasks, e)
	c.stepTask(e, task.Queue{})
	switch {
	case x.runsTaskGroups || !x.acceptsTasks():
		c.stepTask(e, task.Lost{End: task.End{
			State: c.droppedState(e.framework), Reason: v1.TaskStatus_REASON_EXECUTOR_TERMINATED.Enum(), Message: "Executor is ending",
		}})
	case isNew:
		c.launchExecutor(x)
	default: // grow the executor's container by the task's resources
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
			c.stepTask(e, task.Deliver{})
			c.sendLaunch(x, e)
		}
	}
}

// sendLaunch sends a task to its executor, or ends the task if its secrets were lost in a restart.
func (c *Core) sendLaunch(x *executor, e *taskEntry) {
	info := e.forExecutor(x.info) // with the values of its secrets filled in; nil if they were lost
	if info == nil {
		c.dropForLostSecrets(e)
		c.maybeRetire(e)
		return
	}
	if !x.taskSent {
		x.taskSent = true
		c.markUnsaved(x)
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_LAUNCH.Enum(), Launch: &wire.Event_Launch{Task: info}}})
}

// sendKill asks an executor to kill a task. If grace is not nil, it is sent as the grace period.
func (c *Core) sendKill(x *executor, e *taskEntry, grace *time.Duration) {
	kill := &wire.Event_Kill{TaskId: e.info.GetTaskId()}
	if grace != nil {
		kill.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(grace.Nanoseconds())}}
	}
	c.emit(ToExecutor{x.container.id, &wire.Event{Type: wire.Event_KILL.Enum(), Kill: kill}})
}
