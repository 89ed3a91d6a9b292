package routing

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"mezzo/api/mesos/network/request"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/routes"
	"mezzo/internal/sorted"
)

// Contents are the records of a Table at one moment. They must not be modified, and any goroutine may read them.
type Contents struct {
	endpoints []*routes.Endpoint // unsorted
	plan      plan
	used      routes.Blocks
	leases    []*routes.Lease                 // sorted by subnet
	hostnames map[string]string               // of the registered agents among them, by ID
	services  []*routes.Service               // unsorted
	problems  map[string][]*routes.Problem    // by the ID of their agent
	outsiders map[string][]string             // see Table.outsiders
	firewalls map[string][]routes.ClosedPorts // by host name
	reserved  *reserved
	kept      map[portID]keeper
}

// Contents returns the current records.
func (t *Table) Contents() Contents {
	c := Contents{plan: t.plan, used: t.used, hostnames: map[string]string{}, problems: map[string][]*routes.Problem{}}
	for _, index := range sorted.Keys(t.leased) {
		n := t.leased[index]
		c.leases = append(c.leases, n.lease)
		c.hostnames[string(n.id)] = n.info.GetHostname()
		if len(n.problems) > 0 {
			c.problems[string(n.id)] = n.problems
		}
	}
	c.outsiders = t.outsiders()
	c.firewalls = t.firewallsOf()
	for _, s := range t.services.byName {
		c.services = append(c.services, s.record)
	}
	for _, e := range t.endpoints {
		c.endpoints = append(c.endpoints, e.record)
	}
	c.reserved, c.kept = t.reservedPorts(), maps.Clone(t.ports.kept)
	return c
}

// Range returns the addresses of the cluster network.
func (c Contents) Range() netip.Prefix { return c.plan.record.GetRange().Net() }

// Used returns the parts of the range that agents route.
func (c Contents) Used() routes.Blocks { return c.used }

// Viewer decides what a caller may see. All callers see the subnets, and the problems of whole machines.
type Viewer struct {
	Task func(*routes.Endpoint) bool // whether it may see an endpoint, with its ports and its service
	All  func(principal string) bool // whether it may see all services of a principal; with "", everything
}

// List returns what v may see of c.
func (c Contents) List(v Viewer) routes.Listing {
	l := routes.Listing{
		Range: c.Range(), Used: c.used, ServiceRange: c.plan.record.GetServices().Net(), MaxSubnets: c.plan.subnets,
		Encryption: c.plan.record.GetEncryption().Word(),
		Subnets:    []routes.ListedSubnet{}, Addresses: []routes.ListedAddress{},
	}
	for _, lease := range c.leases {
		for _, subnet := range subnetsOf(lease) {
			l.Subnets = append(l.Subnets, c.listSubnet(lease, subnet.Net()))
		}
	}
	slices.SortFunc(l.Subnets, func(a, b routes.ListedSubnet) int { return a.Subnet.Compare(b.Subnet) })
	var visible []*routes.Endpoint
	for _, e := range c.endpoints {
		if v.Task(e) {
			visible = append(visible, e)
		}
	}
	slices.SortFunc(visible, func(a, b *routes.Endpoint) int {
		return cmp.Or(cmp.Compare(a.GetAddress(), b.GetAddress()), cmp.Compare(a.GetId(), b.GetId()))
	})
	for _, e := range visible {
		if e.GetAddress() != 0 {
			l.Addresses = append(l.Addresses, c.listAddress(e))
		}
	}
	visible = slices.DeleteFunc(visible, (*routes.Endpoint).GetEnded)
	l.Services, l.Ports = c.listServices(visible, v), c.listPorts(visible, v)
	l.Problems = c.listProblems(l.Ports, v)
	l.Firewalls = c.listFirewalls()
	l.Reserved = c.reserved.list()
	return l
}

func listTenant(tenant []byte) routes.ListedTenant {
	role, principal := request.SplitTenant(string(tenant))
	return routes.ListedTenant{Team: teams.Of(principal), Principal: principal, Role: role}
}

func (c Contents) listSubnet(l *routes.Lease, subnet netip.Prefix) routes.ListedSubnet {
	s := routes.ListedSubnet{
		Subnet: subnet, AgentID: l.GetAgentId(), Hostname: c.hostnames[l.GetAgentId()],
		Host: l.GetPeer().HostAddr(), State: "active",
	}
	switch {
	case l.GetGoneSince() != 0:
		s.State = "gone"
	case l.GetLostSince() != 0:
		s.State = "unreachable"
	}
	return s
}

func (c Contents) listAddress(e *routes.Endpoint) routes.ListedAddress {
	a := routes.ListedAddress{
		ListedTenant: listTenant(e.GetTenant()), Address: routes.Addr(e.GetAddress()), State: routes.StateNotReady,
		FrameworkID: string(e.GetOwner().GetFrameworkId()), TaskID: string(e.GetOwner().GetId()), ExecutorID: string(e.GetExecutorId()),
		Name: e.GetName(), AgentID: e.GetAgentId(), Hostname: c.hostnames[e.GetAgentId()],
		Service: e.GetService(), Networks: routes.ListNetworks(e.GetNetworks()),
	}
	if e.GetOwner().GetExecutor() {
		a.TaskID, a.ExecutorID = "", a.TaskID
	}
	switch {
	case e.GetEnded():
		a.State = routes.StateEnded
	case e.GetSuspect():
		a.State = routes.StateSuspect
	case e.GetReady():
		a.State = routes.StateReady
	}
	return a
}

func (c Contents) listServices(live []*routes.Endpoint, v Viewer) []routes.ListedService {
	tasks, ready := map[serviceName]int{}, map[serviceName]int{}
	for _, e := range live {
		tasks[serviceOf(e)]++
		if e.GetReady() && !e.GetSuspect() {
			ready[serviceOf(e)]++
		}
	}
	listed := []routes.ListedService{}
	for _, s := range c.services {
		if name := (serviceName{string(s.GetTenant()), s.GetName()}); tasks[name] > 0 || v.All(principalOf(name.tenant)) {
			listed = append(listed, routes.ListedService{
				ListedTenant: listTenant(s.GetTenant()), Name: s.GetName(), Address: routes.Addr(s.GetAddress()),
				Networks: routes.ListNetworks(s.GetNetworks()), Tasks: tasks[name], Ready: ready[name],
			})
		}
	}
	slices.SortFunc(listed, func(a, b routes.ListedService) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
	})
	return listed
}

func (c Contents) listPorts(live []*routes.Endpoint, v Viewer) []routes.ListedPort {
	listed, positions := []routes.ListedPort{}, map[routes.ListedPort]int{}
	unused := maps.Clone(c.kept)
	for _, e := range live {
		for _, p := range e.GetPublished() {
			delete(unused, portOf(p))
			port := routes.ListedPort{
				ListedTenant: listTenant(e.GetTenant()), Port: uint16(p.GetPort()), Protocol: portOf(p).protocol(),
				Target: uint16(p.GetTarget()), Holder: e.Holder(), Service: e.ServiceTitle(), Site: p.GetHost(),
			}
			if ip, ok := netip.AddrFromSlice(p.GetIp()); ok {
				port.IP = ip.String()
			}
			if p.GetLocal() {
				port.AgentID, port.Hostname = e.GetAgentId(), c.hostnames[e.GetAgentId()]
			}
			if _, ok := positions[port]; !ok {
				positions[port] = len(listed)
				listed = append(listed, port)
			}
			if e.GetReady() && !e.GetSuspect() {
				listed[positions[port]].Ready++
			}
		}
	}
	for id, k := range unused {
		if team := teams.Of(k.principal); v.All(k.principal) {
			listed = append(listed, routes.ListedPort{
				ListedTenant: routes.ListedTenant{Team: team, Principal: k.principal, Role: team},
				Port:         uint16(id.number), Protocol: id.protocol(), Holder: "a service without tasks", Kept: true,
			})
		}
	}
	slices.SortStableFunc(listed, func(a, b routes.ListedPort) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
	})
	return listed
}
