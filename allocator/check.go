package allocator

import (
	"errors"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
)

// recount holds the sums that Check recomputes from the agents, in order to compare them with the
// allocator's incrementally maintained values.
type recount struct {
	agents   map[*client]int                  // number of agents on which the client has an allocation
	charged  map[*client]resources.Quantities // allocated resources that count toward the client's share
	refusals map[*client]int                  // number of refusals that apply to the client
	consumed map[string]resources.Quantities  // resources that count toward quota, by role
	free     resources.Quantities             // free, unreserved resources of agents without holds
}

// consume adds q to the consumption of a role and its ancestors.
func (counts *recount) consume(role string, q resources.Quantities) {
	for ; role != ""; role = resources.Parent(role) {
		counts.consumed[role] = counts.consumed[role].Add(q)
	}
}

// Check verifies the invariants listed in the package comment and returns errs.Corrupt for the first
// violation. It is slow, and is meant for tests and simulation.
func (a *Allocator) Check() error {
	counts := recount{
		agents:   map[*client]int{},
		charged:  map[*client]resources.Quantities{},
		refusals: map[*client]int{},
		consumed: map[string]resources.Quantities{},
	}
	for _, ag := range a.agentList {
		if err := a.checkAgent(ag, &counts); err != nil {
			return fmt.Errorf("agent %s: %w: %w", ag.ID, err, errs.Corrupt)
		}
	}
	for _, e := range a.earmarks.list {
		if e.client.earmark != e || e.agent.earmark != e || !e.client.active || a.agents[e.agent.ID] != e.agent {
			return fmt.Errorf("the earmark on agent %s has lost its agent or its client: %w", e.agent.ID, errs.Corrupt)
		}
	}
	roleCharges := map[*role]resources.Quantities{}
	for _, f := range a.frameworks {
		for path, c := range f.clients {
			roleCharges[c.role] = roleCharges[c.role].Add(counts.charged[c])
			if err := a.checkClient(c, path, f.connected, &counts); err != nil {
				return fmt.Errorf("framework %s in role %q: %w: %w", f.ID, path, err, errs.Corrupt)
			}
		}
	}
	for path, r := range a.roles {
		if err := r.order.Check(func(c *client) resources.Quantities { return counts.charged[c] }); err != nil {
			return fmt.Errorf("role %q: %w", path, err)
		}
	}
	if free := a.FreeUnreserved(); !free.Contains(counts.free) || !counts.free.Contains(free) {
		return fmt.Errorf("%v is free, but FreeUnreserved is %v: %w", counts.free, free, errs.Corrupt)
	}
	for path, want := range counts.consumed {
		if got := a.Quotas().Consumed(path); !got.Contains(want) || !want.Contains(got) {
			return fmt.Errorf("role %q consumes %v, but the ledger has %v: %w", path, want, got, errs.Corrupt)
		}
	}
	return errors.Join(a.roleOrder.Check(func(r *role) resources.Quantities { return roleCharges[r] }), a.forward((*Allocator).Check))
}

// checkClient verifies a framework's client for the role at path. connected is whether the framework
// is connected. counts must include all agents.
func (a *Allocator) checkClient(c *client, path string, connected bool, counts *recount) error {
	switch active := c.subscribed && !c.suppressed && connected; {
	case c.role.path != path:
		return fmt.Errorf("its client belongs to role %q", c.role.path)
	case a.clients.At(c.index) != c:
		return fmt.Errorf("its client is not at index %d", c.index)
	case c.active != active:
		return fmt.Errorf("active is %t, want %t", c.active, active)
	case a.activeClients.Has(c.index) != active:
		return fmt.Errorf("active is %t, but the set of active clients disagrees", active)
	case !c.subscribed && c.agentCount == 0:
		return errors.New("it has left the role and uses no resources, but its client was not removed")
	case c.agentCount != counts.agents[c]:
		return fmt.Errorf("it uses %d agents, but agentCount is %d", counts.agents[c], c.agentCount)
	case c.refusalCount != counts.refusals[c]:
		return fmt.Errorf("it has %d refusals, but refusalCount is %d", counts.refusals[c], c.refusalCount)
	}
	return nil
}

// checkAgent verifies one agent and adds it to the recount.
func (a *Allocator) checkAgent(ag *agent, counts *recount) error {
	var allocated resources.Resources
	for f, allocation := range ag.allocations {
		allocated = allocated.Add(allocation.NonShared().Unallocated())
		for role, part := range allocation.Allocations() {
			if !ag.lost {
				counts.consume(role, chargeable(part))
			}
			if fw := a.frameworks[f]; fw == nil {
				continue // a removed framework's resources stay allocated until they are released
			} else if c := fw.clients[role]; c == nil {
				return fmt.Errorf("framework %s uses %v for a role in which it is not a client", f, part)
			} else {
				counts.agents[c]++
				counts.charged[c] = counts.charged[c].Add(chargeable(part))
			}
		}
	}
	free := ag.Total.NonShared().Minus(allocated).Add(ag.Total.Shared()) // shared volumes stay free while in use
	if !allocated.Equal(ag.allocated) || !free.Equal(ag.free) || a.agents[ag.ID] != ag {
		return fmt.Errorf("%v is allocated and %v is free, but the cached values are %v and %v", allocated, free, ag.allocated, ag.free)
	}
	for item := range ag.free.NonShared().All() {
		switch q := (resources.Quantities{{Name: item.Name(), Amount: item.Scalar()}}); {
		case item.Scalar() == 0: // ranges and sets are not subject to quota
		case item.ReservedTo() != "": // a reservation counts toward quota even while it is free
			counts.consume(item.ReservedTo(), q)
		case ag.takesNewWork():
			counts.free = counts.free.Add(q)
		}
	}
	for _, r := range ag.refusals {
		for _, c := range a.clients.All() {
			if c != nil && r.clients.Has(c.index) { // All also returns unused slots, as nil
				counts.refusals[c]++
			}
		}
		if r.agent != ag || r.clients.IsEmpty() {
			return fmt.Errorf("refusal of %v belongs to another agent or has no clients", r.resources)
		}
	}
	return nil
}
