package volumemove

import (
	"cmp"
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
)

// neighbours lists the replicas with data on one agent that should not share a machine with a group, because
// one failure would then stop both. See volume.BelongApart.
type neighbours struct {
	replicas []*state.Slot // of the group's own services
	others   []*state.Slot // of other services
}

// compare returns a negative number if the agent with the neighbours a suits the group better than the agent
// with b. Replicas of the group's own services count first.
func (a neighbours) compare(b neighbours) int {
	return cmp.Or(cmp.Compare(len(a.replicas), len(b.replicas)), cmp.Compare(len(a.others), len(b.others)))
}

// neighbours returns the group's neighbours on each agent, as they will be once the transfers before t and the
// plan being made have completed. If t is nil, all active transfers count. The dry run of a recovery gets nil,
// because it only asks whether any target exists.
func (g *group) neighbours(t *transfer.Transfer) map[*state.Node]neighbours {
	if g.assumedOff {
		return nil
	}
	earlier := g.volumes.Transfers.Active()
	if i := slices.Index(earlier, t); i >= 0 {
		earlier = earlier[:i]
	}
	for _, p := range g.planned { // The order does not matter.
		earlier = append(slices.Clip(earlier), p.transfers...)
	}
	goesTo := map[string]*state.Node{}
	for _, other := range earlier {
		for _, item := range other.Items {
			if other.Committed.IsZero() {
				goesTo[item.Name] = g.store.Cluster.Find(other.To)
			}
		}
	}
	all := map[*state.Node]neighbours{}
	i := slices.IndexFunc(g.slots, func(sl *state.Slot) bool { return len(volume.DataOf(sl)) > 0 })
	if i < 0 {
		return all
	}
	own, services := g.slots[i], g.services()
	for _, s := range own.Service.Parent.Sorted() {
		for _, sl := range s.Slots {
			if s.Current.Spec.Global || slices.Contains(g.slots, sl) || !volume.BelongApart(own, sl) {
				continue
			}
			data := volume.DataOf(sl)[0]
			n := cmp.Or(goesTo[data.Name], g.store.Cluster.Home(data))
			there := all[n]
			if slices.Contains(services, s) {
				there.replicas = append(there.replicas, sl)
			} else {
				there.others = append(there.others, sl)
			}
			all[n] = there
		}
	}
	return all
}

// warnOfNeighbours warns if a transfer brings a group to an agent with a replica that belongs apart from it.
func (g *group) warnOfNeighbours(t *transfer.Transfer, to *state.Node) {
	there := g.neighbours(t)[to]
	if all := slices.Concat(there.replicas, there.others); len(all) > 0 && !t.InPlace() {
		other := volume.ReplicaName(all[0])
		t.Warnings = append(t.Warnings, fmt.Sprintf("it will share %s with %s, and one failure would stop both", to.Host, other))
	}
}

// noteDisplacement maintains Volume.DisplacedFrom, which a rebalance uses to tell where the scheduler has put
// volumes from where users want them. If the scheduler chose the target, it remembers the volume's original
// agent. If a user chose the target, it clears that field. Call it before the volumes are assigned to the
// target.
func (m *Mover) noteDisplacement(t *transfer.Transfer) {
	to := m.store.Cluster.Find(t.To)
	for _, name := range t.Names() {
		v := m.store.Volumes[name]
		switch chosenByUser := t.Fixed && !t.Rebalance; {
		case v == nil || t.InPlace():
		case !chosenByUser && v.DisplacedFrom.Agent == "":
			v.Edit().DisplacedFrom = v.Place()
		case chosenByUser: // The user wants the volume beside the project's other volumes on that agent.
			for _, other := range m.store.Volumes {
				isBeside := other.Project == v.Project && to != nil && other.On(to)
				if other.DisplacedFrom.Agent != "" && (other == v || isBeside) {
					other.Edit().DisplacedFrom = volumes.Place{}
				}
			}
		}
	}
}

// PlanSeparation plans a rebalance: the moves that take replicas with data of the given services away from
// replicas that should be on a different machine. It considers first the replicas that the scheduler has
// displaced, for example in a drain, and never moves a pinned volume. It returns the moves by service, and
// starts none; see StartSeparation.
func (m *Mover) PlanSeparation(services []*state.Service) map[*state.Service][]*transfer.Transfer {
	m.planned = map[string]*promise{}
	defer func() { m.planned = nil }()
	room := maxTransfers - len(m.volumes.Transfers.Active())
	var displaced, others []*state.Slot
	for _, s := range services {
		for _, sl := range slices.Backward(s.Slots) {
			if volume.IsDisplaced(sl) {
				displaced = append(displaced, sl)
			} else if volume.IsMember(sl) {
				others = append(others, sl)
			}
		}
	}
	moves, seen := map[*state.Service][]*transfer.Transfer{}, map[*state.Slot]bool{}
	for _, sl := range slices.Concat(displaced, others) {
		v := volume.DataOf(sl)[0]
		if seen[sl] || !transferable(v) || room <= 0 {
			continue
		}
		g := m.groupOf(v.Name)
		for _, member := range g.slots {
			seen[member] = true
		}
		if t := g.planSeparation(v); t != nil {
			g.promise(t)
			room--
			moves[sl.Service] = append(moves[sl.Service], t)
		}
	}
	return moves
}

// planSeparation plans the move of a volume's group to an agent with fewer neighbours, or returns nil.
func (g *group) planSeparation(v *state.Volume) *transfer.Transfer {
	all := g.neighbours(nil)
	here := all[g.store.Cluster.Home(v)]
	if here.compare(neighbours{}) == 0 {
		return nil
	}
	guess := g.planEviction(v)
	if guess.Phase != api.Planned {
		return nil
	}
	targets, _ := g.targets(guess)
	best := slices.MinFunc(targets, func(a, b *state.Node) int { return all[a].compare(all[b]) })
	if all[best].compare(here) >= 0 {
		return nil
	}
	t := g.planMove(v, best)
	t.Rebalance = true
	return t
}

// StartSeparation starts, on behalf of a user, moves that PlanSeparation has just returned.
func (m *Mover) StartSeparation(moves []*transfer.Transfer, user string) {
	for _, t := range moves {
		t.User = cmp.Or(user, "rebalance") // An empty user would mark the move as caused by a drain.
		m.volumes.Transfers.Start(m.store.Now, t)
	}
}

// Separates reports whether a rebalance is moving the volumes of a task.
func (m *Mover) Separates(task *state.Task) bool {
	return slices.ContainsFunc(task.Volumes(), func(name string) bool {
		t := m.volumes.Transfers.Open(name)
		return t != nil && t.Rebalance
	})
}
