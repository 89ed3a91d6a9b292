package wiring

import (
	"fmt"
	"net/netip"
	"slices"
)

// Protocol is an IP protocol number.
type Protocol uint8

// The protocols of ports.
const (
	TCP Protocol = 6
	UDP Protocol = 17
)

// String returns "tcp" or "udp".
func (p Protocol) String() string {
	if p == UDP {
		return "udp"
	}
	return "tcp"
}

// Frontend is something that clients connect to, and that leads to backends. A service has only Addr.
// A port on all addresses of the machine has only Protocol and Port.
type Frontend struct {
	Addr     netip.Addr
	Protocol Protocol
	Port     uint16
}

// String returns a text such as "8080/tcp" or "127.0.0.1:53/udp".
func (f Frontend) String() string {
	switch f.Kind() {
	case Services:
		return f.Addr.String()
	case Ports:
		return fmt.Sprintf("%d/%s", f.Port, f.Protocol)
	default:
		return fmt.Sprintf("%s:%d/%s", f.Addr, f.Port, f.Protocol)
	}
}

// Overlaps reports whether two ports can't both be bound.
func (f Frontend) Overlaps(other Frontend) bool {
	return f.Protocol == other.Protocol && f.Port == other.Port && (f.Addr == other.Addr || !f.Addr.IsValid() || !other.Addr.IsValid())
}

// Kind is the shape of a frontend's key. Each kind has three sets.
type Kind string

// The kinds of frontends.
const (
	Services  Kind = "services"  // address
	Ports     Kind = "ports"     // protocol . port
	Addressed Kind = "addressed" // address . protocol . port
)

// All is the set of all frontends, with or without backends.
func (k Kind) All() Set { return Set(k) }

// Crowded is the set of frontends that have more than FewBackends.
func (k Kind) Crowded() Set { return Set(k + "_crowded") }

// Backends maps frontend . slot to an address, for ports also with a port. The n backends of a frontend
// are in the slots 0 to n-1.
func (k Kind) Backends() Set { return Set(k + "_backends") }

// A frontend uses at most MaxBackends. The kernel finds one sooner if it knows that there are few.
const (
	FewBackends = 16
	MaxBackends = 1 << 16
)

// Kind returns the kind of f.
func (f Frontend) Kind() Kind {
	switch {
	case f.Protocol == 0:
		return Services
	case f.Addr.IsValid():
		return Addressed
	default:
		return Ports
	}
}

// Element returns the element that the kernel has while it handles f.
func (f Frontend) Element() Element {
	key := addressField(f.Addr)
	if f.Protocol != 0 {
		key += protocolField(f.Protocol) + portField(f.Port)
	}
	return Element{Set: f.Kind().All(), Key: key}
}

// SetFrontend adds a frontend or replaces its backends, which for a service have port 0. It uses those that are
// Usable. The plan keeps the slice.
func (p *Plan) SetFrontend(f Frontend, backends []netip.AddrPort) {
	old, known := p.frontends[f]
	slots, lost := assignSlots(old, p.Usable(backends))
	for _, b := range lost {
		p.doubt(single(b.Addr()))
	}
	if len(lost) > 0 || f.Kind() != Services && (!known || len(old) == 0 && len(slots) > 0) {
		p.markStale(f)
	}
	if f.Kind() == Services {
		p.use(f.Addr)
	}
	p.offered[f] = backends
	p.frontends[f] = slots
	p.elements.put(f.Kind().All(), f.Element().Key, "")
	p.fillSlots(f, old, slots)
}

// The sets of the services that only some tasks may use.
const (
	Reserved    Set = "reserved"     // address of a service
	ReservedFor Set = "reserved_for" // address of a local task . address of a service
)

// Reserve refuses all new connections to a service but those of these local tasks. Without any, it ends the reservation. The
// plan keeps the slice.
func (p *Plan) Reserve(service Frontend, callers []netip.Addr) {
	old, key := p.callers[service], addressField(service.Addr)
	if slices.Equal(old, callers) {
		return
	}
	for _, a := range old {
		p.elements.include(ReservedFor, addressField(a)+key, slices.Contains(callers, a))
	}
	for _, a := range callers {
		p.elements.put(ReservedFor, addressField(a)+key, "")
	}
	p.elements.include(Reserved, key, len(callers) > 0)
	p.callers[service] = callers
	if len(callers) == 0 {
		delete(p.callers, service)
	}
}

// RemoveFrontend removes a frontend, if the plan has it.
func (p *Plan) RemoveFrontend(f Frontend) {
	p.Reserve(f, nil)
	old := p.frontends[f]
	if len(old) > 0 {
		p.markStale(f)
	}
	for _, b := range old {
		p.doubt(single(b.Addr()))
	}
	delete(p.offered, f)
	delete(p.frontends, f)
	p.elements.remove(f.Kind().All(), f.Element().Key)
	p.fillSlots(f, old, nil)
}

// Expose lets other agents forward their published ports to one port of a task, if that is local. This lasts until the
// task ends, because agents learn of the removal of a backend at different times.
func (p *Plan) Expose(protocol Protocol, backend netip.AddrPort) {
	a := backend.Addr()
	if !p.layout.Owns(a) || p.tasks[a] == nil {
		return
	}
	key := addressField(a) + protocolField(protocol) + portField(backend.Port())
	if _, has := p.elements.wanted[elementKey{Exposed, key}]; !has {
		p.exposed[a] = append(p.exposed[a], key)
		p.elements.put(Exposed, key, "")
	}
}

// assignSlots arranges backends so that as few as possible change their slots. It also returns the old
// backends that are gone.
func assignSlots(old, backends []netip.AddrPort) (slots, lost []netip.AddrPort) {
	backends = backends[:min(len(backends), MaxBackends)]
	waiting := make(map[netip.AddrPort]bool, len(backends))
	for _, b := range backends {
		waiting[b] = true
	}
	slots = make([]netip.AddrPort, len(waiting))
	for i, b := range old {
		if !waiting[b] {
			lost = append(lost, b)
		}
		if i < len(slots) && waiting[b] {
			slots[i] = b
			delete(waiting, b)
		}
	}
	free := 0
	for _, b := range backends {
		if waiting[b] {
			free += slices.Index(slots[free:], netip.AddrPort{})
			slots[free] = b
			delete(waiting, b)
		}
	}
	return slots, lost
}

func (p *Plan) fillSlots(f Frontend, old, slots []netip.AddrPort) {
	kind, key := f.Kind(), f.Element().Key
	for i, b := range slots {
		if i < len(old) && old[i] == b {
			continue
		}
		value := addressField(b.Addr())
		if kind != Services {
			value += portField(b.Port())
		}
		p.elements.put(kind.Backends(), key+numberField(i), value)
	}
	for i := len(slots); i < len(old); i++ {
		p.elements.remove(kind.Backends(), key+numberField(i))
	}
	p.elements.include(kind.Crowded(), key, len(slots) > FewBackends)
}
