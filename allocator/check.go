package allocator

import (
	"fmt"

	"mezzo/internal/errs"
	"mezzo/resources"
)

// recount is what Check computes from the agents, to compare with what the allocator keeps.
type recount struct {
	agents   map[*client]int                  // client.agentCount
	charged  map[*client]resources.Quantities // what the sorters charge
	refusals map[*client]int                  // client.refusalCount
	consumed map[string]resources.Quantities  // by role, what the ledger has
	free     resources.Quantities             // FreeUnreserved
}

// consume counts q for a role and those above it.
func (b *recount) consume(role string, q resources.Quantities) {
	for ; role != ""; role = parentOf(role) {
		b.consumed[role] = b.consumed[role].Add(q)
	}
}

// Check verifies all invariants and returns errs.Corrupt for the first violation. It is slow,
// meant for tests and simulation.
func (a *Allocator) Check() error {
	b := recount{map[*client]int{}, map[*client]resources.Quantities{}, map[*client]int{}, map[string]resources.Quantities{}, nil}
	for _, ag := range a.agentList {
		if err := a.checkAgent(ag, &b); err != nil {
			return fmt.Errorf("agent %s: %w: %w", ag.ID, err, errs.Corrupt)
		}
	}
	charged := map[*role]resources.Quantities{}
	for _, f := range a.frameworks {
		for path, c := range f.clients {
			charged[c.role] = charged[c.role].Add(b.charged[c])
			on := c.subscribed && !c.suppressed && f.connected
			if c.role.path != path || a.clients.At(c.index) != c || c.active != on || a.activeClients.Has(c.index) != on ||
				!c.subscribed && c.agentCount == 0 || c.agentCount != b.agents[c] || c.refusalCount != b.refusals[c] {
				return fmt.Errorf("framework %s in role %q does not fit what it is, uses or refuses: %w", f.ID, path, errs.Corrupt)
			}
		}
	}
	for path, r := range a.roles {
		if err := r.order.Check(func(c *client) resources.Quantities { return b.charged[c] }); err != nil {
			return fmt.Errorf("role %q: %w", path, err)
		}
	}
	if free := a.FreeUnreserved(); !free.Contains(b.free) || !b.free.Contains(free) {
		return fmt.Errorf("%v is free, counted %v: %w", b.free, free, errs.Corrupt)
	}
	for path, want := range b.consumed {
		if got := a.Quotas().Consumed(path); !got.Contains(want) || !want.Contains(got) {
			return fmt.Errorf("role %q consumes %v, counted %v: %w", path, want, got, errs.Corrupt)
		}
	}
	return a.roleOrder.Check(func(r *role) resources.Quantities { return charged[r] })
}

// checkAgent verifies one agent and adds it to the recount.
func (a *Allocator) checkAgent(ag *agent, b *recount) error {
	var allocated resources.Resources
	for f, allocation := range ag.allocations {
		allocated = allocated.Add(allocation.NonShared().Unallocated())
		for role, part := range allocation.Allocations() {
			b.consume(role, nonRevocable(part.NonShared()))
			if fw := a.frameworks[f]; fw == nil {
				continue
			} else if c := fw.clients[role]; c == nil {
				return fmt.Errorf("framework %s uses %v for a role in which it is not a client", f, part)
			} else {
				b.agents[c]++
				b.charged[c] = b.charged[c].Add(chargeable(part))
			}
		}
	}
	free := ag.Total.NonShared().Minus(allocated).Add(ag.Total.Shared())
	if !allocated.Equal(ag.allocated) || !free.Equal(ag.free) || a.agents[ag.ID] != ag {
		return fmt.Errorf("%v is taken and %v left, counted %v and %v", allocated, free, ag.allocated, ag.free)
	}
	for item := range ag.free.NonRevocable().NonShared().All() {
		switch q := (resources.Quantities{{Name: item.Name(), Amount: item.Scalar()}}); {
		case item.Scalar() == 0:
		case item.ReservedTo() != "":
			b.consume(item.ReservedTo(), q)
		case len(ag.holds) == 0:
			b.free = b.free.Add(q)
		}
	}
	for _, r := range ag.refusals {
		for _, c := range a.clients.All() {
			if c != nil && r.clients.Has(c.index) {
				b.refusals[c]++
			}
		}
		if r.agent != ag || r.clients.IsEmpty() {
			return fmt.Errorf("refusal of %v belongs to another or has no clients", r.resources)
		}
	}
	return nil
}
