// Package zone decides what the names of a cluster mean to a task. It is pure, and knows nothing of the
// DNS protocol. docs/guides/network.md lists the names.
//
// Each network of each tenant has an index of its own, and a lookup reads only those of the client's
// networks. So it can't come across a name that the client must not see. An index catches up with the view
// when a lookup needs it, so a change costs nothing in a network whose tasks ask no questions.
//
//mezzo:pure package
package zone

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"mezzo/api/mesos/network/request"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// The domains that the cluster answers for itself. A name in them is never forwarded.
const (
	// Domain qualifies short names. It is the first search domain of tasks.
	Domain = "mezzo.internal"
	// MesosDomain has the names of Mesos-DNS.
	MesosDomain = "mesos"
)

// Client is the task that asks.
type Client struct {
	Tenant   string
	Networks []string   // full names, such as "mezzo/back"; the first one that has a short name decides
	Address  netip.Addr // its own
	Confined bool       // it is only in internal networks, so the host's resolvers must not get its queries

	// As in request.Naming. The project's names come before the order of Networks.
	Project      string
	ProjectNames []string
}

// Account returns the name under which the lookups of a tenant take turns and share memory: its account, or in an open
// cluster the tenant.
func Account(tenant string) string { return cmp.Or(wiring.Account(tenant), tenant) }

// Answer is what a name means. A name can exist without any of the three kinds of values.
type Answer struct {
	Exists bool
	// Authority is the domain of the cluster that the name lies in; empty if the name lies in none. If
	// it is empty and the name does not exist, the site's resolvers have to answer.
	Authority string

	Addresses []netip.Addr // sorted
	Own       netip.Addr   // the client's address; it comes first in a response if Addresses has it
	Targets   []Target     // for SRV records; sorted
	Name      string       // for a PTR record
}

// Target is a host and port that offers a service.
type Target struct {
	Host    string
	Port    uint16
	Address netip.Addr // of Host
}

// Zone holds the names that an agent knows. The zero value has none. It is not safe for concurrent use,
// not even by lookups.
type Zone struct {
	snapshot view.Snapshot
	indexes  map[view.NetworkID]*index // only of networks in snapshot
	masters  map[string][]record       // by name; all tenants see them
	accounts map[string]*account       // by Account; each has an index
	limit    int                       // replaces maxAccountBytes in tests
}

// Apply makes a change of the view visible. It needs every Change, in order.
func (z *Zone) Apply(c view.Change) {
	z.snapshot = *c.Snapshot
	changed := slices.Values(c.Networks)
	if c.All {
		changed = maps.Keys(z.indexes)
	}
	for id := range changed {
		if x := z.indexes[id]; x != nil && z.snapshot.Network(id) == nil {
			delete(z.indexes, id)
			x.account.dropped = append(x.account.dropped, x.bytes)
			if x.account.indexes--; x.account.indexes == 0 {
				delete(z.accounts, Account(id.Tenant))
			}
		}
	}
}

// SetMasters replaces the addresses of the masters. leader is the zero value if it is unknown.
func (z *Zone) SetMasters(leader netip.AddrPort, all []netip.AddrPort) {
	z.masters = make(map[string][]record)
	for _, r := range masterRecords(leader, all) {
		z.masters[r.name] = append(z.masters[r.name], r)
	}
}

// For returns the part of z that a client sees, for one Lookup. That Lookup may run at the same time as any use of z, and
// as lookups in the parts of other accounts. So a costly name delays only its own account. No lookup of the client's account
// may run during For.
func (z *Zone) For(c Client) *Zone {
	part := &Zone{snapshot: z.snapshot, masters: z.masters, indexes: make(map[view.NetworkID]*index, len(c.Networks))}
	for _, network := range c.Networks {
		if x, _ := z.indexOf(c, network); x != nil {
			x.account.settle()
			part.indexes[view.NetworkID{Tenant: c.Tenant, Name: network}] = x
		}
	}
	return part
}

// Lookup returns what a name means to a client. The name is in lower case and has no final dot. The caller must not change
// the lists of the answer.
func (z *Zone) Lookup(c Client, name string) Answer {
	var home *index // of the client's first network
	sources := make([]*view.Network, len(c.Networks))
	for i, network := range c.Networks {
		var x *index
		x, sources[i] = z.indexOf(c, network)
		home = cmp.Or(home, x)
	}
	if home == nil || z.masters[name] != nil {
		a, _ := z.compute(c, name)
		return a
	}
	if a, ok := home.memo.get(c, name, sources); ok && a.Authority == z.authority(name) {
		return a
	}
	a, records := z.compute(c, name)
	if records > costlyRecords {
		home.memo.put(c, name, sources, a)
	}
	return a
}

// compute is Lookup without the memo. It also returns how many records it has found.
func (z *Zone) compute(c Client, name string) (Answer, int) {
	a := Answer{Authority: z.authority(name), Own: c.Address}
	var found []record
	switch {
	case z.masters[name] != nil:
		found = z.masters[name]
	case a.Authority == "" || a.Authority == Domain:
		found = z.short(c, name)
	default:
		for _, network := range c.Networks {
			found = append(found, z.find(c, network, name)...)
		}
	}
	for _, r := range preferred(found) {
		a.Exists = true
		if r.address.IsValid() {
			a.Addresses = append(a.Addresses, r.address)
		}
		if r.target.Host != "" {
			a.Targets = append(a.Targets, r.target)
		}
		a.Name = max(a.Name, r.pointer) // any one, but always the same
	}
	slices.SortFunc(a.Addresses, netip.Addr.Compare)
	slices.SortFunc(a.Targets, func(a, b Target) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), cmp.Compare(a.Port, b.Port), a.Address.Compare(b.Address))
	})
	a.Addresses = slices.Compact(a.Addresses)
	a.Targets = slices.Compact(a.Targets)
	return a, len(found)
}

// short returns the records of a short name, bare or in Domain. If no network has it, it may end with a network, as in
// db.back.mezzo.internal. As in Docker, db.back is enough.
func (z *Zone) short(c Client, name string) []record {
	bare, qualified := strings.CutSuffix(name, "."+Domain)
	found := z.choose(c, bare)
	for _, network := range c.Networks {
		inner, ok := strings.CutSuffix(bare, "."+networkLabel(network))
		if ok && len(found) == 0 && (qualified || network != request.Default) {
			found = z.choose(Client{Tenant: c.Tenant, Networks: []string{network}, Address: c.Address, Project: c.Project}, inner)
		}
	}
	return found
}

// choose returns the records of a bare name: the client's own and its project's, or else those of the first network that has
// a good one.
//
// A service without tasks may be restarting, or may have left the project days ago. It counts as the project's unless
// ProjectNames shows that it has left.
func (z *Zone) choose(c Client, name string) []record {
	reserved := slices.Contains(c.ProjectNames, name) || slices.Contains(c.ProjectNames, strings.TrimPrefix(name, tasksPrefix))
	var ours, others []record
	for _, network := range c.Networks {
		here := z.find(c, network, name+"."+Domain)
		for _, r := range here {
			hasLeft := r.from.service != nil && r.from.service.Idle && len(c.ProjectNames) > 0 && !reserved
			if r.rank == own || r.from.isOf(c.Project) && !hasLeft {
				ours = append(ours, r)
			}
		}
		if len(others) == 0 || bestRank(others) >= doubtful && bestRank(here) < doubtful {
			others = here
		}
	}
	if len(ours) > 0 || reserved {
		return ours
	}
	return others
}

// networkLabel returns how a qualified name spells a network: "back" for mezzo/back, "default" for mezzo.
func networkLabel(network string) string {
	if _, name, ok := strings.Cut(network, "/"); ok {
		return strings.ToLower(name)
	}
	return "default"
}

// find returns the records of a name in one network, in no order.
func (z *Zone) find(c Client, network, name string) []record {
	x, n := z.indexOf(c, network)
	if x == nil {
		return nil
	}
	x.follow(n)
	return x.find(c, name)
}

// indexOf returns a network of a client, and its index, which may be behind. Both are nil if there is no such network.
func (z *Zone) indexOf(c Client, network string) (*index, *view.Network) {
	id := view.NetworkID{Tenant: c.Tenant, Name: network}
	n := z.snapshot.Network(id)
	if n == nil {
		return nil, nil
	}
	if z.indexes == nil {
		z.indexes, z.accounts = make(map[view.NetworkID]*index), make(map[string]*account)
	}
	if z.indexes[id] == nil {
		name := Account(c.Tenant)
		a := cmp.Or(z.accounts[name], &account{})
		a.indexes++
		z.accounts[name], z.indexes[id] = a, newIndex(a, cmp.Or(z.limit, maxAccountBytes))
	}
	return z.indexes[id], n
}

// authority returns the Authority of an Answer.
func (z *Zone) authority(name string) string {
	for _, domain := range []string{Domain, MesosDomain} {
		if name == domain || strings.HasSuffix(name, "."+domain) {
			return domain
		}
	}
	if addr, ok := parseReverse(name); ok && z.snapshot.Used.Contains(addr) {
		return reverseDomain
	}
	return ""
}
