package core

import (
	"mezzo/agent/core/task"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
)

// setFrozen informs the framework that a running task was frozen or thawed, or that the reason has changed. It skips the
// tasks of a custom executor, because that executor sends their statuses itself.
func (c *Core) setFrozen(ev Frozen) {
	e := c.taskIn(ev.Container)
	if e == nil || e.life.State() != task.Running || ev.Frozen && ev.Why == e.container.frozenWhy ||
		!ev.Frozen && e.container.frozenWhy == "" {
		return
	}
	change := task.StatusChanged{Message: ev.Why}
	e.container.frozenWhy = ""
	if ev.Frozen {
		e.container.frozenWhy = ev.Why
		change.Reason = v1.TaskStatus_REASON_CONTAINER_LIMITATION_DISK
	}
	e.stream.Supersede(v1.TaskState_TASK_RUNNING)
	c.stepTask(e, change)
}

// restoreFrozen reads from the task's newest saved status whether the task was frozen before the agent restarted.
func (e *taskEntry) restoreFrozen(newest *v1.TaskStatus) {
	if labels.Value(newest.GetLabels(), labels.Frozen) != "" && e.info.GetExecutor() == nil {
		e.container.frozenWhy = newest.GetMessage()
	}
}
