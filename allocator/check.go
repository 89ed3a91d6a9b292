package allocator

import (
	"fmt"

	"mezzo/internal/errs"
	"mezzo/resources"
)

// recount holds the sums that Check recomputes from the agents, in order to compare them with the
// allocator's incrementally maintained values. Each field's comment names the value it must match.
type recount struct {
	agents   map[*client]int                  // client.agentCount
	charged  map[*client]resources.Quantities // the client's charge in its sorter
	refusals map[*client]int                  // client.refusalCount
	consumed map[string]resources.Quantities  // Ledger.Consumed, by role
	free     resources.Quantities             // FreeUnreserved
}

// consume adds q to the consumption of a role and its ancestors.
func (counts *recount) consume(role string, q resources.Quantities) {
	for ; role != ""; role = parentOf(role) {
		counts.consumed[role] = counts.consumed[role].Add(q)
	}
}

// Check verifies the invariants listed in the package comment and returns errs.Corrupt for the first
// violation. It is slow, and is meant for tests and simulation.
func (a *Allocator) Check() error {
	counts := recount{
		map[*client]int{}, map[*client]resources.Quantities{}, map[*client]int{}, map[string]resources.Quantities{}, nil,
	}
	for _, ag := range a.agentList {
		if err := a.checkAgent(ag, &counts); err != nil {
			return fmt.Errorf("agent %s: %w: %w", ag.ID, err, errs.Corrupt)
		}
	}
	charged := map[*role]resources.Quantities{}
	for _, f := range a.frameworks {
		for path, c := range f.clients {
			charged[c.role] = charged[c.role].Add(counts.charged[c])
			active := c.subscribed && !c.suppressed && f.connected
			if c.role.path != path || a.clients.At(c.index) != c || c.active != active || a.activeClients.Has(c.index) != active ||
				!c.subscribed && c.agentCount == 0 || c.agentCount != counts.agents[c] || c.refusalCount != counts.refusals[c] {
				return fmt.Errorf("framework %s in role %q does not fit what it is, uses or refuses: %w", f.ID, path, errs.Corrupt)
			}
		}
	}
	for path, r := range a.roles {
		if err := r.order.Check(func(c *client) resources.Quantities { return counts.charged[c] }); err != nil {
			return fmt.Errorf("role %q: %w", path, err)
		}
	}
	if free := a.FreeUnreserved(); !free.Contains(counts.free) || !counts.free.Contains(free) {
		return fmt.Errorf("%v is free, counted %v: %w", counts.free, free, errs.Corrupt)
	}
	for path, want := range counts.consumed {
		if got := a.Quotas().Consumed(path); !got.Contains(want) || !want.Contains(got) {
			return fmt.Errorf("role %q consumes %v, counted %v: %w", path, want, got, errs.Corrupt)
		}
	}
	return a.roleOrder.Check(func(r *role) resources.Quantities { return charged[r] })
}

// checkAgent verifies one agent and adds it to the recount.
func (a *Allocator) checkAgent(ag *agent, counts *recount) error {
	var allocated resources.Resources
	for f, allocation := range ag.allocations {
		allocated = allocated.Add(allocation.NonShared().Unallocated())
		for role, part := range allocation.Allocations() {
			counts.consume(role, nonRevocableQuantities(part.NonShared()))
			if fw := a.frameworks[f]; fw == nil {
				continue
			} else if c := fw.clients[role]; c == nil {
				return fmt.Errorf("framework %s uses %v for a role in which it is not a client", f, part)
			} else {
				counts.agents[c]++
				counts.charged[c] = counts.charged[c].Add(chargeable(part))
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
			counts.consume(item.ReservedTo(), q)
		case len(ag.holds) == 0:
			counts.free = counts.free.Add(q)
		}
	}
	for _, r := range ag.refusals {
		for _, c := range a.clients.All() {
			if c != nil && r.clients.Has(c.index) {
				counts.refusals[c]++
			}
		}
		if r.agent != ag || r.clients.IsEmpty() {
			return fmt.Errorf("refusal of %v belongs to another or has no clients", r.resources)
		}
	}
	return nil
}
