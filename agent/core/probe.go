package core

import (
	"mezzo/agent/core/task"
	"mezzo/agent/launch"
	"mezzo/agent/probe"
	v1 "mezzo/api/mesos/v1"
)

// checks returns a TaskInfo that has the task's checks, including the one from its image.
func (e *taskEntry) checks() *v1.TaskInfo {
	if e.imageCheck == nil {
		return e.info
	}
	return &v1.TaskInfo{HealthCheck: e.imageCheck, Check: e.info.GetCheck()}
}

// setUpProbes creates the task's probes, which have not started yet.
func (e *taskEntry) setUpProbes() {
	e.probes = probe.ForTask(e.checks())
	e.container.ports = newPortWatch(e.info)
	if e.checks().GetHealthCheck() != nil {
		e.container.ports.unanswered = nil // The check decides whether the task is ready.
		e.probes.SetStartInterval(launch.HealthStartInterval(e.info))
		e.probes.SetPatience(e.info.GetLabels())
		e.spareIfWritten()
	}
	if e.imageCheck != nil {
		e.probes.BeginUnhealthy()
	}
}

// fireProbes emits a Probe effect for each probe that is due, provided that the task is running. A
// probe is a health check, which can kill the task, or a general check, whose result is only
// reported. Package probe schedules both and interprets their results.
func (c *Core) fireProbes(e *taskEntry) {
	if e.life.State() == task.Running {
		e.probes.Due(c.now, func(k probe.Kind, a probe.Attempt) {
			c.emit(Probe{
				Container: e.container.id, PID: e.container.pid, Kind: k, Attempt: a, Task: e.checks(),
				Principal: e.framework.info.GetPrincipal(), Grant: e.container.grant,
			})
		})
	}
}

// handleProbeResult processes the result of one attempt, which may cause a status update or kill an
// unhealthy task. The result is ignored if the task is no longer in state Running.
func (c *Core) handleProbeResult(ev Probed) {
	e := c.taskIn(ev.Container)
	if e == nil || e.life.State() != task.Running {
		return
	}
	e.touch(c)
	switch update := e.probes.Result(c.now, ev.Kind, ev.Number, e.discountShim(ev)); {
	case update == nil: // nothing to report
	case update.Kill:
		c.stepTask(e, task.Kill{End: task.End{Reason: update.Reason.Enum(), Message: update.Message}})
	default:
		// The framework needs only the newest result, so drop a TASK_RUNNING that is still waiting
		// unsent at the end of the queue.
		e.stream.Supersede(v1.TaskState_TASK_RUNNING)
		c.stepTask(e, task.StatusChanged{Reason: update.Reason, Message: update.Message})
	}
}

// unhealthyEnd returns the end of a task that is killed after its health check has used up its retries. lead begins the message.
func (e *taskEntry) unhealthyEnd(lead string) task.End {
	return task.End{Reason: v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED.Enum(), Message: lead + " " + e.probes.Failures()}
}
