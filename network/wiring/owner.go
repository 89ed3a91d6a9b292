package wiring

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"

	"mezzo/api/mesos/network/request"
)

// Tag identifies a principal in the first segment of a TCP connection that one agent forwards to a backend on another. The receiver
// refuses the connection if the address now belongs to another principal; see docs/design/network.md#stale-routes. 0 means no principal.
type Tag uint32

// TagOf returns the tag of a principal, which is never 0. Agents of all releases must compute the same tag.
func TagOf(principal string) Tag {
	sum := sha256.Sum256([]byte(principal))
	return Tag(max(1, binary.BigEndian.Uint32(sum[:])))
}

// TagOfTenant returns the tag of a tenant's principal.
func TagOfTenant(tenant string) Tag {
	_, principal := request.SplitTenant(tenant)
	return TagOf(principal)
}

func (t Tag) field() string { return string(binary.BigEndian.AppendUint32(nil, uint32(t))) }

// The sets of tags.
const (
	LocalOwners   Set = "local_owners"   // address of a local task . tag of its principal
	BackendOwners Set = "backend_owners" // address of a backend of a port or a site : tag of the principal that the routes name
)

// SetOwner records which principal owns the backends of a route, which is a port or a site. route is any comparable value that
// identifies it. Without backends, the plan forgets the route. The plan keeps the slice.
func (p *Plan) SetOwner(route any, principal string, backends []netip.AddrPort) {
	tag := TagOf(principal).field()
	for _, b := range backends {
		p.routeCounts[b.Addr()]++
		p.elements.put(BackendOwners, addressField(b.Addr()), tag)
	}
	for _, b := range p.owned[route] {
		if p.routeCounts[b.Addr()]--; p.routeCounts[b.Addr()] == 0 {
			delete(p.routeCounts, b.Addr())
			p.elements.remove(BackendOwners, addressField(b.Addr()))
		}
	}
	p.owned[route] = backends
	if len(backends) == 0 {
		delete(p.owned, route)
	}
}
