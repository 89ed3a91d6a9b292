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
	completedTaskOverhead = 2 * bounds.KiB // size of an entry without its messages
)

// memoryShare is what a framework's completed tasks take in Core.memory.
type memoryShare = recent.Owner[*framework]

// complete remembers a completed task, and forgets old ones if there are too many.
func (c *Core) complete(e *entry) {
	if short := bounds.ShortTaskInfo(e.info, completedTaskBytes); short != e.info {
		e.info, e.infoSaved = short, false
		c.save(e)
	}
	e.report = bounds.ShortTask(e.proto(), completedTaskBytes)
	e.bytes = completedTaskOverhead + proto.Size(e.info) + proto.Size(e.report)
	f := e.framework
	f.completed = append(f.completed, e)
	c.memory.Add(f.memory, e.bytes)
	if len(f.completed) > c.cfg.MaxCompletedTasksPerFramework {
		c.forgetOldest(f)
	}
	for o := c.memory.Over(); o != nil; o = c.memory.Over() {
		c.forgetOldest(o.Of)
	}
}

// forgetOldest forgets the task that a framework completed first; there must be one.
func (c *Core) forgetOldest(f *framework) {
	e := f.completed[0]
	f.completed[0], f.completed = nil, f.completed[1:]
	c.memory.Add(f.memory, -e.bytes)
	e.forgotten = true
	c.save(e)
}
