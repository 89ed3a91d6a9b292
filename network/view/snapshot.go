package view

import (
	"iter"
	"net/netip"

	"github.com/tidwall/btree"

	"mezzo/api/wire/routes"
)

// Snapshot is the state of a View at one moment. It never changes, so any goroutine may read it. The zero value is empty.
type Snapshot struct {
	Config   Config
	Blocks   routes.Blocks                // as in Change
	Used     routes.Blocks                // the parts of Config.Range that the cluster uses
	networks *btree.Map[string, *Network] // by NetworkID.key
	members  *btree.Map[uint32, Member]   // by address
}

// Owns reports whether an address is in the agent's subnet or in one of its further blocks.
func (s *Snapshot) Owns(a netip.Addr) bool {
	return s.Config.Subnet.Contains(a) || s.Blocks.Contains(a)
}

// Member returns the container that has an address, on this agent or another.
func (s *Snapshot) Member(a netip.Addr) (m Member, found bool) {
	if s.members == nil {
		return m, false
	}
	return s.members.Get(routes.Number(a))
}

// Network returns one network, or nil if the agent has no container in it. Snapshots return the same pointer
// until the network changes, so a reader may cache what it derives from it.
func (s *Snapshot) Network(id NetworkID) *Network {
	if s.networks == nil {
		return nil
	}
	n, _ := s.networks.Get(id.key())
	return n
}

// Networks returns all networks.
func (s *Snapshot) Networks() []*Network {
	if s.networks == nil {
		return nil
	}
	return s.networks.Values()
}

// key is unambiguous because the name of a network has no space.
func (id NetworkID) key() string { return id.Name + " " + id.Tenant }

// Network has the endpoints and services of one network. It never changes.
type Network struct {
	ID        NetworkID
	endpoints *btree.Map[uint64, *Endpoint]
	services  *btree.Map[uint32, *Service]
}

// Endpoints returns the tasks and executors in the network, in no useful order.
func (n *Network) Endpoints() iter.Seq[*Endpoint] {
	return func(yield func(*Endpoint) bool) {
		n.endpoints.Scan(func(_ uint64, e *Endpoint) bool { return yield(e) })
	}
}

// Services returns the services in the network, sorted by address.
func (n *Network) Services() iter.Seq[*Service] {
	return func(yield func(*Service) bool) { n.services.Scan(func(_ uint32, s *Service) bool { return yield(s) }) }
}

// Owner identifies a task or an executor on one agent.
type Owner struct {
	Framework string
	ID        string
	Executor  bool // ID is an executor's
}

// OwnerOf converts an owner from a message.
func OwnerOf(o *routes.Owner) Owner {
	return Owner{Framework: string(o.GetFrameworkId()), ID: string(o.GetId()), Executor: o.GetExecutor()}
}

// Proto is the inverse of OwnerOf.
func (o Owner) Proto() *routes.Owner {
	return &routes.Owner{FrameworkId: []byte(o.Framework), Id: []byte(o.ID), Executor: o.Executor}
}

// Endpoint is a task or an executor, as one of its networks sees it.
type Endpoint struct {
	Owner   Owner      // identifies it on its agent
	AgentID string     // the agent that it runs on
	Host    netip.Addr // the address of its agent's machine
	Address netip.Addr // tasks of one group or executor share it

	Service string   // the service that it is a backend of; empty if there is none
	Aliases []string // its short names in this network; empty if it has a service, which then has them
	Ready   bool     // it runs, is healthy and is not being killed; never true for an executor
	Suspect bool     // its agent is silent
	Ended   bool     // the masters count it as ended

	// As in request.Naming.
	Project    string
	Hostnames  []string
	RoundRobin bool

	// For the names of Mesos-DNS.
	Name          string      // the task's name
	DiscoveryName string      // the name in its DiscoveryInfo; empty if there is none
	FrameworkName string      // the name of its framework
	Ports         []NamedPort // the ports in its DiscoveryInfo
	HostPorts     []uint16    // the first numbers of its resource "ports"
}

// NamedPort is a port of a task's DiscoveryInfo.
type NamedPort struct {
	Name     string // may be empty
	Number   uint16
	Protocol string // such as "tcp"; may be empty
}

// Service is a service, as one of its networks sees it.
type Service struct {
	Name    string
	Address netip.Addr
	Aliases []string // its short names in this network
	// Idle is true while it has no tasks. Its alias then counts only if no other service or task has the same.
	Idle bool
}

func aliasesIn(list []*routes.Membership, network string) []string {
	for _, m := range list {
		if m.GetNetwork() == network {
			return m.GetAliases()
		}
	}
	return nil
}

func newEndpoint(r *routes.Endpoint, network string, ready, suspect bool) *Endpoint {
	e := &Endpoint{
		Owner: OwnerOf(r.GetOwner()), AgentID: r.GetAgentId(), Host: r.GetPeer().HostAddr(), Address: routes.Addr(r.GetAddress()),
		Service: r.GetService(), Ready: ready, Suspect: suspect, Ended: r.GetEnded(),
		Project: r.GetProject(), Hostnames: r.GetHostnames(), RoundRobin: r.GetRoundRobin(),
		Name: r.GetName(), DiscoveryName: r.GetDiscoveryName(), FrameworkName: r.GetFrameworkName(),
	}
	if e.Service == "" {
		e.Aliases = aliasesIn(r.GetNetworks(), network)
	}
	for _, p := range r.GetPorts() {
		e.Ports = append(e.Ports, NamedPort{Name: p.GetName(), Number: uint16(p.GetNumber()), Protocol: p.GetProtocol()})
	}
	for _, p := range r.GetHostPorts() {
		e.HostPorts = append(e.HostPorts, uint16(p))
	}
	return e
}

func newService(r *routes.Service, network string) *Service {
	return &Service{
		Name: r.GetName(), Address: routes.Addr(r.GetAddress()), Aliases: aliasesIn(r.GetNetworks(), network), Idle: r.GetIdleSince() != 0,
	}
}
