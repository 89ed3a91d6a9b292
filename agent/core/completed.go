package core

import (
	"google.golang.org/protobuf/proto"

	"mezzo/api/bounds"
	"mezzo/internal/recent"
)

// The agent remembers a limited number of completed tasks (see Config), and limits their size, too: each
// is shortened to completedTaskBytes, and all together take at most maxCompletedBytes. Above that, the
// framework that takes the most memory loses its oldest task. The history of ended tasks for `mezzo
// describe` is separate: it is on disk and has other limits.

const (
	maxCompletedBytes     = 64 * bounds.MiB
	completedTaskBytes    = 64 * bounds.KiB
	completedTaskOverhead = 2 * bounds.KiB // size of a taskEntry without its messages
)

// memoryShare tracks how much of maxCompletedBytes one framework's completed tasks use.
type memoryShare = recent.Account[*framework]

// addCompleted adds a task to its framework's completed tasks, and evicts old ones if a limit is
// exceeded.
func (c *Core) addCompleted(e *taskEntry) {
	if short := bounds.ShortenTaskInfo(e.info, completedTaskBytes); short != e.info {
		e.info, e.infoSaved = short, false // it was too large; shorten it in the checkpoint, too
		c.markUnsaved(e)
	}
	e.cachedProto = bounds.ShortenTask(e.proto(), completedTaskBytes)
	e.bytes = completedTaskOverhead + proto.Size(e.info) + proto.Size(e.cachedProto)
	f := e.framework
	f.completed = append(f.completed, e)
	c.memory.Add(f.memory, e.bytes)
	if len(f.completed) > c.cfg.MaxCompletedTasksPerFramework {
		c.forgetOldest(f)
	}
	// While the total exceeds maxCompletedBytes, evict from the framework that uses the most.
	for largest := c.memory.NextToEvict(); largest != nil; largest = c.memory.NextToEvict() {
		c.forgetOldest(largest.Key)
	}
}

// forgetOldest drops f's oldest completed task and marks it for deletion from the checkpoint at the
// end of this step. f.completed must not be empty.
func (c *Core) forgetOldest(f *framework) {
	e := f.completed[0]
	f.completed[0], f.completed = nil, f.completed[1:] // nil lets the task be garbage collected
	c.memory.Add(f.memory, -e.bytes)
	e.forgotten = true
	c.markUnsaved(e)
}
