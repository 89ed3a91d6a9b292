package routing

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/routes"
)

// keeper is the framework that keeps a port. After a restore, a team can have two frameworks with one principal.
type keeper struct{ framework, principal string }

// KeepPorts replaces the ports that a team keeps on all agents even while none of its tasks publishes them, as during the restart
// of a single replica. No other principal can publish a kept port, and the port counts toward the team's limit. The table stores
// nothing of this: each term begins with the lists in the orchestrator's records.
//
// KeepPorts ignores the ports that another principal has. It also ignores all frameworks but the orchestrator's, because only the
// orchestrator is trusted to list no port that it was never allowed to publish.
func (t *Table) KeepPorts(now time.Time, f *v1.FrameworkInfo, list []*v1.Port) {
	if !isOrchestrator(f) {
		return
	}
	ps, caller, wasEverywhere := &t.ports, keeper{f.GetId().GetValue(), f.GetPrincipal()}, t.ports.isAnyEverywhere()
	for id, k := range ps.kept {
		if k == caller {
			ps.giveUp(id)
		}
	}
	for _, port := range list {
		p := &routes.Published{Port: port.GetNumber(), Udp: port.GetProtocol() == "udp"}
		if _, isKept := ps.kept[portOf(p)]; !isKept && !ps.isClaimedByOthers(caller.principal, p) {
			ps.kept[portOf(p)] = caller
			ps.countEverywhere(caller.principal, portOf(p), 1)
		}
	}
	if !wasEverywhere && ps.isAnyEverywhere() {
		t.leaseAll(now)
	}
}

// giveUp stops keeping a port, if it is kept.
func (ps *ports) giveUp(id portID) {
	if k, isKept := ps.kept[id]; isKept {
		delete(ps.kept, id)
		ps.countEverywhere(k.principal, id, -1)
	}
}

// isClaimedByOthers reports whether a task of another principal has port p on any agent.
func (ps *ports) isClaimedByOthers(principal string, p *routes.Published) (found bool) {
	ps.groups.Ascend(claimGroup{socket: socketOf(p), place: anyPlace}, func(g claimGroup) bool {
		isSame := g.portID == portOf(p) && g.place == anyPlace
		found = isSame && principalOf(g.holder.tenant) != principal
		return isSame && !found
	})
	return found
}

// checkKept returns an error if a principal can't publish p because another one keeps it.
func (ps *ports) checkKept(principal string, p *routes.Published) error {
	if k, isKept := ps.kept[portOf(p)]; isKept && k.principal != principal {
		return fmt.Errorf("port %v belongs to a service of team %s, even while that service has no task: "+
			"choose another port, or have that service removed first: %w", portOf(p), teams.Of(k.principal), errs.Conflict)
	}
	return nil
}
