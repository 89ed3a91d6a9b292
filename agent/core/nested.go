package core

import (
	"errors"
	"fmt"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/agent/core/nested"
	"mezzo/agent/core/task"
	"mezzo/agent/launch"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/wire/grant"
)

// This file connects the core to package nested, which manages the life cycle of the containers that
// callers launch through the operator API. Launches are validated and planned here, because only the
// core knows the tasks and executors that can be parents, and what a container may use.

// launchNested handles a call to launch a nested or standalone container. The call is idempotent: if
// the ID is already in use, the Answer has Existed set.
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
		c.emit(Answer{Call: ev.Call, Err: fmt.Errorf("launch container %q: the agent is shutting down: %w", nested.Path(id), errs.Unavailable)})
		return
	}
	n, effect, err := c.planNested(ev.What, ev.Grant)
	if err != nil {
		c.emit(Answer{Call: ev.Call, Err: err})
		return
	}
	c.nested.Add(n, ev.Call)
	c.emit(effect)
}

// planNested validates a launch call. It returns the container to add to the tree, and the effect
// that launches it.
func (c *Core) planNested(call *agent.Call_LaunchContainer, g *grant.Grant) (*nested.Container, Launch, error) {
	id := call.GetContainerId()
	child := &nested.Container{ID: id, Name: nested.Name(id), Resources: call.GetResources(), Ceilings: call.GetLimits()}
	effect := Launch{Container: child.Name, Dir: child.Dir()}
	params := launch.Nested{
		Name: child.Name, Path: nested.Path(id), Agent: ids.AgentID(c.agentID()), Endpoint: c.cfg.Address, Permit: c.cfg.Permit,
		Sandbox: filepath.Join(c.cfg.WorkDir, effect.Dir), Command: call.GetCommand(), Container: call.GetContainer(),
		Resources: child.Resources, Ceilings: child.Ceilings, Grant: g,
	}
	var err error
	if id.GetParent() != nil {
		if child.Place, err = c.placeIn(id.GetParent()); err != nil {
			return nil, effect, err
		}
		if e := c.taskIn(child.Outermost); e != nil && labels.Value(e.info.GetLabels(), labels.Lease) != "" {
			return nil, effect, fmt.Errorf("a task with a lease can't have nested containers, which would outlive it: %w", errs.Unsupported)
		}
		if err := c.nested.CheckRoom(child.Outermost); err != nil {
			return nil, effect, err
		}
		child.Bytes = ledger.Footprint(call, proto.Size(call))
		if err := c.checkNestedShare(child); err != nil {
			return nil, effect, err
		}
		if f := c.findFramework(child.Framework); f != nil {
			params.Framework = f.info
		}
		if e := c.taskIn(child.Outermost); e != nil {
			effect.Outermost = e.sandbox()
		} else if x := c.executorIn(child.Outermost); x != nil {
			effect.Outermost = x.sandbox()
		}
		params.Role = c.roleIn(child.Outermost)
		params.Executor = child.Executor
		params.Parent = child.Parent
		// A child may mount from its parent's sandbox only if the parent is a task group. If the parent
		// is a task, that task could plant a symlink in its sandbox and redirect the mount.
		if child.InGroup {
			x := c.executorIn(child.Parent)
			effect.Run = x.sandbox()
			params.Parent = "" // a group has no real container to nest in
			params.Group, params.GroupBaseLimits = x.container.id, x.limits
			params.GroupInfo = x.info
			params.GroupResources = x.info.GetResources()
			params.GroupVolumes = c.volumesIn(x.info.GetResources())
			params.GroupSandbox = effect.Run.Path(c.cfg.WorkDir)
		}
	}
	child.UnixUser = g.GetUnixUser()
	child.HostFeatures = access.HostFeatures(params.Framework.GetUser(), params.Command, params.Container)
	if id.GetParent() == nil {
		network, _ := request.OfContainer(params.Container) // NewNested refuses an invalid one
		child.HostFeatures = append(child.HostFeatures, access.NetworkFeatures(network)...)
	}
	params.Secrets = extractSecrets(&params) // leaves placeholders where the values were
	if effect.Plan, err = launch.NewNested(params); err == nil {
		err = c.cfg.CheckURIs(effect.Plan.URIs)
	}
	child.Limits = effect.Plan.Spec.Limits
	effect.Owner = c.nestedOwner(child)
	return child, effect, err
}

// nestedOwner returns the Owner of a nested or standalone container.
func (c *Core) nestedOwner(n *nested.Container) Owner {
	return Owner{Nested: true, Limits: n.Limits, Principal: c.PrincipalIn(n.Outermost)}
}

// roleIn returns the role of the task or executor that owns the given container, or "" if neither
// does, as for a standalone container.
func (c *Core) roleIn(id ids.ContainerID) string {
	if e, ok := c.containers[id].(*taskEntry); ok {
		return workdir.RoleOf(e.info.GetResources())
	}
	if x := c.executorIn(id); x != nil {
		return workdir.RoleOf(x.info.GetResources())
	}
	return ""
}

// placeIn returns the Place for a new child of the given container. It looks for that parent first
// among the containers launched through the operator API, and then among tasks and executors.
//
// Errors: errs.NotFound; errs.Conflict if the parent is not running.
func (c *Core) placeIn(id *v1.ContainerID) (nested.Place, error) {
	place, err := c.nested.PlaceIn(id)
	if !errors.Is(err, errs.NotFound) {
		return place, err
	}
	o := c.containers[ids.ContainerID(id.GetValue())]
	if o == nil || !nested.Same(o.fullID(), id) { // the parents in the ID must match too
		return place, err // still errs.NotFound
	}
	if !o.isRunning() {
		return place, fmt.Errorf("container %q does not run: %w", nested.Path(id), errs.Conflict)
	}
	return o.childPlace(), nil
}

// performNested translates the effects of package nested into those of the core.
func (c *Core) performNested(effects []nested.Effect) {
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
			c.emit(Adopt{e.Container.Name, c.nestedOwner(e.Container)})
		case nested.Emptied: // the last container nested in e.Container is gone
			if x := c.executorIn(e.Container); x != nil {
				c.maybeRetireExecutor(x)
			}
		}
	}
}

// callerContainer implements owner for a container that a caller launched, by forwarding the
// container's events to package nested.
type callerContainer struct{ *nested.Container }

func (o callerContainer) launched(c *Core, ev Launched) {
	o.User = ev.User
	c.performNested(c.nested.Launched(o.Name, ev.PID))
}

func (o callerContainer) launchFailed(c *Core, ev LaunchFailed) {
	c.performNested(c.nested.LaunchFailed(o.Name, ev.Err))
}

func (o callerContainer) exited(c *Core, exit task.Exited) {
	c.performNested(c.nested.Exited(o.Name, exit))
}

func (o callerContainer) destroyed(c *Core) { c.performNested(c.nested.Destroyed(o.Name)) }

func (o callerContainer) attrs(more ...Attr) []Attr {
	return append([]Attr{{"container_id", string(o.Name)}, {"name", nested.Path(o.ID)}}, more...)
}
