package routing

import (
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/wire/routes"
	"mezzo/master/routing/feed"
)

// Report applies a Report of a connected agent. It ignores endpoints that no master launched there, and returns how
// many it refused because the agent may not use their address.
func (t *Table) Report(now time.Time, agent ids.AgentID, r *routes.Report) (refused int) {
	n := t.nodes[agent]
	if n == nil {
		return 0
	}
	if r.GetProblems() != nil { // also without a subnet: the user of the first published port needs the closed ones
		n.problems, n.closed = boundProblems(r.GetProblems().GetProblems()), boundClosed(r.GetProblems().GetClosed())
	}
	if n.lease == nil {
		return 0
	}
	t.feed.Applied(n.subscriber, r.GetApplied())
	if r.GetNumber() == 0 {
		return 0
	}
	locals := map[uint64]*routes.Local{}
	for _, l := range r.GetLocals() {
		if id := endpointID(agent, l.GetOwner()); n.endpoints[id] != nil {
			locals[id] = l
		}
	}
	return t.apply(now, n, r.GetNumber(), locals)
}

// apply gives endpoints of n the states in locals, of which nil means no address, and confirms the report later.
func (t *Table) apply(now time.Time, n *node, number uint64, locals map[uint64]*routes.Local) (refused int) {
	topics := map[feed.Topic]bool{}
	endpoints := make(map[uint64]*endpoint, len(locals))
	for id := range locals {
		endpoints[id] = n.endpoints[id]
	}
	all := sortedValues(endpoints)
	for _, e := range all {
		for _, name := range e.topics {
			topics[name] = true
		}
		if isEverywhere(e.record) {
			topics[publishedTopic] = true
		}
		// Addresses are given up first, because another endpoint of the same report may have taken them.
		if r := e.record; r.GetAddress() != 0 && r.GetAddress() != locals[r.GetId()].GetAddress() {
			t.update(now, e, state{ended: r.GetEnded()})
		}
	}
	for _, e := range all {
		if e.record == nil { // it was removed above
			continue
		}
		l := locals[e.record.GetId()]
		s := state{address: l.GetAddress(), ready: l.GetReady(), fallback: l.GetFallback(), ended: e.record.GetEnded()}
		if s.address != 0 && !n.mayUse(s.address, e.record) {
			refused++
			s.address = 0
		}
		t.update(now, e, s)
	}
	if number != 0 {
		t.feed.Await(now, n.subscriber, number, topics)
	}
	return refused
}

// mayUse reports whether an address is in n's subnet or blocks, and belongs neither to another tenant than r's nor to the agent,
// which has the first and the last of each.
func (n *node) mayUse(address uint32, r *routes.Endpoint) bool {
	isInside := func(s *routes.Prefix) bool { return address > s.GetAddress() && address-s.GetAddress() < subnetSize-1 }
	holder, used := n.tenants[address]
	return slices.ContainsFunc(subnetsOf(n.lease), isInside) && (!used || holder.tenant == string(r.GetTenant()))
}

// resume reconciles the endpoints of an agent with its Hello.
func (t *Table) resume(now time.Time, n *node, a Agent) {
	locals := map[uint64]*routes.Local{}
	for _, e := range sortedValues(n.endpoints) {
		if r := e.record; !r.GetEnded() && !a.IsLive(r.GetOwner()) {
			t.update(now, e, state{address: r.GetAddress(), ended: true})
		}
		if e.record != nil {
			locals[e.record.GetId()] = nil
		}
	}
	addresses := map[serviceName]uint32{}
	for _, s := range slices.Backward(a.Resume.GetServices()) { // the first one counts
		addresses[serviceName{string(s.GetTenant()), s.GetName()}] = s.GetAddress()
	}
	for _, l := range a.Resume.GetLocals() {
		id := endpointID(n.id, l.GetOwner())
		if n.endpoints[id] == nil && a.Describe != nil {
			t.adopt(now, a, l.GetOwner(), addresses)
		}
		if n.endpoints[id] != nil {
			locals[id] = l
		}
	}
	t.apply(now, n, a.Resume.GetNumber(), locals)
}

// adopt adds the endpoint of a task that runs although the registry lacks it. Its service keeps its address, if that is free.
func (t *Table) adopt(now time.Time, a Agent, o *routes.Owner, addresses map[serviceName]uint32) {
	l, found := a.Describe(o)
	if !found {
		return
	}
	c, err := t.fillClaim(now, l, Claim{node: t.nodes[l.Agent], running: true})
	if err != nil {
		return
	}
	for _, r := range c.records {
		if address, ok := addresses[serviceOf(r)]; ok {
			t.use(t.services.ensure(now, serviceOf(r), address))
		}
	}
	t.Launch(now, c)
}
