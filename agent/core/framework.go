package core

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/task"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
)

// framework is a framework that has or had tasks on this agent.
type framework struct {
	info      *v1.FrameworkInfo // the newest description from the master
	executors []*executor       // executors that exist or have tasks, in order of arrival
	tasks     []*entry          // live tasks, in order of arrival
	completed []*entry          // completed tasks, the oldest first; at most MaxCompletedTasksPerFramework
	memory    *memoryShare      // the share of Core.memory that the completed tasks take

	removed   bool // the master shut it down: its tasks end, and nobody waits for their updates
	unsaved   bool // it is listed in Core.unsaved
	forgotten bool // its record is to be removed
}

func newFramework() *framework {
	f := &framework{memory: &memoryShare{}}
	f.memory.Of = f
	return f
}

func (f *framework) id() string { return f.info.GetId().GetValue() }

// find returns the live task of that id, or nil.
func (f *framework) find(id ids.TaskID) *entry {
	for _, e := range f.tasks {
		if e.id() == string(id) {
			return e
		}
	}
	return nil
}

// has reports whether the framework has a capability.
func (f *framework) has(want v1.FrameworkInfo_Capability_Type) bool {
	return slices.ContainsFunc(f.info.GetCapabilities(), func(c *v1.FrameworkInfo_Capability) bool {
		return c.GetType() == want
	})
}

// findFramework returns the live framework of that id, or nil.
func (c *Core) findFramework(id ids.FrameworkID) *framework {
	for _, f := range c.frameworks {
		if f.id() == string(id) {
			return f
		}
	}
	return nil
}

func (c *Core) findTask(fid *v1.FrameworkID, tid *v1.TaskID) *entry {
	f := c.findFramework(ids.FrameworkID(fid.GetValue()))
	if f == nil {
		return nil
	}
	return f.find(ids.TaskID(tid.GetValue()))
}

// frameworkOf returns the live framework of info, and updates its description. A completed framework
// becomes live again. It returns nil if a live framework of another principal has the same ID.
func (c *Core) frameworkOf(info *v1.FrameworkInfo) *framework {
	if f := c.findFramework(ids.FrameworkID(info.GetId().GetValue())); f != nil {
		if f.isOfAnother(info) {
			c.trace(Warn, "ignored a launch: another principal's framework still has this ID", Attr{"framework_id", f.id()})
			return nil
		}
		if !proto.Equal(f.info, info) {
			f.info = info
			c.save(f)
		}
		return f
	}
	f := newFramework()
	for i, p := range c.completed {
		if p.id() == info.GetId().GetValue() {
			// A framework can choose the ID of one that the master has forgotten. It must not get that one's sandboxes.
			for p.isOfAnother(info) && len(p.completed) > 0 {
				c.forgetOldest(p)
			}
			f.completed, f.memory = p.completed, p.memory
			f.memory.Of = f
			for _, e := range f.completed {
				e.framework = f
			}
			c.completed = slices.Delete(c.completed, i, i+1)
			break
		}
	}
	f.info = info
	c.save(f)
	c.frameworks = append(c.frameworks, f)
	return f
}

// isOfAnother reports whether f belongs to another principal than the framework that info describes.
func (f *framework) isOfAnother(info *v1.FrameworkInfo) bool {
	return f.info.GetPrincipal() != "" && f.info.GetPrincipal() != info.GetPrincipal()
}

// retire moves a task to the completed ones, if its container is gone and its last update is
// acknowledged.
func (c *Core) retire(e *entry) {
	f := e.framework
	c.overIfDone(e)
	if !e.finished() || c.taskIn(e.container.id) != e {
		return
	}
	c.live = without(c.live, e)
	f.tasks = without(f.tasks, e)
	delete(c.containers, e.container.id)
	e.completedAt, e.secrets = c.now, nil
	c.save(e)
	c.complete(e)
	c.completeIfIdle(f)
}

// finished reports whether nothing more happens to the task: it has ended, its container is gone,
// and no update waits for its framework.
func (e *entry) finished() bool {
	running := e.container.exists || e.executor != nil && e.life.State() != task.Done
	return !running && (e.stream.Closed() || e.framework.removed)
}

// completeIfIdle moves a framework without tasks and executors to the completed ones.
func (c *Core) completeIfIdle(f *framework) {
	if len(f.tasks) > 0 || len(f.executors) > 0 || !slices.Contains(c.frameworks, f) {
		return
	}
	c.frameworks = without(c.frameworks, f)
	c.completed = append(c.completed, f)
	for len(c.completed) > c.cfg.MaxCompletedFrameworks {
		oldest := c.completed[0]
		for len(oldest.completed) > 0 {
			c.forgetOldest(oldest)
		}
		oldest.forgotten = true
		c.save(oldest)
		c.completed = c.completed[1:]
	}
}

// without returns a new list, so that a loop over the old one goes on unharmed.
func without[T comparable](list []T, x T) []T {
	out := make([]T, 0, len(list))
	for _, y := range list {
		if y != x {
			out = append(out, y)
		}
	}
	return out
}
