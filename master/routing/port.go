package routing

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/network/request"
	"mezzo/api/resources"
	"mezzo/api/routes"
	"mezzo/api/teams"
	"mezzo/master/registry"
)

const (
	// maxLocal limits the ports that one principal publishes on one agent alone. They could take all ports of outgoing connections.
	maxLocal   = 1024
	sshPort    = 22
	tunnelPort = 4789 // the default port of VXLAN
)

type portID struct {
	number uint32
	udp    bool
}

func portOf(p *routes.Published) portID { return portID{p.GetPort(), p.GetUdp()} }

func (p portID) protocol() string {
	if p.udp {
		return "udp"
	}
	return "tcp"
}

func (p portID) String() string { return fmt.Sprintf("%d/%s", p.number, p.protocol()) }

// holder is what shares a port: the tasks of a service, or else those of an executor, or else one task.
type holder struct {
	tenant, service           string
	framework, executor, task string
}

func holderOf(r *routes.Endpoint) holder {
	h := holder{tenant: string(r.GetTenant()), service: r.GetService()}
	if h.service == "" {
		h.framework, h.executor = string(r.GetOwner().GetFrameworkId()), string(r.GetExecutorId())
	}
	if h.service == "" && h.executor == "" {
		h.task = string(r.GetOwner().GetId())
	}
	return h
}

// ports has the claims of published ports by the endpoints that have not ended.
type ports struct {
	everywhere map[portID]map[*endpoint]bool           // all endpoints of one port have the same holder
	local      map[portID]map[*node]map[*endpoint]bool // the claims of one agent's port, on any of its addresses
	counts     *ledger.Pool                            // the number of ports in everywhere; each costs every agent a socket
	reserved   *reserved                               // nil if an agent has come or gone since it was computed
}

// reserved has the ports that the machines need. It is immutable.
type reserved struct {
	users   map[portID]string // what needs each port, such as "ssh"
	offered resources.Ranges  // their resources "ports"
}

func newPorts(accounts *ledger.Pools) ports {
	return ports{
		everywhere: map[portID]map[*endpoint]bool{}, local: map[portID]map[*node]map[*endpoint]bool{},
		counts: accounts.Of(ledger.PublishedPorts),
	}
}

func (ps *ports) isAnyEverywhere() bool { return len(ps.everywhere) > 0 }

func (ps *ports) claim(e *endpoint, r *routes.Endpoint) {
	for _, p := range r.GetPublished() {
		id := portOf(p)
		if !p.GetLocal() {
			if ps.everywhere[id] == nil {
				ps.everywhere[id] = map[*endpoint]bool{}
				ps.counts.Add(r.Principal(), 1)
			}
			ps.everywhere[id][e] = true
			continue
		}
		if ps.local[id] == nil {
			ps.local[id] = map[*node]map[*endpoint]bool{}
		}
		if ps.local[id][e.node] == nil {
			ps.local[id][e.node] = map[*endpoint]bool{}
		}
		ps.local[id][e.node][e] = true
	}
}

func (ps *ports) release(e *endpoint, r *routes.Endpoint) {
	for _, p := range r.GetPublished() {
		id := portOf(p)
		if p.GetLocal() {
			delete(ps.local[id][e.node], e)
			if len(ps.local[id][e.node]) == 0 {
				delete(ps.local[id], e.node)
			}
			if len(ps.local[id]) == 0 {
				delete(ps.local, id)
			}
			continue
		}
		delete(ps.everywhere[id], e)
		if claims, ok := ps.everywhere[id]; ok && len(claims) == 0 {
			delete(ps.everywhere, id)
			ps.counts.Add(r.Principal(), -1)
		}
	}
}

// clashes reports whether an agent can't have both port p of record r and port q of record other.
func clashes(r *routes.Endpoint, p *routes.Published, other *routes.Endpoint, q *routes.Published) bool {
	if portOf(p) != portOf(q) {
		return false
	}
	if bytes.Equal(p.GetIp(), q.GetIp()) {
		return holderOf(r) != holderOf(other)
	}
	return len(p.GetIp()) == 0 || len(q.GetIp()) == 0
}

func clashesWithAny(r *routes.Endpoint, p *routes.Published, other *routes.Endpoint) bool {
	return slices.ContainsFunc(other.GetPublished(), func(q *routes.Published) bool { return clashes(r, p, other, q) })
}

// rivals returns the endpoints that keep record r on n from having port p, in no order.
func (ps *ports) rivals(n *node, r *routes.Endpoint, p *routes.Published) iter.Seq[*endpoint] {
	return func(yield func(*endpoint) bool) {
		for e := range ps.everywhere[portOf(p)] {
			if !clashesWithAny(r, p, e.record) {
				break // the others have the same holder
			}
			if !yield(e) {
				return
			}
		}
		local := ps.local[portOf(p)]
		if p.GetLocal() {
			local = map[*node]map[*endpoint]bool{n: local[n]}
		}
		for _, claims := range local {
			for e := range claims {
				if clashesWithAny(r, p, e.record) && !yield(e) {
					return
				}
			}
		}
	}
}

// checkPorts returns an error unless record r can have its published ports, beside those of the claim. held has the
// resources of its task.
func (t *Table) checkPorts(c Claim, r *routes.Endpoint, held []*v1.Resource) error {
	if err := c.checkLocalPorts(r); err != nil {
		return err
	}
	added := 0
	for _, p := range r.GetPublished() {
		if err := t.checkReserved(c.node, p, held); err != nil {
			return err
		}
		var rival *routes.Endpoint // the one with the lowest ID, so that the message is always the same
		for e := range t.ports.rivals(c.node, r, p) {
			yields := e.node.isLost() || c.running && t.cfg.isOutdated(e.node)
			if !yields && (rival == nil || e.record.GetId() < rival.GetId()) {
				rival = e.record
			}
		}
		for _, other := range c.records {
			if clashesWithAny(r, p, other) {
				rival = other
			}
		}
		if rival != nil {
			role, principal := request.SplitTenant(string(rival.GetTenant()))
			owner := fmt.Sprintf("(role %q, principal %q)", role, principal)
			if team := teams.Of(principal); team != "" {
				owner = "of team " + team
			}
			return fmt.Errorf("port %v is published by %s %s: choose another port, or end that first: %w",
				portOf(p), rival.Holder(), owner, errs.Conflict)
		}
		if !p.GetLocal() && t.ports.everywhere[portOf(p)] == nil {
			added++
		}
	}
	if added == 0 {
		return nil
	}
	for _, other := range c.records {
		added += len(other.GetPublished())
	}
	return t.ports.counts.Check(r.Principal(), int64(added))
}

// checkLocalPorts returns an error if record r, beside those of the claim, gives its principal more than maxLocal.
func (c Claim) checkLocalPorts(r *routes.Endpoint) error {
	type socket struct {
		portID
		ip string
	}
	sockets := map[socket]bool{}
	count := func(other *routes.Endpoint) {
		for _, p := range other.GetPublished() {
			if p.GetLocal() {
				sockets[socket{portOf(p), string(p.GetIp())}] = true
			}
		}
	}
	if count(r); len(sockets) == 0 {
		return nil
	}
	for _, other := range c.records {
		count(other)
	}
	for _, e := range c.node.endpoints {
		if !e.record.GetEnded() && e.record.Principal() == r.Principal() {
			count(e.record)
		}
	}
	if len(sockets) > maxLocal {
		return fmt.Errorf("a principal can publish %d ports on one agent alone: publish fewer, or use port_mappings: %w",
			maxLocal, errs.Exhausted)
	}
	return nil
}

// checkReserved returns an error if a task on n can't publish p because the machines need it, or other tasks may.
func (t *Table) checkReserved(n *node, p *routes.Published, held []*v1.Resource) error {
	id, all := portOf(p), t.reservedPorts()
	if user := all.users[id]; user != "" {
		return fmt.Errorf("port %v is reserved for %s: choose another port: %w", id, user, errs.Conflict)
	}
	port := resources.Ranges{{Begin: uint64(id.number), End: uint64(id.number)}}
	switch {
	case p.GetLocal() && portsIn(n.info.GetResources()).Contains(port) && !portsIn(held).Contains(port):
		return fmt.Errorf("agent %s offers port %d to other tasks: add it to the task's resource \"ports\", or choose another port: %w",
			n.info.GetHostname(), id.number, errs.Conflict)
	case !p.GetLocal() && t.ports.everywhere[id] == nil && all.offered.Contains(port):
		return fmt.Errorf("agents offer port %d to tasks, so it can't be published on all of them: choose a port outside %.200v: %w",
			id.number, all.offered.String(), errs.Conflict)
	}
	return nil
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
		all.users[portID{uint32(n.port), false}] = "the agents"
		if offered := portsIn(n.info.GetResources()); !all.offered.Contains(offered) {
			all.offered = all.offered.Union(offered)
		}
	}
	all.users[portID{uint32(t.cfg.MasterPort), false}] = "the masters"
	all.users[portID{tunnelPort, true}] = "the tunnel between agents"
	all.users[portID{sshPort, false}] = "ssh"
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

// takePorts takes the ports of record r away from tasks on unreachable agents. They don't get them back.
func (t *Table) takePorts(now time.Time, n *node, r *routes.Endpoint) {
	for _, p := range r.GetPublished() {
		rivals := slices.Collect(t.ports.rivals(n, r, p))
		slices.SortFunc(rivals, func(a, b *endpoint) int { return cmp.Compare(a.record.GetId(), b.record.GetId()) })
		for _, e := range slices.Compact(rivals) {
			rest := proto.CloneOf(e.record)
			rest.Published = slices.DeleteFunc(rest.Published, func(q *routes.Published) bool { return clashes(r, p, e.record, q) })
			t.setRecord(now, e, rest)
			t.save(registry.Endpoint(rest.GetId(), rest))
		}
	}
}
