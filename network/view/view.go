package view

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/routes"
)

// SubnetPatience is how long a launch waits for the agent's subnet. The master sends a task only to an agent that has one, but
// a partition or a failover can delay that message. The wait is longer than the default deadline of an update, so that
// such a fault does not roll the update back.
const SubnetPatience = 15 * time.Minute

// View is what one agent knows of the cluster network. Create it with New. It is not safe for concurrent use.
type View struct {
	config      Config        // the latest one from the master
	blocks      routes.Blocks // the agent's further blocks
	grown       bool          // blocks has got new ones since the last Take
	used, taken routes.Blocks // the used parts of the range, now and at the last Take
	topics      map[topicID]*topic
	pending     []*routes.Part // the parts of Updates that the next one continues
	local       map[Owner]Local
	derived     derived

	changedOwners map[Owner]bool // see TakeChangedOwners

	// networks has the published state of each topic that is a network, except for those in stale.
	networks btree.Map[string, *Network]
	stale    map[topicID]bool
}

// Local is the state of one of the agent's own endpoints.
type Local struct {
	Address  netip.Addr
	Ready    bool
	Fallback bool // as in routes.Endpoint
}

// LocalOf returns the state in a message.
func LocalOf(l *routes.Local) Local {
	return Local{Address: routes.Addr(l.GetAddress()), Ready: l.GetReady(), Fallback: l.GetFallback()}
}

// Serves reports whether the endpoint may get traffic.
func (l Local) Serves() bool { return l.Ready || l.Fallback }

type topicID struct {
	kind routes.Topic_Kind
	NetworkID
}

func (id topicID) proto() *routes.Topic {
	return &routes.Topic{Kind: id.kind, Tenant: []byte(id.Tenant), Network: id.Name}
}

// topic has the items of one topic as the master sent them.
type topic struct {
	id        topicID
	digest    uint64
	endpoints map[uint64]*routes.Endpoint
	services  map[uint32]*routes.Service
	peers     map[uint32]*routes.Peer

	// The same endpoints and services, as a Snapshot shows them.
	shownEndpoints btree.Map[uint64, *Endpoint]
	shownServices  btree.Map[uint32, *Service]
}

// New returns the view of an agent that is not in the cluster network.
func New() *View {
	return &View{topics: map[topicID]*topic{}, local: map[Owner]Local{}, stale: map[topicID]bool{}, derived: newDerived()}
}

// Config returns the agent's place in the cluster network.
func (v *View) Config() Config { return v.config }

// Blocks returns the agent's further blocks, which extend its subnet.
func (v *View) Blocks() routes.Blocks { return v.blocks }

// Apply applies a master's Update, or keeps it until the last of a series arrives.
//
// Errors: errs.Corrupt if a part can't be decoded. The series is then discarded.
func (v *View) Apply(u *routes.Update) error {
	for _, encoded := range u.GetParts() {
		p := &routes.Part{}
		if err := proto.Unmarshal(encoded, p); err != nil {
			v.pending = nil
			return fmt.Errorf("decode an update of the cluster network: %w: %w", err, errs.Corrupt)
		}
		v.pending = append(v.pending, p)
	}
	if plan := u.GetPlan(); plan != nil {
		services := plan.GetServices().Net()
		v.configure(Config{
			Range: plan.GetRange().Net(), Services: services, Gateway: services.Addr().Next(),
			Subnet: u.GetSelf().GetSubnet().Net(), Host: u.GetSelf().HostAddr(),
			// Masters that have lost their records must not end the encryption. Only an operator can.
			Encrypted: plan.GetEncryption() == routes.Encryption_ON || v.config.Encrypted && plan.GetEncryption() != routes.Encryption_OFF,
		}, routes.BlocksOf(u.GetSelf().GetBlocks()))
		v.used = routes.BlocksOf(u.GetUsed())
	}
	if u.GetMore() {
		return nil
	}
	for _, p := range v.pending {
		v.applyPart(p)
	}
	v.pending = nil
	return nil
}

func (v *View) owns(a netip.Addr) bool { return v.config.Subnet.Contains(a) || v.blocks.Contains(a) }

// configure sets the Config and the further blocks. They decide which endpoints are the agent's own, so all are looked at again.
func (v *View) configure(c Config, blocks routes.Blocks) {
	if c == v.config && slices.Equal(blocks, v.blocks) {
		return
	}
	onlyGrows := c == v.config && len(blocks) > len(v.blocks) && slices.Equal(blocks[:len(v.blocks)], v.blocks)
	for _, l := range v.local { // after a restore, a container can get back a block that the agent had lost
		onlyGrows = onlyGrows && v.owns(l.Address)
	}
	v.config, v.blocks = c, blocks
	v.grown = v.grown || onlyGrows
	v.derived.all = v.derived.all || !onlyGrows
	for _, t := range v.topics {
		for id, e := range t.endpoints {
			v.setEndpoint(t, id, e)
		}
	}
}

func (v *View) applyPart(p *routes.Part) {
	name := p.GetVersion().GetTopic()
	id := topicID{name.GetKind(), NetworkID{Tenant: string(name.GetTenant()), Name: name.GetNetwork()}}
	t := v.topics[id]
	if t == nil {
		t = &topic{id: id, endpoints: map[uint64]*routes.Endpoint{}, services: map[uint32]*routes.Service{}, peers: map[uint32]*routes.Peer{}}
		v.topics[id] = t
	}
	t.digest = p.GetVersion().GetDigest()
	v.stale[id] = true
	endpoints := slices.Values(p.GetRemovedEndpoints())
	services, peers := slices.Values(p.GetRemovedServices()), slices.Values(p.GetRemovedPeers())
	if p.GetReplace() || p.GetDrop() {
		endpoints, services, peers = maps.Keys(t.endpoints), maps.Keys(t.services), maps.Keys(t.peers)
	}
	for key := range endpoints {
		v.setEndpoint(t, key, nil)
	}
	for key := range services {
		v.setService(t, key, nil)
	}
	for key := range peers {
		v.setPeer(t, key, nil)
	}
	if p.GetDrop() {
		delete(v.topics, id)
		return
	}
	for _, e := range p.GetEndpoints() {
		v.setEndpoint(t, e.GetId(), e)
	}
	for _, s := range p.GetServices() {
		v.setService(t, s.GetAddress(), s)
	}
	for _, peer := range p.GetPeers() {
		v.setPeer(t, peer.GetSubnet().GetAddress(), peer)
	}
}

// setEndpoint adds an endpoint to t or replaces it. It removes the endpoint if r is nil.
func (v *View) setEndpoint(t *topic, id uint64, r *routes.Endpoint) {
	v.stale[t.id] = true
	if old := t.endpoints[id]; old != nil {
		if v.derived.entries[entryID{t, id}].own {
			v.noteOwner(old)
		}
		v.derived.removeEndpoint(entryID{t, id})
	}
	if r == nil {
		delete(t.endpoints, id)
		t.shownEndpoints.Delete(id)
		return
	}
	t.endpoints[id] = r
	e := entry{record: r, ready: r.GetReady() && !r.GetEnded(), fallback: r.GetFallback() && !r.GetEnded(), suspect: r.GetSuspect()}
	if e.own = v.owns(routes.Addr(r.GetAddress())); e.own {
		local := v.local[OwnerOf(r.GetOwner())]
		serves := local.Serves() && !r.GetEnded() && routes.Number(local.Address) == r.GetAddress()
		e.ready, e.fallback = serves && local.Ready, serves && local.Fallback
		e.suspect, e.routes = false, r.Routes()
		v.noteOwner(r)
	}
	v.derived.addEndpoint(entryID{t, id}, e)
	t.shownEndpoints.Set(id, newEndpoint(r, t.id.Name, e.ready, e.suspect))
}

// setService is like setEndpoint.
func (v *View) setService(t *topic, address uint32, r *routes.Service) {
	if old := t.services[address]; old != nil {
		v.derived.removeService(t, old)
	}
	if r == nil {
		delete(t.services, address)
		t.shownServices.Delete(address)
		return
	}
	t.services[address] = r
	v.derived.addService(t, r)
	t.shownServices.Set(address, newService(r, t.id.Name))
}

// setPeer is like setEndpoint.
func (v *View) setPeer(t *topic, subnet uint32, r *routes.Peer) {
	if old := t.peers[subnet]; old != nil {
		v.derived.countPeer(old, -1)
	}
	if r == nil {
		delete(t.peers, subnet)
		return
	}
	t.peers[subnet] = r
	v.derived.countPeer(r, 1)
}

// SetLocal records the state of one of the agent's own endpoints. The zero Local removes it.
func (v *View) SetLocal(o Owner, l Local) {
	if v.local[o] == l {
		return
	}
	v.local[o] = l
	if l == (Local{}) {
		delete(v.local, o)
	}
	for _, id := range slices.Collect(maps.Keys(v.derived.own[o])) {
		v.setEndpoint(id.topic, id.id, id.topic.endpoints[id.id])
	}
}

// TakeChangedOwners returns the agent's own endpoints for which IsBackend or RoutesOf may have changed since the previous call, unsorted.
func (v *View) TakeChangedOwners() []Owner {
	changed := slices.Collect(maps.Keys(v.changedOwners))
	v.changedOwners = nil
	return changed
}

func (v *View) noteOwner(r *routes.Endpoint) {
	if v.changedOwners == nil {
		v.changedOwners = map[Owner]bool{}
	}
	v.changedOwners[OwnerOf(r.GetOwner())] = true
}

// IsBackend reports whether one of the agent's own endpoints has a service or a published port.
func (v *View) IsBackend(o Owner) bool {
	for id := range v.derived.own[o] {
		if r := id.topic.endpoints[id.id]; r.GetService() != "" || len(r.GetPublished()) > 0 {
			return true
		}
	}
	return false
}

// RoutesOf returns the host names that the master has for one of the agent's own endpoints. isKnown is false until the master has
// sent that endpoint.
func (v *View) RoutesOf(o Owner) (list sites.RouteList, isKnown bool) {
	for id := range v.derived.own[o] { // the master changes all copies in one Update
		return v.derived.entries[id].routes, true
	}
	return "", false
}

// Take returns what has changed since the previous call. Its cost depends on the size of the change, not of the view.
func (v *View) Take() Change {
	c := v.derived.take(v.config)
	c.Blocks, c.Grown = v.blocks, v.grown
	v.grown = false
	if c.All || !slices.Equal(v.used, v.taken) {
		c.Used = v.used
		v.taken = v.used
	}
	if c.All {
		markAll(v.stale, v.topics)
	}
	for id := range v.stale {
		if id.kind != routes.Topic_NETWORK {
			continue
		}
		c.Networks = append(c.Networks, id.NetworkID)
		if t := v.topics[id]; t != nil {
			v.networks.Set(id.key(), &Network{ID: id.NetworkID, endpoints: t.shownEndpoints.Copy(), services: t.shownServices.Copy()})
		} else {
			v.networks.Delete(id.key())
		}
	}
	v.stale = map[topicID]bool{}
	slices.SortFunc(c.Networks, func(a, b NetworkID) int { return cmp.Compare(a.key(), b.key()) })
	c.Snapshot = &Snapshot{Config: v.config, Blocks: v.blocks, Used: v.used, networks: v.networks.Copy(), members: v.derived.members.Copy()}
	return c
}

// TakeAll is like Take, but returns the whole view.
func (v *View) TakeAll() Change {
	v.derived.all = true
	return v.Take()
}

func (v *View) sortedTopics() []*topic {
	return slices.SortedFunc(maps.Values(v.topics), func(a, b *topic) int {
		return cmp.Or(cmp.Compare(a.id.kind, b.id.kind), cmp.Compare(a.id.key(), b.id.key()))
	})
}

// Resume returns what a master must know of the view at the start of a stream, without the local endpoints. It
// discards an unfinished series of Updates.
func (v *View) Resume() *routes.Resume {
	v.pending = nil
	r := &routes.Resume{Subnet: routes.NewPrefix(v.config.Subnet), Blocks: v.blocks.Prefixes(), Encrypted: v.config.Encrypted}
	for _, t := range v.sortedTopics() {
		r.Versions = append(r.Versions, &routes.Version{Topic: t.id.proto(), Digest: t.digest})
	}
	services := map[uint32]*routes.Service{}
	for _, ids := range v.derived.own {
		for id := range ids {
			for address := range v.derived.addresses[serviceOf(id.topic.endpoints[id.id])] {
				services[address.address] = address.topic.services[address.address]
			}
		}
	}
	for _, address := range slices.Sorted(maps.Keys(services)) {
		r.Services = append(r.Services, services[address])
	}
	return r
}

// Export returns an Update that gives a new View the contents of v, except for the local endpoints.
func (v *View) Export() (*routes.Update, error) {
	u := &routes.Update{
		Plan: &routes.Plan{Range: routes.NewPrefix(v.config.Range), Services: routes.NewPrefix(v.config.Services)},
		Self: &routes.Peer{Subnet: routes.NewPrefix(v.config.Subnet), Host: v.config.Host.AsSlice(), Blocks: v.blocks.Prefixes()},
		Used: v.used.Prefixes(),
	}
	if v.config.Encrypted {
		u.Plan.Encryption = routes.Encryption_ON
	}
	for _, t := range v.sortedTopics() {
		encoded, err := proto.Marshal(&routes.Part{
			Version: &routes.Version{Topic: t.id.proto(), Digest: t.digest}, Replace: true,
			Endpoints: sortedValues(t.endpoints), Services: sortedValues(t.services), Peers: sortedValues(t.peers),
		})
		if err != nil {
			return nil, fmt.Errorf("encode the view of the cluster network: %w", err)
		}
		u.Parts = append(u.Parts, encoded)
	}
	return u, nil
}

func sortedValues[K cmp.Ordered, V any](m map[K]V) []V {
	values := make([]V, 0, len(m))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[k])
	}
	return values
}
