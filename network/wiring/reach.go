package wiring

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
)

const (
	pingsPerRound = 64
	// A peer becomes unreachable after this many missed pings in a row, and reachable after as many answers.
	pingsUntilChange = 3
	// A peer is lost after this many missed pings in a row.
	pingsUntilLost = 10
)

// Outage indicates how long a peer has not answered.
type Outage int

// The zero Outage is that of a peer that answers, or is not pinged.
const (
	Unreachable Outage = iota + 1 // new connections avoid its backends
	Lost                          // open connections to backends that are avoided are reset too
)

// Reach decides which peers to ping in each round, and which of them this agent can't reach. Unlike Paths, it
// follows only the peers that are in use, and does so in short rounds. The zero value is ready for use.
type Reach struct {
	round int
	peers map[netip.Prefix]pinged
}

type pinged struct {
	machine         netip.Addr
	round           int // of the last ping
	misses, answers int // the last results that were the same; one of the two is 0
	outage          Outage
}

// Next begins a round, and returns the subnets to ping. These are the peers of p that are in use, and those that have
// missed a ping, until they answer again.
func (r *Reach) Next(p *Plan, inUse []netip.Prefix) []netip.Prefix {
	r.round++
	known := r.peers
	r.peers = map[netip.Prefix]pinged{}
	for _, block := range inUse {
		subnet := p.subnetOf(block.Addr())
		if peer, ok := p.peers[subnet]; ok {
			r.peers[subnet] = pinged{machine: peer.Machine}
		}
	}
	for subnet, state := range known {
		if _, used := r.peers[subnet]; state.machine == p.peers[subnet].Machine && (used || state.misses > 0 || state.outage != 0) {
			r.peers[subnet] = state
		}
	}
	// Peers that may be about to change come first, so that this takes no longer in a large cluster.
	rank := func(subnet netip.Prefix) int {
		if s := r.peers[subnet]; s.misses > 0 && s.outage == 0 || s.answers > 0 && s.outage != 0 {
			return -1
		}
		return r.peers[subnet].round
	}
	due := slices.SortedFunc(maps.Keys(r.peers), func(a, b netip.Prefix) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), a.Addr().Compare(b.Addr()))
	})
	return due[:min(len(due), pingsPerRound)]
}

// Record notes the result for a subnet that Next returned.
func (r *Reach) Record(subnet netip.Prefix, answered bool) {
	s := r.peers[subnet]
	s.round = r.round
	if answered {
		s.answers++
		s.misses = 0
	} else {
		s.misses++
		s.answers = 0
	}
	switch {
	case s.answers >= pingsUntilChange:
		s.outage = 0
	case s.misses >= pingsUntilLost:
		s.outage = Lost
	case s.misses >= pingsUntilChange || s.outage != 0:
		s.outage = Unreachable
	}
	r.peers[subnet] = s
}

// Outages returns the peers that have an outage.
func (r *Reach) Outages() map[netip.Prefix]Outage {
	outages := map[netip.Prefix]Outage{}
	for subnet, s := range r.peers {
		if s.outage != 0 {
			outages[subnet] = s.outage
		}
	}
	return outages
}

// SetOutages replaces the peers that this agent can't reach, and reports whether anything has changed. The plan keeps the map.
func (p *Plan) SetOutages(outages map[netip.Prefix]Outage) (changed bool) {
	old := p.outages
	if maps.Equal(old, outages) {
		return false
	}
	p.outages = outages
	for _, listed := range []map[netip.Prefix]Outage{old, outages} {
		for subnet := range listed {
			if old[subnet] != outages[subnet] {
				p.doubt(subnet)
			}
		}
	}
	for f, backends := range p.offered {
		if slices.ContainsFunc(backends, func(b netip.AddrPort) bool { return p.doubts[p.subnetOf(b.Addr())] > 0 }) {
			p.SetFrontend(f, backends)
		}
	}
	return true
}

// Usable returns the backends that this agent can reach, or all if it reaches none: a ping can be wrong, and refusing the
// connection would not help the client.
func (p *Plan) Usable(backends []netip.AddrPort) []netip.AddrPort {
	if len(p.outages) == 0 {
		return backends
	}
	usable := slices.DeleteFunc(slices.Clone(backends), func(b netip.AddrPort) bool { return p.outages[p.subnetOf(b.Addr())] != 0 })
	if len(usable) == 0 {
		return backends
	}
	return usable
}

// UnreachableMachines returns the sorted machines of the peers that have an outage.
func (p *Plan) UnreachableMachines() (machines []netip.Addr) {
	for subnet := range p.outages {
		if peer, ok := p.peers[subnet]; ok {
			machines = append(machines, peer.Machine)
		}
	}
	slices.SortFunc(machines, netip.Addr.Compare)
	return machines
}
