package routing

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/routes"
	"mezzo/master/registry"
)

// SetRoutes replaces the host names of a task that runs. The task's agent finds them in its view, like all other agents. SetRoutes
// does nothing if the task has those names already, or has no endpoint.
//
// Errors: errs.Forbidden unless f is one of the orchestrator's frameworks; errs.Conflict and errs.Exhausted as for a launch.
func (t *Table) SetRoutes(now time.Time, f *v1.FrameworkInfo, task sites.TaskRoutes) error {
	if !isOrchestrator(f) {
		return fmt.Errorf("only a service of `mezzo up` can have a host name: %w", errs.Forbidden)
	}
	e := t.endpoints[endpointID(ids.AgentID(task.Agent), &routes.Owner{FrameworkId: []byte(f.GetId().GetValue()), Id: []byte(task.Task)})]
	if e == nil || e.record.GetEnded() || e.record.Routes() == task.Routes {
		return nil
	}
	r := proto.CloneOf(e.record)
	plain := slices.DeleteFunc(r.Published, func(p *routes.Published) bool { return p.GetHost() != "" })
	r.Published = nil
	for _, route := range task.Routes.Routes() {
		r.Published = append(r.Published, &routes.Published{Port: sites.HTTPSPort, Target: uint32(route.Port), Host: route.Name})
	}
	if err := (&portCheck{table: t, node: e.node}).add(r, nil); err != nil {
		return err
	}
	wasEverywhere := t.ports.isAnyEverywhere()
	t.takePorts(now, e.node, r)
	r.Published = append(plain, r.Published...)
	t.setRecord(now, e, r)
	t.save(registry.Endpoint(r.GetId(), r))
	if !wasEverywhere && t.ports.isAnyEverywhere() {
		t.leaseAll(now)
	}
	return nil
}
