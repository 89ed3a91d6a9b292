package network

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	"mezzo/network/relay"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// ports has the machine's ports that lead to tasks. A port is forwarded only once the agent has bound it, so
// no tenant can take a port away from a process of the machine.
type ports struct {
	claims   map[claimID]*claim
	unbound  []claimID       // the published ports that are new since the last attempt to bind
	tunnel   wiring.Frontend // is never bound here, because the network could not start
	limit    *relay.Limit
	carrier  *relay.Carrier
	problems *problems
	sites    sites               // the published ports with a host name
	borrowed map[netip.Addr]bool // Attachment.Borrowed of the latest endpoint with each address
}

type claimID struct {
	wiring.Frontend
	endpoint string // the ID of the endpoint that maps the port; empty for a published port
}

type claim struct {
	holder    string // for messages
	principal string // of the holder
	backends  []netip.AddrPort
	relay     *relay.Relay // nil until the port is bound
	forwarded bool         // true if relay is set, and if a process took the port while the agent restarted
}

func (c *claim) target(plan *wiring.Plan) relay.Target {
	return relay.Target{Principal: c.principal, Backends: plan.Usable(c.backends), Priority: wiring.RelayPriority}
}

func frontend(ip netip.Addr, port uint16, udp bool) wiring.Frontend {
	f := wiring.Frontend{Protocol: wiring.TCP, Port: port}
	if udp {
		f.Protocol = wiring.UDP
	}
	if !ip.IsUnspecified() {
		f.Addr = ip.Unmap()
	}
	return f
}

func mapping(a *Attachment, p Port) claimID { return claimID{frontend(p.HostIP, p.Host, p.UDP), a.ID} }

// hasNAT reports whether the kernel forwards the port. Otherwise only the relay does.
func (id claimID) hasNAT() bool { return !id.Addr.IsValid() || id.Addr.Is4() && !id.Addr.IsLoopback() }

func (id claimID) isUDP() bool { return id.Protocol == wiring.UDP }

// CheckPort returns why the machine does not forward a published port that the view has. ip is the zero value for all
// addresses. It tries to bind the port first, because its user may just have ended.
//
// Errors: errs.Conflict if a process or a port mapping has the port, or the machine lacks the address.
func (n *Network) CheckPort(ip netip.Addr, port uint16, udp bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	id := claimID{Frontend: frontend(ip, port, udp)}
	if c := n.ports.claims[id]; c == nil || c.forwarded || n.kernel == nil || n.plan == nil {
		return nil
	}
	err := n.ports.bind(n.plan, id, nil)
	n.problems.setPort(id, err)
	if err != nil {
		return err
	}
	return n.commit()
}

// publish notes the published ports of a change. The new ones wait for bindNew.
func (p *ports) publish(plan *wiring.Plan, c view.Change) {
	listed := map[claimID]bool{}
	for _, port := range c.Ports {
		if port.Host != "" {
			continue
		}
		id := claimID{Frontend: frontend(port.IP, port.Number, port.UDP)}
		listed[id] = true
		if p.claims[id] == nil {
			p.claims[id] = &claim{}
			p.unbound = append(p.unbound, id)
		}
		p.claims[id].holder = port.Holder
		p.claims[id].principal = port.Principal
		p.claims[id].backends = port.Backends
		p.route(plan, id)
	}
	for _, port := range c.RemovedPorts {
		if port.Host == "" {
			p.drop(plan, claimID{Frontend: frontend(port.IP, port.Number, port.UDP)})
		} else {
			plan.SetOwner(port, "", nil) // sites.replan has set it
		}
	}
	if !c.All {
		return
	}
	for id := range p.claims {
		if id.endpoint == "" && !listed[id] {
			p.drop(plan, id)
		}
	}
}

// add notes an endpoint's port mappings, and whether its address is borrowed.
func (p *ports) add(a *Attachment) {
	p.borrowed[a.Address] = a.Borrowed
	_, principal := request.SplitTenant(a.Tenant)
	for _, port := range a.Ports {
		p.claims[mapping(a, port)] = &claim{
			principal: principal,
			holder:    cmp.Or(a.Holder, "container "+a.ID), backends: []netip.AddrPort{netip.AddrPortFrom(a.Address, port.Target)},
		}
	}
}

// remove ends an endpoint's port mappings. plan may be nil.
func (p *ports) remove(plan *wiring.Plan, a *Attachment) {
	for _, port := range a.Ports {
		p.drop(plan, mapping(a, port))
	}
}

func (p *ports) drop(plan *wiring.Plan, id claimID) {
	if p.claims[id] != nil {
		p.unbind(plan, id)
		if plan != nil {
			plan.SetOwner(id, "", nil)
		}
		delete(p.claims, id)
		p.problems.setPort(id, nil)
	}
}

// route passes a claim's backends on.
func (p *ports) route(plan *wiring.Plan, id claimID) {
	c := p.claims[id]
	if id.endpoint == "" && !id.Addr.IsValid() { // other agents may have bound the port even if this one could not
		for _, b := range c.backends {
			if !id.isUDP() || !p.borrowed[b.Addr()] {
				plan.Expose(id.Protocol, b)
			}
		}
		plan.SetOwner(id, c.principal, c.backends)
	}
	if c.relay != nil {
		c.relay.SetTarget(c.target(plan))
	}
	if c.forwarded && id.hasNAT() {
		plan.SetFrontend(id.Frontend, c.backends)
	}
}

// reserveUDP reserves the addresses of the local backends of published UDP ports for their principals; see wiring.Pool.Reserve.
func (p *ports) reserveUDP(a *addresses) {
	for id, c := range p.claims {
		if id.isUDP() && id.endpoint == "" && !id.Addr.IsValid() {
			a.reserve(c.backends, wiring.TagOf(c.principal))
		}
	}
}

// replan adds all claims and sites to a plan.
func (p *ports) replan(plan *wiring.Plan) {
	p.sites.replan(plan)
	for id := range p.claims {
		p.route(plan, id)
	}
}

// bind binds a port and forwards it. If a process has the port, it is still forwarded if wasOurs says so.
func (p *ports) bind(plan *wiring.Plan, id claimID, wasOurs func(wiring.Frontend) bool) (err error) {
	c := p.claims[id]
	if c.relay != nil {
		return nil
	}
	if id.Overlaps(p.tunnel) {
		return fmt.Errorf("port %s of this agent belongs to the tunnel, so %s can't have it: choose another port: %w",
			id, c.holder, errs.Conflict)
	}
	if isProxyPort(id.Frontend) && p.sites.keeper.HoldsPorts() {
		return fmt.Errorf("port %s of this agent belongs to the HTTPS proxy of the sites, so %s can't have it: choose another port, "+
			"or give the service a host name with x-mezzo.https: %w", id, c.holder, errs.Conflict)
	}
	for otherID, other := range p.claims {
		if other != c && other.forwarded && otherID.Overlaps(id.Frontend) {
			return fmt.Errorf("port %s of this agent belongs to %s, so %s can't have it: choose another port: %w",
				id, other.holder, c.holder, errs.Conflict)
		}
	}
	c.relay, err = relay.Listen(id.Addr, id.Port, id.isUDP(), p.limit, p.carrier, c.target(plan))
	c.forwarded = c.forwarded || err == nil || wasOurs != nil && id.hasNAT() && wasOurs(id.Frontend)
	p.route(plan, id)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("a process on this agent's machine uses port %s, which %s asks for: choose another port, "+
			"or stop the process that `ss -lntup sport = :%d` shows there: %w", id, c.holder, id.Port, errs.Conflict)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s asks for port %s, but this agent's machine does not have that address: %w", c.holder, id, errs.Conflict)
	case err != nil:
		return fmt.Errorf("port %s of %s: %w", id, c.holder, err)
	}
	return nil
}

// bindMapped binds an endpoint's port mappings, up to the first that fails.
func (p *ports) bindMapped(plan *wiring.Plan, a *Attachment) error {
	for _, port := range a.Ports {
		if err := p.bind(plan, mapping(a, port), nil); err != nil {
			return err
		}
	}
	return nil
}

// bindNew binds the new published ports. Failures become problems.
func (p *ports) bindNew(plan *wiring.Plan) {
	for _, id := range p.unbound {
		if p.claims[id] != nil {
			p.problems.setPort(id, p.bind(plan, id, nil))
		}
	}
	p.unbound = nil
}

// bindAll binds all ports that are not bound. Failures become problems. Mappings come first: one that
// conflicts with a published port was there before it, or its task would not have started.
func (p *ports) bindAll(plan *wiring.Plan, wasOurs func(wiring.Frontend) bool) {
	p.unbound = nil
	for _, published := range []bool{false, true} {
		for id, c := range p.claims {
			if c.relay == nil && published == (id.endpoint == "") {
				p.problems.setPort(id, p.bind(plan, id, wasOurs))
			}
		}
	}
}

// unbind frees a port. plan may be nil.
func (p *ports) unbind(plan *wiring.Plan, id claimID) {
	c := p.claims[id]
	if c.relay != nil {
		_ = c.relay.Close() // the port is free even after an error
	}
	if c.forwarded && id.hasNAT() && plan != nil {
		plan.RemoveFrontend(id.Frontend)
	}
	c.relay = nil
	c.forwarded = false
}

func (p *ports) unbindAll(plan *wiring.Plan) {
	for id := range p.claims {
		p.unbind(plan, id)
	}
}
