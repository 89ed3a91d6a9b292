package routing

import (
	"errors"
	"fmt"

	"mezzo/api/mesos/ids"
	"mezzo/api/wire/routes"
	"mezzo/master/registry"
)

// Verify checks the invariants in the package comment, and that the endpoints of connected agents agree with isLive. It
// scans the entire state, so it is meant for tests only.
func (t *Table) Verify(isLive func(ids.AgentID, *routes.Owner) bool) error {
	var problems []error
	held := 0
	for index, n := range t.leased {
		if i, ok := t.plan.indexOf(n.lease.GetPeer().GetSubnet()); !ok || i != index || t.nodes[n.id] != n {
			problems = append(problems, fmt.Errorf("agent %s does not have subnet %d", n.id, index))
		}
		for _, subnet := range subnetsOf(n.lease) {
			held++
			if i, _ := t.plan.indexOf(subnet); t.holder(i) != n || !t.used.Contains(subnet.Net().Addr()) {
				problems = append(problems, fmt.Errorf("agents don't route %v to agent %s", subnet.Net(), n.id))
			}
		}
		if key := routes.KeyOf(n.lease.GetPeer().GetKey()); key.IsValid() && t.keys.holders[key] != n {
			problems = append(problems, fmt.Errorf("agent %s has the key of another", n.id))
		}
	}
	if held != len(t.leased)+len(t.blocks) {
		problems = append(problems, fmt.Errorf("the leases have %d subnets, but %d are taken", held, len(t.leased)+len(t.blocks)))
	}
	for address := range t.services.addresses {
		if !t.used.Contains(routes.Addr(address)) {
			problems = append(problems, fmt.Errorf("agents don't route the service address %v", routes.Addr(address)))
		}
	}
	if len(t.services.addresses) != len(t.services.byName) {
		problems = append(problems, fmt.Errorf("%d services have %d addresses", len(t.services.byName), len(t.services.addresses)))
	}
	for _, e := range t.endpoints {
		r := e.record
		switch {
		case r.GetAddress() != 0 && !e.node.mayUse(r.GetAddress(), r):
			problems = append(problems, fmt.Errorf("%s may not have the address %v", r.Holder(), routes.Addr(r.GetAddress())))
		case e.node.connected && r.GetEnded() == isLive(e.node.id, r.GetOwner()):
			problems = append(problems, fmt.Errorf("the endpoint of %q has ended=%t, but the master disagrees", r.GetOwner().GetId(), r.GetEnded()))
		case r.GetEnded():
			continue
		case r.GetService() != "" && t.services.byName[serviceOf(r)] == nil:
			problems = append(problems, fmt.Errorf("%s does not exist", r.Holder()))
		}
		for _, p := range r.GetPublished() {
			for rival := range t.ports.rivals(e.node, holderOf(r), p) {
				problems = append(problems, fmt.Errorf("%s and %s both have port %v", r.Holder(), rival.record.Holder(), portOf(p)))
			}
		}
	}
	return errors.Join(problems...)
}

// Records returns all records that the registry should have. It is meant for tests only.
func (t *Table) Records() (all []registry.Change) {
	if t.hasPlan || t.Encryption() != routes.Encryption_UNDECIDED {
		all = append(all, registry.Plan(t.storedPlan()))
	}
	for _, n := range t.leased {
		all = append(all, registry.Lease(n.id, n.lease))
	}
	for _, s := range t.services.byName {
		all = append(all, registry.Service(s.record.GetAddress(), s.record))
	}
	for id, e := range t.endpoints {
		all = append(all, registry.Endpoint(id, e.record))
	}
	return all
}
