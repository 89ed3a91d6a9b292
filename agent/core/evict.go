package core

import (
	"time"

	"mezzo/agent/core/task"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
)

// maxPreemptionGrace bounds the grace period of a preemption. A borrower chooses its own grace period, and could otherwise stay forever.
const maxPreemptionGrace = 5 * time.Minute

// evict kills a task or an executor, because it exceeds a limit or other tasks need its resources. A preemption also shortens the
// grace period of a task that is ending already.
func (c *Core) evict(ev Evict) {
	preempts := isPreempted(ev.End.Reason)
	if x := c.executorIn(ev.Container); x != nil {
		if x.runsTaskGroups {
			return // the executor only holds task groups, and has no process to kill
		}
		if x.acceptsTasks() {
			c.counters.countEviction(ev.End)
			// When the executor exits, its tasks report the eviction rather than the exit status.
			x.life.End = task.ExecutorEnd{Reason: ev.End.Reason, Message: ev.End.Message}
		} else if !preempts {
			return
		}
		c.stepExecutor(x, task.ExecutorShutdown, evictionGrace(x.grace(c.cfg), ev.Graceful))
		return
	}
	if e := c.taskIn(ev.Container); e != nil && (e.life.State() == task.Running || preempts && e.isEnding()) {
		c.evictTask(e, ev.End, ev.Graceful)
	}
}

// evictTask kills a task that has not ended. It has a grace period only if graceful is set.
func (c *Core) evictTask(e *taskEntry, end task.End, graceful bool) {
	if !e.isEnding() {
		c.counters.countEviction(end)
	}
	if isPreempted(end.Reason) {
		end.State = e.framework.goneState()
	}
	c.stepTask(e, task.Kill{Grace: new(evictionGrace(e.grace, graceful)), End: end})
}

func (e *taskEntry) isEnding() bool { return e.life.IsEnding() }

// evictionGrace returns how much of its own grace period an evicted task gets.
func evictionGrace(own time.Duration, graceful bool) time.Duration {
	if !graceful {
		return 0
	}
	return min(own, maxPreemptionGrace)
}

// PreemptionGrace returns how long the task or the custom executor in a container has to exit after a graceful Evict. For a task
// group, it is the longest time of its tasks. It is 0 for any other container.
func (c *Core) PreemptionGrace(id ids.ContainerID) time.Duration {
	var own time.Duration
	if e := c.taskIn(id); e != nil {
		own = e.grace
	} else if x := c.executorIn(id); x != nil && x.runsTaskGroups {
		for _, e := range x.tasks {
			own = max(own, e.grace)
		}
	} else if x != nil {
		own = x.grace(c.cfg)
	}
	return evictionGrace(own, true /* graceful */)
}

// explainPreemption replaces the TASK_KILLED with which a preempted executor ends a task in its grace period. The framework gets the
// same state and reason as without a grace period.
func (x *executor) explainPreemption(s *v1.TaskStatus) {
	if s.GetState() == v1.TaskState_TASK_KILLED && isPreempted(x.life.End.Reason) {
		s.State, s.Reason, s.Message = x.framework.goneState().Enum(), x.life.End.Reason, new(x.life.End.Message)
	}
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
