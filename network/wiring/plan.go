package wiring

import (
	"maps"
	"net/netip"
	"slices"

	"mezzo/api/wire/routes"
)

// Plan is what one agent's kernel should hold. All addresses are IPv4.
type Plan struct {
	layout   Layout   // fixed, except for Used and Blocks
	elements elements // follow from the fields below
	accounts          // share the table of flows

	classes   map[string]map[string]*class // by tenant and class.name; each has a task
	lastClass int                          // the highest number that a class ever had
	tasks     map[netip.Addr]*class        // local tasks, and those of other agents
	exposed   map[netip.Addr][]string      // the keys that each local task has in the set Exposed
	proxy     []elementKey                 // what SetProxy has added

	offered   map[Frontend][]netip.AddrPort // the backends, as last set
	frontends map[Frontend][]netip.AddrPort // those of them that are in use, by slot
	callers   map[Frontend][]netip.Addr     // the only tasks that may use a service; none of the lists is empty
	stale     map[Frontend]bool             // frontends whose UDP flows may lead to the wrong place

	owned       map[any][]netip.AddrPort // the backends of each route, as SetOwner got them; none of the lists is empty
	routeCounts map[netip.Addr]int       // how often each address occurs in owned

	peers        map[netip.Prefix]Peer         // the other agents, by subnet
	changedPeers map[netip.Prefix]Peer         // as peers, since the last call of Changes
	homes        map[netip.Prefix]netip.Prefix // the subnet of the agent that has each further block, also of this one
	machines     map[netip.Addr]int            // the number of subnets that each machine of peers has
	outages      map[netip.Prefix]Outage       // the peers that this agent can't reach

	doubts map[netip.Prefix]int // a task's address, a subnet or the whole range: how often to check its connections
}

// Peer is another agent's end of the tunnel.
type Peer struct {
	Machine netip.Addr
	Key     routes.Key    // in an encrypted cluster, a peer without one can't be reached
	Blocks  routes.Blocks // its further blocks
}

// Equal reports whether two peers are the same.
func (p Peer) Equal(q Peer) bool {
	return p.Machine == q.Machine && p.Key == q.Key && slices.Equal(p.Blocks, q.Blocks)
}

// New returns an empty plan. It takes layout.Used as SetUsed does.
func New(layout Layout) *Plan {
	p := &Plan{
		layout: layout, elements: elements{wanted: map[elementKey]string{}},
		classes: map[string]map[string]*class{}, tasks: map[netip.Addr]*class{}, frontends: map[Frontend][]netip.AddrPort{},
		peers: map[netip.Prefix]Peer{}, machines: map[netip.Addr]int{}, exposed: map[netip.Addr][]string{},
		offered: map[Frontend][]netip.AddrPort{}, callers: map[Frontend][]netip.Addr{}, doubts: map[netip.Prefix]int{},
		owned: map[any][]netip.AddrPort{}, routeCounts: map[netip.Addr]int{}, homes: map[netip.Prefix]netip.Prefix{},
	}
	p.layout.Used, p.layout.Blocks = nil, nil
	p.SetUsed(layout.Used)
	p.elements.put(OwnBlocks, addressField(layout.Subnet.Addr()), "")
	for _, block := range layout.Blocks {
		p.AddBlock(block)
	}
	return p
}

// Changes are steps for the kernel, in no particular order within a field.
type Changes struct {
	// Remove and Add belong in one transaction, in this order.
	Remove, Add []Element
	// Peers maps subnets to their agents. The zero value removes a subnet.
	Peers map[netip.Prefix]Peer
	// Used has all blocks that the machine must route, whether or not they have changed.
	Used routes.Blocks
	// Blocks has all further blocks of this agent, likewise.
	Blocks routes.Blocks
}

// Changes returns what has changed since the last call of Changes or All.
func (p *Plan) Changes() Changes {
	c := Changes{Peers: p.changedPeers, Used: p.layout.Used, Blocks: p.layout.Blocks}
	c.Remove, c.Add = p.elements.changes()
	p.changedPeers = nil
	return c
}

// All returns the changes that fill an empty kernel.
func (p *Plan) All() Changes {
	p.Changes()
	c := Changes{Peers: maps.Clone(p.peers), Used: p.layout.Used, Blocks: p.layout.Blocks}
	for k, value := range p.elements.wanted {
		c.Add = append(c.Add, Element{k.set, k.key, value})
	}
	return c
}

// SetPeer routes another agent's subnet and blocks to its machine. The zero value removes the subnet, and so does any
// address that can't be another machine's. One in the cluster network would lead the tunnel into itself.
func (p *Plan) SetPeer(subnet netip.Prefix, peer Peer) {
	if m := peer.Machine; !m.Is4() || !m.IsGlobalUnicast() && !m.IsLinkLocalUnicast() || p.layout.Used.Contains(m) {
		peer = Peer{}
	}
	if peer.Machine.IsValid() {
		peer.Blocks = p.blocksFor(subnet, peer)
	}
	old := p.peers[subnet]
	if old.Equal(peer) || subnet.Overlaps(p.layout.Subnet) || p.layout.Blocks.Overlaps(subnet) {
		return
	}
	if old.Machine.IsValid() {
		p.removePeer(subnet, old.Machine != peer.Machine || old.Key != peer.Key)
	}
	if peer.Machine.IsValid() {
		for _, block := range append(slices.Clip(peer.Blocks), subnet) {
			p.vacate(block)
			p.use(block.Addr())
		}
		for _, block := range peer.Blocks {
			p.homes[block] = subnet
		}
		p.machines[peer.Machine]++
		p.elements.put(Agents, addressField(peer.Machine), "")
	}
	p.storePeer(subnet, peer)
}

// removePeer forgets a peer. isGone is false if the same peer follows with further blocks, so that its connections are not in doubt.
func (p *Plan) removePeer(subnet netip.Prefix, isGone bool) {
	old := p.peers[subnet]
	delete(p.peers, subnet)
	for _, block := range append(slices.Clip(old.Blocks), subnet) {
		delete(p.homes, block)
		if isGone {
			p.doubt(block)
		}
	}
	p.machines[old.Machine]--
	if p.machines[old.Machine] == 0 {
		delete(p.machines, old.Machine)
		p.elements.remove(Agents, addressField(old.Machine))
	}
}

// storePeer notes a peer for the kernel. The zero value stands for a removal.
func (p *Plan) storePeer(subnet netip.Prefix, peer Peer) {
	if peer.Machine.IsValid() {
		p.peers[subnet] = peer
	}
	if p.changedPeers == nil {
		p.changedPeers = map[netip.Prefix]Peer{}
	}
	p.changedPeers[subnet] = peer
}

// ActivePeers returns the peers that run a task in the cluster network. Others may not have built their
// end of the tunnel.
func (p *Plan) ActivePeers() map[netip.Prefix]netip.Addr {
	active := map[netip.Prefix]netip.Addr{}
	for a := range p.tasks {
		subnet := p.subnetOf(a)
		if peer, ok := p.peers[subnet]; ok {
			active[subnet] = peer.Machine
		}
	}
	return active
}
