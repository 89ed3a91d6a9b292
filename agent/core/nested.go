package core

import (
	"errors"
	"fmt"
	"path/filepath"

	"mezzo/agent/launch"
	"mezzo/agent/nested"
	"mezzo/agent/task"
	"mezzo/agent/workdir"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/internal/errs"
)

// Package nested decides the life of the containers that callers launch. Only the core knows whether
// they may be launched: what the container around one is, and what it may use.

// launchNested launches a container for a caller. If a container of that ID is there
// already, a caller that repeats its call learns that.
func (c *Core) launchNested(ev LaunchContainer) {
	id := ev.What.GetContainerId()
	if err := nested.Check(id); err != nil {
		c.emit(Answer{Call: ev.Call, Err: err})
		return
	}
	if c.nested.Has(nested.Name(id)) {
		c.emit(Answer{Call: ev.Call, Existed: true})
		return
	}
	if c.stopping != nil {
		c.emit(Answer{Call: ev.Call, Err: fmt.Errorf("launch container %q: the agent ends: %w", nested.Path(id), errs.Unavailable)})
		return
	}
	n, l, err := c.planNested(ev.What)
	if err != nil {
		c.emit(Answer{Call: ev.Call, Err: err})
		return
	}
	c.nested.Add(n, ev.Call)
	c.emit(l)
}

// planNested plans a container for a caller.
func (c *Core) planNested(call *agent.Call_LaunchContainer) (*nested.Container, Launch, error) {
	id := call.GetContainerId()
	n := &nested.Container{ID: id, Name: nested.Name(id), Resources: call.GetResources(), Ceilings: call.GetLimits()}
	l := Launch{Container: n.Name, Dir: n.Dir()}
	p := launch.Nested{
		Name: n.Name, Path: nested.Path(id), Agent: ids.AgentID(c.agentID()), Endpoint: c.cfg.Address, Permit: c.cfg.Permit,
		Sandbox: filepath.Join(c.cfg.WorkDir, l.Dir), Command: call.GetCommand(), Container: call.GetContainer(),
		Resources: n.Resources, Ceilings: n.Ceilings,
	}
	var err error
	if id.GetParent() != nil {
		if n.Place, err = c.placeIn(id.GetParent()); err != nil {
			return nil, l, err
		}
		if err := c.nested.CheckRoom(n.Outermost); err != nil {
			return nil, l, err
		}
		if f := c.findFramework(n.Framework); f != nil {
			p.Framework = f.info
		}
		p.Role, p.Executor, p.Within = c.roleIn(n.Outermost), n.Executor, n.Within
		// Only a group's sandbox may be shared: a task could plant a link in its own sandbox
		// and redirect the mount.
		if n.InGroup {
			x := c.executorIn(n.Within)
			l.Run = x.run()
			p.Within, p.Group, p.Own, p.Parent = "", x.container.id, x.limits, l.Run.Path(c.cfg.WorkDir)
		}
	}
	p.Secrets = secretsIn(&p)
	if l.Plan, err = launch.NewNested(p); err == nil {
		err = c.cfg.CheckURIs(l.Plan.URIs)
	}
	n.Limits = l.Plan.Spec.Limits
	l.Owner = Owner{Nested: true, Limits: n.Limits}
	return n, l, err
}

// roleIn returns the role for which a task or an executor runs.
func (c *Core) roleIn(id ids.ContainerID) string {
	if e, ok := c.containers[id].(*entry); ok {
		return workdir.RoleOf(e.info.GetResources())
	}
	if x := c.executorIn(id); x != nil {
		return workdir.RoleOf(x.info.GetResources())
	}
	return ""
}

// placeIn returns the place of a container that is to be nested in the one with this ID.
//
// Errors: errs.NotFound; errs.Conflict if that container does not run.
func (c *Core) placeIn(id *v1.ContainerID) (nested.Place, error) {
	place, err := c.nested.PlaceIn(id)
	if !errors.Is(err, errs.NotFound) {
		return place, err
	}
	o := c.containers[ids.ContainerID(id.GetValue())]
	if o == nil || !nested.Same(o.fullID(), id) {
		return place, err
	}
	if !o.runs() {
		return place, fmt.Errorf("container %q does not run: %w", nested.Path(id), errs.Conflict)
	}
	return o.inside(), nil
}

// perform does what package nested decided.
func (c *Core) perform(effects []nested.Effect) {
	for _, e := range effects {
		switch e := e.(type) {
		case nested.Act:
			c.emit(Act(e))
		case nested.Answer:
			c.emit(Answer(e))
		case nested.Signal:
			c.emit(Signal(e))
		case nested.RemoveSandbox:
			c.emit(RemoveSandbox(e))
		case nested.Adopt:
			c.emit(Adopt{e.Container.Name, Owner{Nested: true, Limits: e.Container.Limits}})
		case nested.Emptied:
			if x := c.executorIn(e.Container); x != nil {
				c.retireExecutor(x)
			}
		}
	}
}

// callers owns a container that a caller launched.
type callers struct{ *nested.Container }

func (o callers) launched(c *Core, ev Launched) { c.perform(c.nested.Launched(o.Name, ev.PID)) }

func (o callers) launchFailed(c *Core, ev LaunchFailed) {
	c.perform(c.nested.LaunchFailed(o.Name, ev.Err))
}

func (o callers) exited(c *Core, exit task.Exited) { c.perform(c.nested.Exited(o.Name, exit)) }

func (o callers) destroyed(c *Core) { c.perform(c.nested.Destroyed(o.Name)) }

func (o callers) attrs(more ...Attr) []Attr {
	return append([]Attr{{"container_id", string(o.Name)}, {"name", nested.Path(o.ID)}}, more...)
}
