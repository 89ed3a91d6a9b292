package view

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/tidwall/btree"

	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/routes"
)

// This file derives Changes from topics. An endpoint in two networks arrives twice, once in each topic, and each
// copy is an entry. Indexes list the entries by what they contribute to: a member, a service or a port. A new or
// removed entry marks these as dirty, and take computes only the dirty ones again.

// entryID identifies the copy of an endpoint in one topic.
type entryID struct {
	topic *topic
	id    uint64
}

// entry is an endpoint with the state that counts on this agent.
type entry struct {
	record                        *routes.Endpoint
	own, ready, fallback, suspect bool
	routes                        sites.RouteList // those of record; set only if own is
}

// noTraffic is the class of an entry that gets no traffic.
const noTraffic = 6

// class returns the rank of an entry for traffic; lower is better. Ready entries come before fallbacks. Among each, the agent's own
// come first if they are preferred, then those on agents that answer, then the suspect ones.
func (e entry) class(preferOwn bool) int {
	place := 1
	if e.own && preferOwn {
		place = 0
	} else if e.suspect {
		place = 2
	}
	switch {
	case e.ready:
		return place
	case e.fallback:
		return 3 + place
	}
	return noTraffic
}

// portEntry is an entry that has a published port, with the port's target in the task.
type portEntry struct {
	entryID
	target uint16
}

type serviceID struct{ tenant, name string }

func serviceOf(e *routes.Endpoint) serviceID { return serviceID{string(e.GetTenant()), e.GetService()} }

// serviceCopy identifies the copy of a service in one topic.
type serviceCopy struct {
	topic   *topic
	address uint32
}

// index maps each key to a set that is not empty.
type index[K, V comparable] map[K]map[V]bool

func (x index[K, V]) set(k K, v V, present bool) {
	if !present {
		delete(x[k], v)
		if len(x[k]) == 0 {
			delete(x, k)
		}
		return
	}
	if x[k] == nil {
		x[k] = map[V]bool{}
	}
	x[k][v] = true
}

// derived has the indexes over all topics, and the state that the Changes so far add up to.
type derived struct {
	entries map[entryID]entry // all copies of endpoints

	// The entries by their owner (only those of this agent), address, service and published port.
	own       index[Owner, entryID]
	byAddress index[uint32, entryID]
	byService index[serviceID, entryID]
	byPort    index[PortID, portEntry]

	// The copies of services by their name, and the names by address.
	addresses index[serviceID, serviceCopy]
	names     map[uint32]map[*topic]serviceID

	hosts map[netip.Prefix]map[peerFact]int // how many items state each fact about the peer with a subnet

	// What take must compute again. With all, it reports everything.
	all            bool
	dirtyOwn       bool // the agent's own tasks of projects have changed, and so may the Peers of each unready frontend
	dirtyPeers     map[netip.Prefix]bool
	dirtyMembers   map[uint32]bool
	dirtyServices  map[serviceID]bool
	dirtyFrontends map[uint32]bool
	dirtyPorts     map[PortID]bool

	// What take has reported.
	peers     map[netip.Prefix]Peer
	members   btree.Map[uint32, Member]
	frontends map[uint32]Frontend
	ports     map[PortID]Port
	unready   map[uint32]bool // the frontends that have tasks of a project, but no ready one
}

func newDerived() derived {
	d := derived{
		entries: map[entryID]entry{}, own: index[Owner, entryID]{}, byAddress: index[uint32, entryID]{},
		byService: index[serviceID, entryID]{}, byPort: index[PortID, portEntry]{}, addresses: index[serviceID, serviceCopy]{},
		names: map[uint32]map[*topic]serviceID{}, hosts: map[netip.Prefix]map[peerFact]int{},
		peers: map[netip.Prefix]Peer{}, frontends: map[uint32]Frontend{}, ports: map[PortID]Port{},
		unready: map[uint32]bool{},
	}
	d.resetDirty()
	return d
}

// resetDirty makes new maps, because a cleared map that was large stays slow to range over.
func (d *derived) resetDirty() {
	d.all, d.dirtyOwn = false, false
	d.dirtyPeers = map[netip.Prefix]bool{}
	d.dirtyMembers = map[uint32]bool{}
	d.dirtyServices = map[serviceID]bool{}
	d.dirtyFrontends = map[uint32]bool{}
	d.dirtyPorts = map[PortID]bool{}
}

func (d *derived) addEndpoint(id entryID, e entry) {
	d.entries[id] = e
	d.indexEndpoint(id, e, true)
	d.countPeer(e.record.GetPeer(), 1)
}

func (d *derived) removeEndpoint(id entryID) {
	e := d.entries[id]
	delete(d.entries, id)
	d.indexEndpoint(id, e, false)
	d.countPeer(e.record.GetPeer(), -1)
}

func (d *derived) indexEndpoint(id entryID, e entry, present bool) {
	r, inNetwork := e.record, id.topic.id.kind == routes.Topic_NETWORK
	if e.own {
		d.own.set(OwnerOf(r.GetOwner()), id, present)
		d.dirtyOwn = d.dirtyOwn || r.GetProject() != ""
	}
	if inNetwork {
		d.byAddress.set(r.GetAddress(), id, present)
		d.dirtyMembers[r.GetAddress()] = true
	}
	if inNetwork && r.GetService() != "" {
		d.byService.set(serviceOf(r), id, present)
		d.dirtyServices[serviceOf(r)] = true
	}
	for _, p := range r.GetPublished() {
		if !r.GetEnded() && (p.GetLocal() && e.own || !p.GetLocal() && !inNetwork) {
			d.byPort.set(portID(p), portEntry{id, uint16(p.GetTarget())}, present)
			d.dirtyPorts[portID(p)] = true
		}
	}
}

func portID(p *routes.Published) PortID {
	ip, _ := netip.AddrFromSlice(p.GetIp())
	return PortID{IP: ip, Number: uint16(p.GetPort()), UDP: p.GetUdp(), Host: p.GetHost()}
}

func (d *derived) addService(t *topic, s *routes.Service) {
	id := serviceID{string(s.GetTenant()), s.GetName()}
	d.addresses.set(id, serviceCopy{t, s.GetAddress()}, true)
	if d.names[s.GetAddress()] == nil {
		d.names[s.GetAddress()] = map[*topic]serviceID{}
	}
	d.names[s.GetAddress()][t] = id
	d.dirtyFrontends[s.GetAddress()] = true
}

func (d *derived) removeService(t *topic, s *routes.Service) {
	d.addresses.set(serviceID{string(s.GetTenant()), s.GetName()}, serviceCopy{t, s.GetAddress()}, false)
	delete(d.names[s.GetAddress()], t)
	if len(d.names[s.GetAddress()]) == 0 {
		delete(d.names, s.GetAddress())
	}
	d.dirtyFrontends[s.GetAddress()] = true
}

// peerFact says that a block, which may be the peer's subnet, belongs to a machine with a key.
type peerFact struct {
	block netip.Prefix
	host  netip.Addr
	key   routes.Key
}

func (d *derived) countPeer(p *routes.Peer, n int) {
	subnet, host := p.GetSubnet().Net(), p.HostAddr()
	if !subnet.IsValid() || !host.IsValid() {
		return
	}
	if d.hosts[subnet] == nil {
		d.hosts[subnet] = map[peerFact]int{}
	}
	for _, block := range append(routes.BlocksOf(p.GetBlocks()), subnet) {
		fact := peerFact{block, host, routes.KeyOf(p.GetKey())}
		d.hosts[subnet][fact] += n
		if d.hosts[subnet][fact] == 0 {
			delete(d.hosts[subnet], fact)
		}
	}
	if len(d.hosts[subnet]) == 0 {
		delete(d.hosts, subnet)
	}
	d.dirtyPeers[subnet] = true
}

// take returns the Change from what it has reported to the current state.
func (d *derived) take(cfg Config) Change {
	c := Change{All: d.all, Config: cfg}
	if d.all {
		d.forgetReported()
	}
	d.takePeers(&c)
	d.takeMembers(&c)
	d.takeFrontends(&c)
	d.takePorts(&c)
	d.resetDirty()
	return c
}

// forgetReported makes take report everything, and no removals.
func (d *derived) forgetReported() {
	clear(d.peers)
	d.members.Clear()
	clear(d.frontends)
	clear(d.ports)
	clear(d.unready)
	markAll(d.dirtyPeers, d.hosts)
	markAll(d.dirtyMembers, d.byAddress)
	markAll(d.dirtyFrontends, d.names)
	markAll(d.dirtyPorts, d.byPort)
}

func markAll[M ~map[K]V, K comparable, V any](dirty map[K]bool, m M) {
	for k := range m {
		dirty[k] = true
	}
}

func (d *derived) takePeers(c *Change) {
	for _, subnet := range slices.SortedFunc(maps.Keys(d.dirtyPeers), func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) }) {
		old, reported := d.peers[subnet]
		if d.hosts[subnet] == nil || subnet == c.Config.Subnet {
			if reported {
				delete(d.peers, subnet)
				c.RemovedPeers = append(c.RemovedPeers, subnet)
			}
			continue
		}
		// All items agree on the machine and the key, because the master changes them in one Update. Older items lack some blocks.
		facts := slices.SortedFunc(maps.Keys(d.hosts[subnet]), func(a, b peerFact) int {
			return cmp.Or(a.host.Compare(b.host), slices.Compare(a.key[:], b.key[:]), a.block.Compare(b.block))
		})
		p := Peer{Subnet: subnet, Host: facts[0].host, Key: facts[0].key}
		for _, f := range facts {
			if f.block != subnet && f.host == p.Host && f.key == p.Key {
				p.Blocks = append(p.Blocks, f.block)
			}
		}
		if p.Host != old.Host || p.Key != old.Key || !slices.Equal(p.Blocks, old.Blocks) {
			d.peers[subnet] = p
			c.Peers = append(c.Peers, p)
		}
	}
}

func (d *derived) takeMembers(c *Change) {
	for _, address := range slices.Sorted(maps.Keys(d.dirtyMembers)) {
		m := Member{Address: routes.Addr(address)}
		for id := range d.byAddress[address] { // the master allows one tenant for an address
			m.Tenant = id.topic.id.Tenant
			m.Networks = append(m.Networks, id.topic.id.Name)
		}
		slices.Sort(m.Networks)
		m.Networks = slices.Compact(m.Networks)
		switch old, reported := d.members.Get(address); {
		case len(m.Networks) == 0 && reported:
			d.members.Delete(address)
			c.RemovedMembers = append(c.RemovedMembers, m.Address)
		case old.Tenant != m.Tenant || !slices.Equal(old.Networks, m.Networks):
			d.members.Set(address, m)
			c.Members = append(c.Members, m)
		}
	}
}

func (d *derived) takeFrontends(c *Change) {
	for id := range d.dirtyServices {
		for s := range d.addresses[id] {
			d.dirtyFrontends[s.address] = true
		}
	}
	if d.dirtyOwn {
		markAll(d.dirtyFrontends, d.unready)
	}
	for _, address := range slices.Sorted(maps.Keys(d.dirtyFrontends)) {
		f := Frontend{Address: routes.Addr(address)}
		delete(d.unready, address)
		for _, id := range d.names[address] { // all copies have the same name
			f.Backends = addressesOf(d.backends(id))
			if len(f.Backends) == 0 {
				d.admitPeers(&f, id)
			}
			break
		}
		switch old, reported := d.frontends[address]; {
		case d.names[address] == nil && reported:
			delete(d.frontends, address)
			c.RemovedFrontends = append(c.RemovedFrontends, f.Address)
		case d.names[address] != nil && (!reported || !old.equal(f)):
			d.frontends[address] = f
			c.Frontends = append(c.Frontends, f)
		}
	}
}

// admitPeers fills in Unready and Peers of a service that has no ready endpoint.
func (d *derived) admitPeers(f *Frontend, service serviceID) {
	var unready, peers []*routes.Endpoint
	projects := map[string]bool{}
	for id := range d.byService[service] {
		if r := d.entries[id].record; r.GetProject() != "" && !r.GetEnded() {
			unready = append(unready, r)
			projects[r.GetProject()] = true
		}
	}
	if len(unready) == 0 {
		return
	}
	d.unready[routes.Number(f.Address)] = true
	for _, ids := range d.own {
		for id := range ids {
			if r := d.entries[id].record; projects[r.GetProject()] && string(r.GetTenant()) == service.tenant {
				peers = append(peers, r)
			}
		}
	}
	if len(peers) > 0 {
		f.Unready, f.Peers = addressesOf(unready), addressesOf(peers)
	}
}

// addressesOf returns the addresses of endpoints, sorted and each once.
func addressesOf(endpoints []*routes.Endpoint) (all []netip.Addr) {
	for _, e := range endpoints {
		all = append(all, routes.Addr(e.GetAddress()))
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

func (d *derived) takePorts(c *Change) {
	for _, id := range slices.SortedFunc(maps.Keys(d.dirtyPorts), comparePorts) {
		port := Port{PortID: id}
		for holder := range d.byPort[id] { // the master allows one holder for a port
			port.Holder = d.entries[holder.entryID].record.Holder()
			port.Principal = d.entries[holder.entryID].record.Principal()
			break
		}
		for _, b := range best(d.byPort[id], id.Host == "", func(b portEntry) entry { return d.entries[b.entryID] }) {
			record := d.entries[b.entryID].record
			address := netip.AddrPortFrom(routes.Addr(record.GetAddress()), b.target)
			port.Backends = append(port.Backends, address)
			if id.Host != "" && port.Tasks == nil {
				port.Tasks = map[netip.AddrPort]string{}
			}
			if id.Host != "" {
				port.Tasks[address] = max(port.Tasks[address], string(record.GetOwner().GetId())) // tasks may share an address
			}
		}
		slices.SortFunc(port.Backends, netip.AddrPort.Compare)
		port.Backends = slices.Compact(port.Backends)
		switch old, reported := d.ports[id]; {
		case d.byPort[id] == nil && reported:
			delete(d.ports, id)
			c.RemovedPorts = append(c.RemovedPorts, id)
		case d.byPort[id] != nil && !old.equal(port):
			d.ports[id] = port
			c.Ports = append(c.Ports, port)
		}
	}
}

func comparePorts(a, b PortID) int {
	if a.UDP != b.UDP && a.UDP {
		return 1
	}
	if a.UDP != b.UDP {
		return -1
	}
	return cmp.Or(cmp.Compare(a.Number, b.Number), a.IP.Compare(b.IP), cmp.Compare(a.Host, b.Host))
}

// backends returns the endpoints that get the traffic of a service, unsorted.
func (d *derived) backends(service serviceID) (all []*routes.Endpoint) {
	for _, id := range best(d.byService[service], false, func(id entryID) entry { return d.entries[id] }) {
		all = append(all, d.entries[id].record)
	}
	return all
}

// best returns the entries of a set that have the best class, unsorted.
func best[K comparable](set map[K]bool, preferOwn bool, entryOf func(K) entry) (found []K) {
	lowest := noTraffic
	for k := range set {
		class := entryOf(k).class(preferOwn)
		if class < lowest {
			lowest, found = class, found[:0]
		}
		if class == lowest && class != noTraffic {
			found = append(found, k)
		}
	}
	return found
}
