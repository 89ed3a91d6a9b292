package wiring

import (
	"net/netip"
	"slices"
)

// This file finds the TCP connections whose far end may be gone. A client that waits for an answer sends nothing, so there is
// no packet to answer with a reset. The agent therefore prompts the near end: it sends it a segment with a wrong sequence
// number, which TCP answers with an ACK. What becomes of that ACK decides:
//
//	the far task lives                 it ignores the ACK
//	it has ended, and its agent knows  that agent's table answers with a reset
//	this agent has deleted the flow    this agent's table answers with a reset, or another backend does
//
// So a prompt alone never harms a connection, and the agent deletes a flow only if the far agent can't be asked.

// Connection is a TCP flow of the kernel's connection tracking.
type Connection struct {
	Client, Called netip.AddrPort // the two ends as the client sees them
	Caller, Server netip.AddrPort // the same as the server sees them
	Phase          Phase
}

// Phase is the state of a Connection.
type Phase int

// The phases that matter.
const (
	Open       Phase = iota
	Opening          // the server has not answered yet
	HalfClosed       // one of the two ends has closed it
)

// Prompt has the addresses of a segment that makes To send an ACK.
type Prompt struct{ From, To netip.AddrPort }

// Verdicts says what to do about a list of connections.
type Verdicts struct {
	Delete map[Connection]bool // these flows must be deleted before the prompts are sent
	Reset  []Prompt            // for the deleted flows
	Check  []Prompt            // for connections that may be dead
	Peers  []netip.Prefix      // the subnets at the far ends of Check, each once
}

type verdict int

const (
	keep verdict = iota
	check
	reset
)

// checksPerDoubt is how often a connection is checked after an event, although the plan has its far end. By then,
// another task may have that address. A single prompt can get lost.
const checksPerDoubt = 3

// doubt makes the next calls of Judge check the connections to some addresses.
func (p *Plan) doubt(addresses netip.Prefix) { p.doubts[addresses] = checksPerDoubt }

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, 32) }

// HasDoubts reports whether something has happened for which Judge should be called.
func (p *Plan) HasDoubts() bool { return len(p.doubts) > 0 }

// Judge decides about all connections of the machine. While the result has prompts, the caller should call it again from
// time to time.
func (p *Plan) Judge(connections []Connection) Verdicts {
	v := Verdicts{Delete: map[Connection]bool{}}
	listed := map[netip.Prefix]bool{}
	known := map[use]bool{}
	for _, c := range connections {
		result, prompt, far := p.judge(c, known)
		switch subnet := p.subnetOf(far); {
		case result == check:
			v.Check = append(v.Check, prompt)
			if !listed[subnet] {
				listed[subnet] = true
				v.Peers = append(v.Peers, subnet)
			}
		case result == reset && c.Phase == Opening: // the client's next SYN gets another backend
			v.Delete[c] = true
		case result == reset:
			v.Delete[c] = true
			v.Reset = append(v.Reset, prompt)
		}
	}
	doubts := p.doubts
	p.doubts = map[netip.Prefix]int{}
	for addresses, left := range doubts {
		if left > 1 && len(v.Check) > 0 {
			p.doubts[addresses] = left - 1
		}
	}
	return v
}

// judge looks at a connection from its client's side, and then from its server's. It skips a side that is on another agent.
func (p *Plan) judge(c Connection, known map[use]bool) (result verdict, prompt Prompt, far netip.Addr) {
	client, server := c.Client.Addr(), c.Server.Addr()
	if !p.inSubnets(client) || p.layout.Owns(client) && p.exists(client) {
		if result = p.judgeEnd(server, p.isWanted(c, known), c.Phase); result != keep {
			return result, Prompt{From: c.Called, To: c.Client}, server
		}
	}
	if p.layout.Owns(server) && p.tasks[server] != nil {
		result = p.judgeEnd(client, p.exists(client), c.Phase)
	}
	return result, Prompt{From: c.Caller, To: c.Server}, client
}

// judgeEnd decides by the far end of a connection. wanted is true if a new connection could have the same far end.
func (p *Plan) judgeEnd(far netip.Addr, wanted bool, phase Phase) verdict {
	subnet := p.subnetOf(far)
	_, routed := p.peers[subnet]
	outage := p.outages[subnet]
	switch {
	case !p.inSubnets(far):
		return keep
	case subnet == p.layout.Subnet && (p.exists(far) || phase != Open):
		return keep
	case subnet == p.layout.Subnet:
		return reset
	case !routed && p.doubts[subnet] > 0: // it was removed; a view from before a restart may just lack a new peer
		return reset
	case !wanted && outage == Lost, !wanted && outage == Unreachable && phase == Opening:
		return reset
	case phase == Opening:
		return keep
	case p.doubts[subnet] > 0:
		return check
	case phase == HalfClosed: // most likely the far task has closed it, and a reset could discard its last data
		return keep
	case !wanted, p.doubts[single(far)] > 0, p.doubts[p.layout.Range] > 0:
		return check
	}
	return keep
}

// inSubnets reports whether an address belongs to some agent's subnet.
func (p *Plan) inSubnets(a netip.Addr) bool {
	return p.layout.Used.Contains(a) && !p.layout.Services.Contains(a)
}

// exists reports whether an address of a subnet is that of a known task, or of the agent's machine.
func (p *Plan) exists(a netip.Addr) bool {
	subnet := p.subnetOf(a)
	return p.tasks[a] != nil || p.inSubnets(a) && (a == HostAddress(subnet) || a == EntryAddress(subnet))
}

// uses reports whether a frontend now uses a backend. known keeps the answers, because a frontend can have many.
func (p *Plan) uses(f Frontend, backend netip.AddrPort, known map[use]bool) bool {
	used, ok := known[use{f, backend}]
	if !ok {
		used = slices.Contains(p.frontends[f], backend)
		known[use{f, backend}] = used
	}
	return used
}

type use struct {
	frontend Frontend // the zero value stands for any port on all addresses
	backend  netip.AddrPort
}

// isWanted reports whether a new connection like c could get the same server.
func (p *Plan) isWanted(c Connection, known map[use]bool) bool {
	called := c.Called.Addr()
	switch {
	case p.layout.Services.Contains(called) && called != p.layout.Gateway:
		return p.uses(Frontend{Addr: called}, netip.AddrPortFrom(c.Server.Addr(), 0), known)
	case c.Called != c.Server:
		port := c.Called.Port()
		return p.uses(Frontend{called, TCP, port}, c.Server, known) || p.uses(Frontend{Protocol: TCP, Port: port}, c.Server, known)
	case c.Caller.Addr() == EntryAddress(p.layout.Subnet): // a relay has chosen the backend
		return p.publishes(c.Server, known)
	case c.Caller.Addr() == HostAddress(p.layout.Subnet): // root also reaches tasks that the plan does not have
		return true
	}
	return p.exists(c.Server.Addr())
}

// publishes is like uses, for any port on all addresses.
func (p *Plan) publishes(backend netip.AddrPort, known map[use]bool) bool {
	used, ok := known[use{backend: backend}]
	if ok {
		return used
	}
	for f, backends := range p.frontends {
		used = used || f.Kind() == Ports && slices.Contains(backends, backend)
	}
	known[use{backend: backend}] = used
	return used
}
