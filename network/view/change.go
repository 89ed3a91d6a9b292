package view

import (
	"maps"
	"net/netip"
	"slices"

	"mezzo/api/wire/routes"
)

// Config is the agent's place in the cluster network. The zero value means that it has none.
type Config struct {
	Range    netip.Prefix // all addresses of the cluster network: the agents' subnets and Services
	Services netip.Prefix // the part of Range that has the addresses of services
	Gateway  netip.Addr   // the containers' router and name server, the same on every agent; it is in Services
	// Subnet has the addresses of this agent's containers. The agent may use any of them for itself.
	Subnet netip.Prefix
	Host   netip.Addr // the address of this machine, to which other agents send tunnel packets
	// Encrypted is true if the tunnel must be WireGuard.
	Encrypted bool
}

// Peer is another agent that this one exchanges tunnel packets with.
type Peer struct {
	Subnet netip.Prefix
	Host   netip.Addr    // the address of its machine; two peers can have the same
	Key    routes.Key    // the zero value if the cluster does not encrypt, or that agent can't
	Blocks routes.Blocks // sorted; has at least those of its further blocks in which the view has an endpoint
}

// NetworkID identifies one network of one tenant. Two containers may connect to each other if they have one in common.
type NetworkID struct {
	Tenant string // the role, a space and the principal
	Name   string // as package request names it
}

// Member is an address of a container, on this agent or another, with the networks that it is in.
type Member struct {
	Address  netip.Addr
	Tenant   string
	Networks []string // sorted; only those in which this agent has containers too
}

// Frontend is the address of a service. It forwards every TCP and UDP port to the same port of a backend.
type Frontend struct {
	Address  netip.Addr
	Backends []netip.Addr // sorted; empty if connections are to be refused, except those of Peers
	// While there are no Backends, Peers reach the tasks in Unready. Peers are this agent's tasks of the service's project.
	// Both are sorted, or both are empty.
	Unready, Peers []netip.Addr
}

func (f Frontend) equal(g Frontend) bool {
	return slices.Equal(f.Backends, g.Backends) && slices.Equal(f.Unready, g.Unready) && slices.Equal(f.Peers, g.Peers)
}

// PortID identifies a published port of this machine.
type PortID struct {
	IP     netip.Addr // the only address of the machine that has the port; invalid: all addresses
	Number uint16
	UDP    bool
	Host   string // the host name of a site, which the HTTPS proxy serves; empty for a plain port
}

// Port is a published port of this machine.
type Port struct {
	PortID
	Holder    string // for messages, such as `service "web"`
	Principal string // of the holder
	// Backends is sorted. It has only this agent's containers if one of them is ready, so that they see the
	// client's address. A port with a Host has all, because the proxy passes that address in a header. Backends is empty if
	// connections are to be refused.
	Backends []netip.AddrPort
	Tasks    map[netip.AddrPort]string // the task ID of each backend; nil without a Host
}

func (p Port) equal(q Port) bool {
	return p.Holder == q.Holder && p.Principal == q.Principal && slices.Equal(p.Backends, q.Backends) && maps.Equal(p.Tasks, q.Tasks)
}

// Change is the difference between two states of a View. An element of Peers, Members, Frontends or Ports is new,
// or replaces the one with the same first field. All lists are sorted, and must not be modified.
type Change struct {
	// All is true if the Change lists the whole view, so that everything else is to be removed.
	All bool
	// Config is always set to the current one. If it differs from that of the previous Change, All is true.
	Config Config
	// Blocks is always set to the agent's further blocks, which extend Config.Subnet. Unless All is true, it begins with those of
	// the previous Change, and no container of the agent has an address in the new ones.
	Blocks routes.Blocks
	// Grown is true if Blocks has new ones.
	Grown bool
	// Used has the parts of the range that the machine must route. It is nil if they have not changed, and All is false.
	Used routes.Blocks
	// Snapshot is the state after the change. It is never nil.
	Snapshot *Snapshot
	// Networks lists the networks whose endpoints or services have changed, or that were removed.
	Networks []NetworkID

	// What is new or has changed.
	Peers     []Peer
	Members   []Member
	Frontends []Frontend
	Ports     []Port

	// What is gone; empty if All is true.
	RemovedPeers     []netip.Prefix
	RemovedMembers   []netip.Addr
	RemovedFrontends []netip.Addr
	RemovedPorts     []PortID
}

// IsEmpty reports whether c changes nothing.
func (c *Change) IsEmpty() bool {
	return !c.All && !c.Grown && len(c.Used)+len(c.Networks)+len(c.Peers)+len(c.Members)+len(c.Frontends)+len(c.Ports)+
		len(c.RemovedPeers)+len(c.RemovedMembers)+len(c.RemovedFrontends)+len(c.RemovedPorts) == 0
}
