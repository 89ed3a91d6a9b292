package core

import (
	"mezzo/agent/probe"
	"mezzo/agent/task"
	v1 "mezzo/api/mesos/v1"
)

// fireProbes starts the attempts that are due.
func (c *Core) fireProbes(e *entry) {
	if e.life.State() == task.Running {
		e.probes.Due(c.now, func(k probe.Kind, a probe.Attempt) {
			c.emit(Probe{
				Container: e.container.id, PID: e.container.pid, Kind: k, Attempt: a, Task: e.info, Principal: e.framework.info.GetPrincipal(),
			})
		})
	}
}

// probed takes the outcome of an attempt. It no longer matters once the task is being killed.
func (c *Core) probed(ev Probed) {
	e := c.taskIn(ev.Container)
	if e == nil || e.life.State() != task.Running {
		return
	}
	switch news := e.probes.Result(c.now, ev.Kind, ev.Number, ev.Outcome); {
	case news == nil:
	case news.Kill:
		c.step(e, task.Kill{End: task.End{Reason: news.Reason.Enum(), Message: news.Message}})
	default:
		e.stream.Supersede(v1.TaskState_TASK_RUNNING) // the framework needs only the newest result
		c.step(e, task.News{Reason: news.Reason, Message: news.Message})
	}
}
