package core

import (
	"fmt"
	"slices"

	"mezzo/agent/task"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// runGroup accepts tasks that live and die together.
func (c *Core) runGroup(m *link.RunTaskGroup) {
	if m.GetFramework() == nil || m.GetExecutor() == nil || len(m.GetGroup().GetTasks()) == 0 {
		c.trace(Warn, "ignored a task group without framework, executor or tasks")
		return
	}
	f := c.frameworkOf(m.Framework)
	if f == nil {
		return
	}
	if f.removed {
		c.trace(Warn, "ignored a task group whose framework is being removed", Attr{"framework_id", f.id()})
		return
	}
	values := valuesOf(m.GetSecrets())
	var refusal error
	x := f.findExecutor(m.Executor.GetExecutorId().GetValue())
	switch {
	case x == nil:
		x, refusal = c.newExecutor(f, m.Executor, true, values)
		c.startExecutor(x)
	case !x.group:
		refusal = fmt.Errorf("executor %q is one of the framework's own: %w", x.id(), errs.Invalid)
	}
	c.lastArrived = max(c.lastArrived+1, c.now.UnixNano())
	number := c.lastArrived
	var tasks []*entry
	for _, info := range m.GetGroup().GetTasks() {
		id := info.GetTaskId().GetValue()
		if f.find(ids.TaskID(id)) != nil {
			c.trace(Warn, "ignored a task that is here already", Attr{"framework_id", f.id()}, Attr{"task_id", id})
			continue
		}
		e, err := c.newEntry(f, info, x, values)
		if err != nil && refusal == nil {
			refusal = fmt.Errorf("task %q: %w", id, err)
		}
		e.groupNumber = number
		x.tasks = append(x.tasks, e)
		tasks = append(tasks, e)
	}
	for _, e := range tasks {
		switch {
		case c.stopping != nil:
			c.step(e, task.Kill{End: task.End{Message: c.stopping.exit.Why}})
		case refusal != nil:
			c.step(e, task.Refuse{Why: errs.Text(refusal), Reason: v1.TaskStatus_REASON_TASK_GROUP_INVALID})
		default:
			c.step(e, task.Start{})
		}
		c.overIfDone(e)
	}
	c.retireExecutor(x)
}

// endGroup kills the other tasks of a group when one of them did not finish.
func (c *Core) endGroup(e *entry) {
	if e.groupNumber == 0 || e.statuses[len(e.statuses)-1].GetState() == v1.TaskState_TASK_FINISHED {
		return
	}
	for _, o := range slices.Clone(e.executor.tasks) {
		ending := o.life.State() == task.Done || o.life.State() == task.Killing || o.life.State() == task.Aborting
		if o.groupNumber == e.groupNumber && o != e && !ending {
			c.step(o, task.Kill{End: task.End{Message: fmt.Sprintf("Task %q of its group did not finish", e.id())}})
			c.overIfDone(o)
		}
	}
}
