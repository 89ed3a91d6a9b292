package routing

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sort"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/routes"
	"mezzo/master/registry"
)

const (
	// maxLocal limits the ports that one principal publishes on one agent alone. They could take all ports of outgoing connections.
	// It also limits their different numbers on all agents together, because nobody can publish those on every agent.
	maxLocal   = 1024
	sshPort    = 22
	tunnelPort = 4789 // the default port of VXLAN
)

type portID struct {
	number uint32
	udp    bool
	host   string // each host name of a site is a port of its own
}

func portOf(p *routes.Published) portID { return portID{p.GetPort(), p.GetUdp(), p.GetHost()} }

func (p portID) protocol() string {
	if p.udp {
		return "udp"
	}
	return "tcp"
}

func (p portID) String() string { return cmp.Or(p.host, fmt.Sprintf("%d/%s", p.number, p.protocol())) }

// isProxyPort reports whether p is the plain port 80 or 443, which the agents' reverse proxies need for all host names.
func (p portID) isProxyPort() bool { return p.host == "" && !p.udp && sites.IsProxyPort(int(p.number)) }

// ports has the claims of published ports by the endpoints that have not ended.
type ports struct {
	claims
	everywhere map[portID]int                // how many endpoints claim each port on all agents, plus 1 if it is kept; they have one holder
	kept       map[portID]keeper             // see KeepPorts
	local      map[localOwner]map[socket]int // how many of a principal's endpoints claim each socket on one agent alone
	numbers    map[string]map[portID]int     // how many such claims of a principal have each port, on all agents together
	counts     *ledger.Pool                  // the number of ports in everywhere; each costs every agent a socket
	reserved   *reserved                     // nil if an agent has come or gone since it was computed
}

// localOwner is a principal on one agent.
type localOwner struct {
	node      *node
	principal string
}

// reserved has the ports that the machines need. It is immutable.
type reserved struct {
	users   map[portID]string // what needs each port, such as "ssh"
	offered resources.Ranges  // their resources "ports"
}

func newPorts(accounts *ledger.Pools) ports {
	return ports{
		claims: newClaims(), everywhere: map[portID]int{}, local: map[localOwner]map[socket]int{},
		kept: map[portID]keeper{}, numbers: map[string]map[portID]int{}, counts: accounts.Of(ledger.PublishedPorts),
	}
}

func (ps *ports) isAnyEverywhere() bool { return len(ps.everywhere) > 0 }

// count adds the ports in r, the record of e, or with by = -1 removes them.
func (ps *ports) count(e *endpoint, r *routes.Endpoint, by int) {
	if len(r.GetPublished()) == 0 {
		return
	}
	ps.set(e, r, by > 0)
	owner := localOwner{e.node, r.Principal()}
	if ps.local[owner] == nil {
		ps.local[owner] = map[socket]int{}
	}
	if ps.numbers[owner.principal] == nil {
		ps.numbers[owner.principal] = map[portID]int{}
	}
	local, numbers := ps.local[owner], ps.numbers[owner.principal]
	for _, p := range r.GetPublished() {
		if p.GetLocal() {
			addCount(local, socketOf(p), by)
			addCount(numbers, portOf(p), by)
		} else {
			ps.countEverywhere(owner.principal, portOf(p), by)
		}
	}
	if len(local) == 0 {
		delete(ps.local, owner)
	}
	if len(numbers) == 0 {
		delete(ps.numbers, owner.principal)
	}
}

// countEverywhere adds a principal's claim of a port on all agents, or with by = -1 removes it.
func (ps *ports) countEverywhere(principal string, id portID, by int) {
	before := len(ps.everywhere)
	addCount(ps.everywhere, id, by)
	ps.counts.Add(principal, int64(len(ps.everywhere)-before))
}

// addCount changes a count, and removes it once it is 0.
func addCount[K comparable](counts map[K]int, key K, by int) {
	if counts[key] += by; counts[key] == 0 {
		delete(counts, key)
	}
}

// portCheck checks the published ports of one launch, whose records have one principal.
type portCheck struct {
	table    *Table
	node     *node
	running  bool             // as in Claim
	executor []*v1.Resource   // those of the launch's executor
	offered  resources.Ranges // the resource "ports" of the agent
	shared   resources.Ranges // that of the executor

	// The ports of the records that have passed. All are nil until a record has a port.
	earlier    claims
	everywhere map[portID]bool // those that the table lacks
	local      map[socket]bool // likewise
	numbers    map[portID]bool // likewise
}

// add returns an error unless record r can have its published ports, beside those of the earlier records. held has the
// resources of its task.
func (c *portCheck) add(r *routes.Endpoint, held []*v1.Resource) error {
	if len(r.GetPublished()) == 0 {
		return nil
	}
	if c.local == nil {
		c.earlier, c.everywhere, c.local = newClaims(), map[portID]bool{}, map[socket]bool{}
		c.numbers = map[portID]bool{}
		c.offered, c.shared = portsIn(c.node.info.GetResources()), portsIn(c.executor)
	}
	ps, h, own := &c.table.ports, holderOf(r), portsIn(held)
	local, numbers := ps.local[localOwner{c.node, r.Principal()}], ps.numbers[r.Principal()]
	for _, p := range r.GetPublished() {
		if err := cmp.Or(c.checkReserved(p, own), c.checkRivals(r, h, p)); err != nil {
			return err
		}
		if p.GetLocal() && numbers[portOf(p)] == 0 {
			c.numbers[portOf(p)] = true
		}
		switch {
		case p.GetLocal() && local[socketOf(p)] == 0:
			c.local[socketOf(p)] = true
		case !p.GetLocal() && ps.everywhere[portOf(p)] == 0:
			c.everywhere[portOf(p)] = true
		}
	}
	if len(c.local) > 0 && len(local)+len(c.local) > maxLocal {
		return fmt.Errorf("a principal can publish %d ports on one agent alone: publish fewer, or use port_mappings: %w",
			maxLocal, errs.Exhausted)
	}
	if len(c.numbers) > 0 && len(numbers)+len(c.numbers) > maxLocal && r.Principal() != "" && !c.running {
		return fmt.Errorf("a principal can publish %d different ports on single agents: use the same ones on each, or use port_mappings: %w",
			maxLocal, errs.Exhausted)
	}
	c.earlier.set(&endpoint{node: c.node, record: r}, r, true)
	return ps.counts.Check(r.Principal(), int64(len(c.everywhere)))
}

// checkRivals returns an error if record r, whose holder is h, can't have port p because another holder has it.
func (c *portCheck) checkRivals(r *routes.Endpoint, h holder, p *routes.Published) error {
	for e := range c.earlier.rivals(c.node, h, p) {
		return portConflict(p, e.record)
	}
	for e := range c.table.ports.rivals(c.node, h, p) {
		switch {
		case c.running && (e.node.isLost() || c.table.cfg.isOutdated(e.node)):
		case !e.node.isLost():
			return portConflict(p, e.record)
		case !e.yieldsTo(r.Principal(), p):
			return fmt.Errorf("a task on the unreachable agent %s keeps its ports for an hour, unless an admin marks that agent as gone: %w",
				e.node.id, portConflict(p, e.record))
		}
	}
	if c.running {
		return nil
	}
	return c.table.ports.checkKept(r.Principal(), p)
}

// yieldsTo reports whether a principal may take port p from e, whose agent is unreachable. Other principals must wait until e gets
// no more traffic, or an outage would let them take over its clients. The orchestrator has already checked who owns a host name.
func (e *endpoint) yieldsTo(principal string, p *routes.Published) bool {
	isSameSite := func(q *routes.Published) bool { return q.GetHost() != "" && q.GetHost() == p.GetHost() }
	return e.record.Principal() == principal || e.node.hidden || slices.ContainsFunc(e.record.GetPublished(), isSameSite)
}

func portConflict(p *routes.Published, rival *routes.Endpoint) error {
	role, principal := request.SplitTenant(string(rival.GetTenant()))
	owner := fmt.Sprintf("(role %q, principal %q)", role, principal)
	if team := teams.Of(principal); team != "" {
		owner = "of team " + team
	}
	isSite := func(q *routes.Published) bool { return q.GetHost() != "" }
	if isSite(p) || portOf(p).isProxyPort() && slices.ContainsFunc(rival.GetPublished(), isSite) {
		return fmt.Errorf("%v conflicts with %s %s: a host name has one owner, and the ports 80 and 443 belong either to the sites "+
			"or to one service: %w", portOf(p), rival.Holder(), owner, errs.Conflict)
	}
	return fmt.Errorf("port %v is published by %s %s: choose another port, or end that first: %w",
		portOf(p), rival.Holder(), owner, errs.Conflict)
}

// checkReserved returns an error if a task can't publish p because the machines need it, or other tasks may. held has the
// task's own resource "ports".
func (c *portCheck) checkReserved(p *routes.Published, held resources.Ranges) error {
	t, n := c.table, c.node
	id, all := portOf(p), t.reservedPorts()
	if user := all.users[id]; user != "" {
		return fmt.Errorf("port %v is reserved for %s: choose another port: %w", id, user, errs.Conflict)
	}
	switch {
	case id.host != "": // An agent that lacks the port reports that, and the others serve the site.
	case p.GetLocal() && hasPort(c.offered, id) && !hasPort(held, id) && !hasPort(c.shared, id):
		return fmt.Errorf("agent %s offers port %d to other tasks: add it to the task's resource \"ports\", or choose another port: %w",
			n.info.GetHostname(), id.number, errs.Conflict)
	case !p.GetLocal() && t.ports.everywhere[id] == 0 && hasPort(all.offered, id):
		return fmt.Errorf("agents offer port %d to tasks, so it can't be published on all of them: choose a port outside %.200v: %w",
			id.number, all.offered.String(), errs.Conflict)
	}
	return nil
}

func hasPort(all resources.Ranges, p portID) bool {
	i := sort.Search(len(all), func(i int) bool { return all[i].End >= uint64(p.number) })
	return i < len(all) && all[i].Begin <= uint64(p.number)
}

func (t *Table) reservedPorts() *reserved {
	if t.ports.reserved != nil {
		return t.ports.reserved
	}
	all := &reserved{users: map[portID]string{}}
	for _, n := range t.nodes {
		if n.info == nil {
			continue
		}
		all.users[portID{number: uint32(n.port)}] = "the agents"
		if offered := portsIn(n.info.GetResources()); !all.offered.Contains(offered) {
			all.offered = all.offered.Union(offered)
		}
	}
	all.users[portID{number: uint32(t.cfg.MasterPort)}] = "the masters"
	all.users[portID{number: tunnelPort, udp: true}] = "the tunnel between agents"
	all.users[portID{number: sshPort}] = "ssh"
	t.ports.reserved = all
	return all
}

// list returns the reserved ports, sorted by their first number.
func (r *reserved) list() (all []routes.ReservedPorts) {
	for id, user := range r.users {
		all = append(all, routes.ReservedPorts{First: uint64(id.number), Last: uint64(id.number), Protocol: id.protocol(), For: user})
	}
	for _, span := range r.offered {
		all = append(all, routes.ReservedPorts{First: span.Begin, Last: span.End, For: routes.ForOffers})
	}
	slices.SortFunc(all, func(a, b routes.ReservedPorts) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.For, b.For))
	})
	return all
}

func portsIn(list []*v1.Resource) resources.Ranges {
	var ranges []resources.Range
	for _, r := range list {
		if r.GetName() != "ports" {
			continue
		}
		for _, span := range r.GetRanges().GetRange() {
			ranges = append(ranges, resources.Range{Begin: span.GetBegin(), End: span.GetEnd()})
		}
	}
	return resources.NewRanges(ranges...)
}

// clashes reports whether an agent can't have both ports.
func clashes(p, q *routes.Published, ofP, ofQ holder) bool {
	if portOf(p) != portOf(q) {
		blocks := func(plain, site *routes.Published) bool {
			return portOf(plain).isProxyPort() && !plain.GetLocal() && site.GetHost() != ""
		}
		return (blocks(p, q) || blocks(q, p)) && ofP.tenant != ofQ.tenant
	}
	if bytes.Equal(p.GetIp(), q.GetIp()) {
		return ofP.of(p) != ofQ.of(q)
	}
	return len(p.GetIp()) == 0 || len(q.GetIp()) == 0
}

// takePorts takes the ports of record r away from tasks on unreachable agents. They don't get them back.
func (t *Table) takePorts(now time.Time, n *node, r *routes.Endpoint) {
	if len(r.GetPublished()) == 0 {
		return
	}
	h := holderOf(r)
	for _, p := range r.GetPublished() {
		if t.ports.kept[portOf(p)].principal != r.Principal() { // the task was found running after a restore
			t.ports.giveUp(portOf(p))
		}
		rivals := slices.Collect(t.ports.rivals(n, h, p))
		slices.SortFunc(rivals, func(a, b *endpoint) int { return cmp.Compare(a.record.GetId(), b.record.GetId()) })
		for _, e := range slices.Compact(rivals) {
			rest := proto.CloneOf(e.record)
			rival := holderOf(rest)
			rest.Published = slices.DeleteFunc(rest.Published, func(q *routes.Published) bool { return clashes(p, q, h, rival) })
			t.setRecord(now, e, rest)
			t.save(registry.Endpoint(rest.GetId(), rest))
		}
	}
}

// IsAgentPort reports whether a TCP destination is a port of an agent's machine that is not published there. It knows the address
// that each agent advertises.
func (t *Table) IsAgentPort(to netip.AddrPort) bool {
	port := &routes.Published{Port: uint32(to.Port()), Ip: to.Addr().AsSlice(), Local: true}
	isAgent := false
	for _, n := range t.nodes {
		leased, _ := netip.AddrFromSlice(n.lease.GetPeer().GetHost()) // known before the agent has reconnected
		if n.host.Unmap() != to.Addr() && leased != to.Addr() {
			continue
		}
		for range t.ports.rivals(n, holder{}, port) { // each endpoint that publishes the port is a rival
			return false
		}
		if portOf(port).isProxyPort() && t.ports.hasSites() {
			return false
		}
		isAgent = true
	}
	return isAgent
}
