package core

import (
	"errors"
	"fmt"
	"slices"

	"mezzo/agent/core/task"
)

// Check verifies the invariants listed in doc.go, and that the core's lists and maps agree with each
// other. It returns all violations. Tests call it after each step.
//
// A task is "live" until it has ended (task.Done), its container is gone and no update awaits an
// acknowledgement. It is then retired, and becomes "completed". A framework is live while it has a
// live task or executor.
func (c *Core) Check() error {
	var problems []error
	assert := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	liveTasks := 0
	for _, f := range c.frameworks {
		liveTasks += len(f.tasks)
		assert(len(f.tasks)+len(f.executors) > 0, "live framework %s has no live task", f.id())
		for _, x := range f.executors {
			assert(c.executorIn(x.container.id) == x, "executor %s is not found by its container", x.id())
			assert(x.alarm.isSetTo(x.nextWake(c)), "executor %s has changed, but was not touched", x.id())
			assert(x.container.exists || len(x.tasks) > 0 || c.nested.HasInside(x.container.id),
				"executor %s is live without a container or tasks", x.id())
			for _, e := range x.tasks {
				assert(e.executor == x && (e.container.exists || e.life.State() != task.Done),
					"task %s is listed under the wrong executor, or has ended and has no container", e.id())
			}
		}
		count, bytes := 0, 0
		for _, e := range f.tasks {
			assert(f.tasksByID[e.id()] == e, "task %s is not found by its ID", e.id())
			assert(e.alarm.isSetTo(e.nextWake(c)), "task %s has changed, but was not touched", e.id())
			count += e.stream.Pending()
			bytes += e.stream.Bytes()
		}
		assert(len(f.tasksByID) == len(f.tasks), "framework %s has %d tasks, and %d by ID", f.id(), len(f.tasks), len(f.tasksByID))
		assert(f.pendingCount == count && f.pendingBytes == bytes, "the sums of framework %s miss unacknowledged updates", f.id())
		assert(len(f.completed) <= c.cfg.MaxCompletedTasksPerFramework, "framework %s has %d completed tasks", f.id(), len(f.completed))
	}
	assert(liveTasks == len(c.live), "%d tasks in frameworks, %d live", liveTasks, len(c.live))
	for _, e := range c.live {
		assert(c.taskIn(e.container.id) == e, "task %s is not found by its container", e.id())
		assert(slices.Contains(e.framework.tasks, e), "task %s is missing from its framework's list", e.id())
		assert(slices.Contains(c.frameworks, e.framework), "task %s is live, its framework is not", e.id())
		assert(!e.canRetire(), "task %s is live, but its container is gone and its updates are acknowledged", e.id())
		assert((e.life.State() == task.Done) == e.hasTerminalStatus(),
			"task %s is %s, which contradicts its status updates", e.id(), e.life.State())
	}
	// Each task or executor must be indexed by the ID of its own container. childPlace().Parent is that
	// ID, since it names the parent that a nested container would get.
	for id, o := range c.containers {
		assert(o.childPlace().Parent == id, "container %s is found as %s", o.childPlace().Parent, id)
	}
	problems = append(problems, c.nested.Check())
	total := 0
	for _, f := range slices.Concat(c.frameworks, c.completed) {
		actual := 0
		for _, e := range f.completed {
			actual += e.bytes
		}
		assert(f.completedBytes == actual, "framework %s keeps %d bytes, but %d are accounted for", f.id(), actual, f.completedBytes)
		total += actual
	}
	assert(c.completedBytes == total, "completed tasks take %d bytes, but %d are accounted for", total, c.completedBytes)
	assert(len(c.completed) <= c.cfg.MaxCompletedFrameworks, "%d completed frameworks", len(c.completed))
	for _, f := range c.completed {
		assert(len(f.tasks) == 0, "completed framework %s has live tasks", f.id())
	}
	return errors.Join(problems...)
}

// hasTerminalStatus reports whether the task's newest status is terminal.
func (e *taskEntry) hasTerminalStatus() bool {
	n := len(e.statuses)
	return n > 0 && task.Terminal(e.statuses[n-1].GetState())
}
