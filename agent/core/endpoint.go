package core

import (
	"iter"
	"maps"
	"slices"

	"mezzo/agent/core/task"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/sites"
)

// Endpoint is a task or a custom executor whose container exists, and so may have an address.
type Endpoint struct {
	Framework ids.FrameworkID
	ID        string          // of the task or the executor
	Executor  bool            // it is an executor
	Container ids.ContainerID // the container that it runs in
	Ready     bool            // it is a task that runs, is healthy, awaits no port, and is neither frozen nor being killed
	Fallback  bool            // it would be ready, but fails a check that it has passed before, or lacks only some of its ports
	Routes    sites.RouteList // the host names whose ports the core watches
}

// Endpoints returns the endpoints of c.
func (c *Core) Endpoints() iter.Seq[Endpoint] {
	return func(yield func(Endpoint) bool) {
		for _, e := range c.live {
			if own, exists := e.endpoint(); exists && !yield(own) {
				return
			}
		}
		for _, f := range c.frameworks {
			for _, x := range f.executors {
				if x.container.exists && !yield(x.endpoint()) {
					return
				}
			}
		}
	}
}

// EndpointsIn returns the endpoints that run in one container.
func (c *Core) EndpointsIn(id ids.ContainerID) (all []Endpoint) {
	var tasks []*taskEntry
	if e := c.taskIn(id); e != nil {
		tasks = []*taskEntry{e}
	}
	if x := c.executorIn(id); x != nil && x.container.exists {
		tasks, all = x.tasks, []Endpoint{x.endpoint()}
	}
	for _, e := range tasks {
		if own, exists := e.endpoint(); exists && own.Container == id {
			all = append(all, own)
		}
	}
	return all
}

// TakeChangedContainers returns the containers for which a Step may have changed the result of EndpointsIn since the previous call.
func (c *Core) TakeChangedContainers() []ids.ContainerID {
	changed := slices.Sorted(maps.Keys(c.changedContainers))
	c.changedContainers = nil
	return changed
}

func (c *Core) noteChanged(id ids.ContainerID) {
	if c.changedContainers == nil {
		c.changedContainers = map[ids.ContainerID]bool{}
	}
	c.changedContainers[id] = true
}

func (x *executor) endpoint() Endpoint {
	return Endpoint{Framework: ids.FrameworkID(x.framework.id()), ID: x.id(), Executor: true, Container: x.container.id}
}

// endpoint describes a task, and reports whether the container in which it runs exists.
func (e *taskEntry) endpoint() (own Endpoint, exists bool) {
	in := &e.container
	if x := e.executor; x != nil && !x.runsTaskGroups && e.life.State() != task.Done {
		in = &x.container
	}
	own = Endpoint{Framework: ids.FrameworkID(e.framework.id()), ID: e.id(), Container: in.id, Routes: e.container.ports.routes}
	switch ports := &e.container.ports; {
	case !e.isUp():
	case ports.awaited == "":
		own.Ready, own.Fallback = e.isHealthy(), e.probes.Loss() != ""
	case len(ports.unanswered) > 0: // Visitors could otherwise keep it from answering.
	case ports.served != "": // It may open the other ports only for a client.
		own.Fallback = e.isHealthy()
	}
	return own, in.exists
}

// isUp reports whether only its health check and its ports can keep the task from getting traffic.
func (e *taskEntry) isUp() bool {
	switch state := e.life.State(); {
	case len(e.statuses) == 0 || e.container.frozenWhy != "":
		return false
	case state == task.Delivered:
		// An executor is registering again after each restart of the agent.
		if x := e.executor.life.State; e.killing || x != task.ExecutorRunning && x != task.ExecutorRegistering {
			return false
		}
	case state != task.Running:
		return false
	}
	return e.statuses[len(e.statuses)-1].GetState() == v1.TaskState_TASK_RUNNING
}

// isHealthy reports whether a task that is up passes its health check, or has none.
func (e *taskEntry) isHealthy() bool {
	last := e.statuses[len(e.statuses)-1]
	return last.GetHealthy() || last.Healthy == nil && e.info.GetHealthCheck() == nil
}
