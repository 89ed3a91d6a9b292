package routing

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/wire/routes"
	"mezzo/master/registry"
)

// Task is a *v1.TaskInfo or a *v1.Task.
type Task interface {
	request.Task
	GetTaskId() *v1.TaskID
	GetName() string
	GetResources() []*v1.Resource
}

// Launch describes a task, or the tasks of a group, on a connected agent.
type Launch struct {
	Agent       ids.AgentID
	Framework   *v1.FrameworkInfo // its id is set
	Role        string
	Tasks       []Task
	Executor    *v1.ExecutorInfo // nil for a command task
	NewExecutor bool             // the executor is not on the agent yet
}

// isOrchestrator reports whether a framework is one of the orchestrator, which alone checks who owns a host name. The master lets no
// other caller subscribe with such an ID.
func isOrchestrator(f *v1.FrameworkInfo) bool {
	return strings.HasPrefix(f.GetId().GetValue(), api.FrameworkPrefix)
}

// Claim is what a launch needs of the cluster network. The zero value needs nothing.
type Claim struct {
	node    *node
	records []*routes.Endpoint
	running bool // the tasks run already, so their ports take precedence over those in a backup
}

// Check returns what a launch needs, or why it can't have it. It changes nothing.
//
// Errors: errs.Invalid; errs.Unsupported if the agent can't provide the network; errs.Conflict if a port is
// taken; errs.Exhausted if there is no subnet or service address left.
func (t *Table) Check(now time.Time, l Launch) (Claim, error) {
	return t.fillClaim(now, l, Claim{node: t.nodes[l.Agent]})
}

// fillClaim adds the records of a launch to c.
func (t *Table) fillClaim(now time.Time, l Launch, c Claim) (Claim, error) {
	ports := portCheck{table: t, node: c.node, running: c.running, executor: l.Executor.GetResources()}
	for _, task := range l.Tasks {
		r, err := request.OfTask(task, l.Executor)
		switch {
		case err != nil:
			return Claim{}, err
		case len(r.Networks) == 0:
			continue
		case slices.ContainsFunc(r.Ports, func(p request.Port) bool { return p.Host != "" }) && !isOrchestrator(l.Framework):
			return Claim{}, fmt.Errorf("only a service of `mezzo up` can have a host name; use x-mezzo.https in its file: %w", errs.Invalid)
		}
		record := l.taskRecord(task, r)
		if err := ports.add(record, task.GetResources()); err != nil {
			return Claim{}, err
		}
		c.records = append(c.records, record)
	}
	if l.NewExecutor {
		r, err := request.OfContainer(l.Executor.GetContainer())
		if err != nil {
			return Claim{}, fmt.Errorf("executor: %w", err)
		}
		if len(r.Networks) > 0 {
			c.records = append(c.records, l.executorRecord(r))
		}
	}
	if len(c.records) == 0 {
		return Claim{}, nil
	}
	if err := t.keys.whyUnfit(c.node); err != nil && (!c.running || c.node.lease == nil) { // a running task may get its network back
		return Claim{}, err
	}
	if c.node.lease == nil {
		if _, err := t.freeSubnet(); err != nil {
			return Claim{}, err
		}
	}
	if err := t.services.check(now, c.records); err != nil {
		return Claim{}, err
	}
	return c, nil
}

// Launch adds the endpoints of a claim that Check has just returned.
func (t *Table) Launch(now time.Time, c Claim) {
	if len(c.records) == 0 {
		return
	}
	_ = t.ensureLease(now, c.node) // Check has found a subnet
	wasEverywhere := t.ports.isAnyEverywhere()
	for _, r := range c.records {
		if old := t.endpoints[r.GetId()]; old != nil { // a task that ended with the same ID
			t.removeEndpoint(now, old)
		}
		t.takePorts(now, c.node, r)
		if r.GetService() != "" {
			t.use(t.services.ensure(now, serviceOf(r), 0))
		}
		r.Peer = c.node.lease.GetPeer()
		t.addEndpoint(now, c.node, r)
		t.save(registry.Endpoint(r.GetId(), r))
	}
	if !c.running { // an agent that returns after a restore must not take the subnet of one that has not returned yet
		t.grow(c.node)
	}
	if !wasEverywhere && t.ports.isAnyEverywhere() {
		t.leaseAll(now)
	}
}

// Limits of the fields that exist only for the names of Mesos-DNS.
const (
	maxNameBytes  = 255
	maxNamedPorts = 64
	maxHostPorts  = 16
)

// text returns s as a message can carry it.
func text(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxNameBytes)], "") }

func (l Launch) newRecord(id string, executor bool) *routes.Endpoint {
	o := &routes.Owner{FrameworkId: []byte(l.Framework.GetId().GetValue()), Id: []byte(id), Executor: executor}
	return &routes.Endpoint{
		Id: endpointID(l.Agent, o), AgentId: string(l.Agent), Owner: o,
		Tenant: []byte(request.Tenant(l.Role, l.Framework.GetPrincipal())), FrameworkName: text(l.Framework.GetName()),
		FrameworkUser: text(l.Framework.GetUser()), User: text(l.Executor.GetCommand().GetUser()),
	}
}

// executorRecord returns an endpoint that admits the executor's container while it has no tasks. Aliases and ports belong
// to the tasks.
func (l Launch) executorRecord(r request.Request) *routes.Endpoint {
	e := l.newRecord(l.Executor.GetExecutorId().GetValue(), true)
	for _, n := range r.Networks {
		e.Networks = append(e.Networks, &routes.Membership{Network: n.Name})
	}
	return e
}

func (l Launch) taskRecord(task Task, r request.Request) *routes.Endpoint {
	e := l.newRecord(task.GetTaskId().GetValue(), false)
	e.ExecutorId = []byte(l.Executor.GetExecutorId().GetValue())
	e.Service = r.Service
	e.Project, e.Hostnames, e.RoundRobin = r.Project, r.Hostnames, r.RoundRobin
	e.HostPorts = firstPorts(task.GetResources())
	switch task := task.(type) {
	case *v1.TaskInfo:
		e.User = cmp.Or(text(task.GetCommand().GetUser()), e.User)
	case *v1.Task:
		e.User = text(task.GetUser())
	}
	e.Name, e.DiscoveryName = text(task.GetName()), text(task.GetDiscovery().GetName())
	for _, n := range r.Networks {
		e.Networks = append(e.Networks, &routes.Membership{Network: n.Name, Aliases: slices.Compact(slices.Sorted(slices.Values(n.Aliases)))})
	}
	slices.SortFunc(e.Networks, func(a, b *routes.Membership) int { return cmp.Compare(a.GetNetwork(), b.GetNetwork()) })
	for _, p := range r.Ports {
		if p.Scope != request.Mapped { // a mapped port is one of the task's resources, and concerns only its agent
			e.Published = append(e.Published, &routes.Published{
				Port: uint32(p.Port), Target: uint32(p.Target), Udp: p.UDP, Local: p.Scope == request.Local, Ip: p.IP.AsSlice(),
				Host: p.Host,
			})
		}
	}
	for _, p := range task.GetDiscovery().GetPorts().GetPorts() {
		if len(e.Ports) < maxNamedPorts && p.GetNumber() <= math.MaxUint16 {
			e.Ports = append(e.Ports, &routes.NamedPort{Name: text(p.GetName()), Number: p.GetNumber(), Protocol: text(p.GetProtocol())})
		}
	}
	return e
}

// firstPorts returns the lowest numbers of the resource "ports" in list.
func firstPorts(list []*v1.Resource) (ports []uint32) {
	for _, r := range portsIn(list) {
		for p := r.Begin; p <= min(r.End, math.MaxUint16) && len(ports) < maxHostPorts; p++ {
			ports = append(ports, uint32(p))
		}
	}
	return ports
}
