package core

import (
	"time"

	"mezzo/agent/core/task"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
)

// evict kills a task or an executor without a grace period, because it exceeds a limit or other
// tasks need its resources. ev.End is the terminal status to report for the killed tasks.
func (c *Core) evict(ev Evict) {
	if x := c.executorIn(ev.Container); x != nil {
		if !x.acceptsTasks() || x.runsTaskGroups {
			return // the executor is already ending, or only holds task groups and has no process to kill
		}
		c.counters.countEviction(ev.End)
		// When the executor exits, its tasks report the eviction rather than the exit status.
		x.life.End = task.ExecutorEnd{Reason: ev.End.Reason, Message: ev.End.Message}
		c.stepExecutor(x, task.ExecutorShutdown, 0)
		return
	}
	if e := c.taskIn(ev.Container); e != nil && e.life.State() == task.Running {
		c.evictTask(e, ev.End)
	}
}

// evictTask kills a task that has not ended, without a grace period.
func (c *Core) evictTask(e *taskEntry, end task.End) {
	c.counters.countEviction(end)
	if isPreempted(end.Reason) {
		end.State = e.framework.goneState()
	}
	c.stepTask(e, task.Kill{Grace: new(time.Duration(0)), End: end})
}

func isPreempted(r *v1.TaskStatus_Reason) bool {
	return r != nil && *r == v1.TaskStatus_REASON_CONTAINER_PREEMPTED
}

// goneState returns the state that this framework's tasks get when they are evicted in favor of others, or end with their machine.
//
// Source: mesos slave/slave.cpp, qosCorrections.
func (f *framework) goneState() v1.TaskState {
	if f.hasCapability(v1.FrameworkInfo_Capability_PARTITION_AWARE) {
		return v1.TaskState_TASK_GONE
	}
	return v1.TaskState_TASK_LOST
}

// diskBytes returns the disk space in list. The result 0 means no limit.
func diskBytes(list []*v1.Resource) int64 {
	r := resourcesOf(list)
	if r.DiskBytes() == r.Volumes().DiskBytes() {
		return 0 // a persistent volume alone does not ask for a limit on the sandbox
	}
	return r.DiskBytes()
}

// resourcesOf parses list, and returns empty resources if it is invalid. The error can be ignored
// because a task with invalid resources was refused when it arrived.
func resourcesOf(list []*v1.Resource) resources.Resources {
	r, err := resources.FromProto(list)
	if err != nil {
		return resources.Resources{}
	}
	return r
}

// diskBytes returns the disk limit of an executor: its own disk space plus that of its tasks. If any
// task asked for no disk space, the result is 0, which means no limit.
func (x *executor) diskBytes() int64 {
	sum := diskBytes(x.info.GetResources())
	for _, e := range x.tasks {
		taskBytes := diskBytes(e.info.GetResources())
		if taskBytes == 0 {
			return 0
		}
		sum += taskBytes
	}
	return sum
}
