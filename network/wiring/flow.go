package wiring

import (
	"net/netip"
	"slices"
)

// Flow is an entry of the kernel's connection tracking.
type Flow struct {
	Protocol Protocol
	Client   netip.Addr
	Called   netip.AddrPort // what the client sends to
	Server   netip.AddrPort // where that arrives
}

// Stale describes the UDP flows that lead to the wrong place. The kernel chooses a backend once for
// each flow, and a UDP flow lasts as long as its client keeps sending.
type Stale struct {
	layout   Layout
	backends map[Frontend][]netip.AddrPort // the right places, for each frontend that may have wrong flows
}

func (p *Plan) markStale(f Frontend) {
	if f.Protocol == TCP {
		return
	}
	if p.stale == nil {
		p.stale = map[Frontend]bool{}
	}
	p.stale[f] = true
}

// SuspectAll makes the next result of TakeStale cover all frontends, and Judge check all connections to other agents,
// as is needed after a restart.
func (p *Plan) SuspectAll() {
	p.doubt(p.layout.Range)
	for f := range p.frontends {
		p.markStale(f)
	}
}

// HasStale reports whether TakeStale would return anything.
func (p *Plan) HasStale() bool { return len(p.stale) > 0 }

// TakeStale returns the flows that became wrong since the last call. The result shares nothing that the plan changes.
func (p *Plan) TakeStale() Stale {
	s := Stale{p.layout, map[Frontend][]netip.AddrPort{}}
	for f := range p.stale {
		s.backends[f] = p.frontends[f]
	}
	p.stale = nil
	return s
}

// Has reports whether a flow must be deleted. machine has the addresses of this machine.
func (s Stale) Has(f Flow, machine []netip.Addr) bool {
	if f.Protocol != UDP {
		return false
	}
	called := f.Called.Addr()
	if backends, ok := s.backends[Frontend{Addr: called}]; ok {
		return !slices.Contains(backends, netip.AddrPortFrom(f.Server.Addr(), 0))
	}
	if called.IsLoopback() || s.layout.Used.Contains(called) || !slices.Contains(machine, called) {
		return false
	}
	backends, ok := s.backends[Frontend{called, UDP, f.Called.Port()}]
	if !ok {
		backends, ok = s.backends[Frontend{Protocol: UDP, Port: f.Called.Port()}]
	}
	return ok && !slices.Contains(backends, f.Server)
}
