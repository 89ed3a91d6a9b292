package core

import (
	"time"

	"mezzo/agent/nested"
	"mezzo/agent/task"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// container is the container of a task, an executor or a task group. Package nested tracks the containers
// nested in it, and destroys them before this one.
type container struct {
	id    ids.ContainerID
	agent ids.AgentID // the agent's ID at the launch, which is part of the sandbox's path
	pid   uint32      // ID of the first process; 0 if it never ran or the number is not known

	// exists is true from the decision to launch until LaunchFailed or Destroyed: in
	// between, containerd may have the container. The container of a task group is only a
	// name, so it never exists.
	exists bool
}

// owner is what a container is for: a task, an executor, or a caller of the operator API. It learns
// what happens to its container.
type owner interface {
	launched(*Core, Launched)
	launchFailed(*Core, LaunchFailed)
	exited(*Core, task.Exited)
	destroyed(*Core)
	attrs(more ...Attr) []Attr
}

// outer is a task, an executor or a task group: an owner in whose container others can be nested.
type outer interface {
	owner
	// fullID returns the container's ID with its parent, as callers name it; nil if the task is in
	// its executor's container.
	fullID() *v1.ContainerID
	// runs reports whether another container can be nested in it.
	runs() bool
	// exists reports whether containers that were nested in it can still be there.
	exists() bool
	// inside returns the place of containers that are nested in it.
	inside() nested.Place
}

// ownerOf returns the owner of a container; nil, with a trace, if there is none.
func (c *Core) ownerOf(id ids.ContainerID, event string) owner {
	if n := c.nested.Find(id); n != nil {
		return callers{n}
	}
	if o := c.containers[id]; o != nil {
		return o
	}
	c.trace(Warn, "event of an unknown container", Attr{"container_id", string(id)}, Attr{"event", event})
	return nil
}

// taskIn returns the live task whose container this is, or nil.
func (c *Core) taskIn(id ids.ContainerID) *entry {
	e, _ := c.containers[id].(*entry)
	return e
}

// executorIn returns the executor or task group whose container this is, or nil.
func (c *Core) executorIn(id ids.ContainerID) *executor {
	x, _ := c.containers[id].(*executor)
	return x
}

// act asks for an action on a container. Before a container is destroyed, everything inside
// it ends.
func (c *Core) act(b *container, a task.Action) {
	if a == task.Destroy {
		c.perform(c.nested.Destroy(b.id))
		return
	}
	c.emit(Act{b.id, a})
}

// destroyed records that a container no longer exists. One that could not be removed counts as destroyed
// too: the shell goes on trying, and so does the next agent process.
func (c *Core) destroyed(ev Destroyed) {
	o := c.ownerOf(ev.Container, "destroyed")
	if o == nil {
		return
	}
	if ev.Err != nil {
		c.counters.DestroyErrors++
		c.trace(Warn, "container left behind", o.attrs(Attr{"err", ev.Err.Error()})...)
	}
	o.destroyed(c)
}

func (e *entry) fullID() *v1.ContainerID {
	id := e.container.id.Proto()
	if x := e.executor; x != nil {
		if !x.group {
			return nil
		}
		id.Parent = x.container.id.Proto()
	}
	return id
}

func (e *entry) exists() bool { return e.container.exists }

func (e *entry) inside() nested.Place {
	return nested.Place{
		Within: e.container.id, Outermost: e.container.id, Framework: ids.FrameworkID(e.framework.id()), Executor: e.executorID(),
	}
}

func (e *entry) runs() bool {
	return e.container.exists && (e.life.State() == task.Running || e.life.State() == task.Killing)
}

func (e *entry) launched(c *Core, ev Launched) {
	e.container.pid = ev.PID
	c.save(e)
	c.step(e, task.Launched{})
	if e.life.State() == task.Running {
		e.probes.Start(c.now)
	}
}

func (e *entry) launchFailed(c *Core, ev LaunchFailed) {
	if e.life.State() == task.Starting {
		c.counters.LaunchErrors++
	}
	c.step(e, task.LaunchFailed{Why: errs.Text(ev.Err), ExitCode: ev.ExitCode})
	e.container.exists = false
	c.save(e)
	c.retire(e)
}

func (e *entry) exited(c *Core, exit task.Exited) { c.step(e, exit) }

func (e *entry) destroyed(c *Core) {
	e.container.exists = false
	c.save(e)
	c.retire(e)
}

// progressEvery is the least time between two updates about the same launch.
const progressEvery = 5 * time.Second

// progressed reports how far a slow launch has come, unless the framework has not yet
// acknowledged the report before.
func (c *Core) progressed(ev Progressed) {
	e := c.taskIn(ev.Container)
	if e == nil || e.life.State() != task.Starting || e.stream.Pending() > 0 {
		return
	}
	if last := e.statuses[len(e.statuses)-1]; unixSeconds(c.now)-last.GetTimestamp() >= progressEvery.Seconds() {
		c.step(e, task.Progress{What: ev.What})
	}
}
