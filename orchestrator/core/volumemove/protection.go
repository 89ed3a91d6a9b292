package volumemove

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
)

// This file checks that protected volumes could really be recovered. A volume counts as protected only if
// `mezzo recover` would bring it back, so a dry run calls planRecovery for each volume, as if its machine were
// off. The volumes of one machine compete for capacity, as in a real recovery. To keep the status from
// flapping, a dry run ignores temporary conditions: scans, and the resources that running transfers will take.
//
// The dry runs happen when somebody reads the status, and each read may do a limited amount of work. A round is
// one dry run for every volume. A small team gets a whole round with each read. A large team's round takes
// several reads, and its verdicts are then reused for restTime. A volume without a verdict is shown as pending.

const (
	// readSteps is the budget of one read, in the steps of state.WorkBudget. A round that took at most
	// cheapSteps is repeated on the next read; after a costlier round, the next one waits for restTime.
	readSteps  = state.MaxSteps / 2
	cheapSteps = state.MaxSteps / 50
	restTime   = 10 * time.Second
	// The estimated costs of one plan, in steps: for each volume, for each replica of its services, and for
	// each placement filter that runs on an agent.
	volumeSteps, replicaSteps, filterSteps = 500, 5, 25
	// With more than fewAgents agents, a dry run takes the first agent that fits instead of the best one.
	fewAgents = 64
)

// dryRuns is the progress and the results of the dry runs of recoveries. None of it is stored.
type dryRuns struct {
	verdicts map[string]verdict // the latest result for each volume, by own name

	// The fields below belong to the latest round.
	todo    []*state.Volume     // the volumes still to check, sorted by agent and name; empty once the round has ended
	done    map[string]bool     // the names of the volumes that the round has checked
	agent   string              // the ID of the agent whose volumes are being checked
	planned map[string]*promise // the resources that this agent's volumes would take; see Mover.planned
	next    int                 // in a large cluster, the index of the first agent to try as a target
	steps   state.WorkBudget    // the work that the round has done so far
	// ended is when the round ended, or zero while it runs.
	ended time.Time
}

// verdict is the result of a dry run: the protection state that a volume gets if its snapshots are in order.
type verdict struct {
	state   api.ProtectionState
	message string
}

// CheckRecoveries downgrades the protection of volumes whose snapshots are in order, but whose recovery would
// fail, for example because no other agent has enough capacity. all maps own names to the results of
// snapshots.Controller.Protection, and is modified in place. A protected volume becomes AtRisk if its dry run
// failed, and Pending if it has had none yet or a volume of its group awaits its first snapshot.
//
// With default snapshots it becomes Saved instead of AtRisk. Its data is safe, and a service that its file binds to one
// machine must not raise an alarm that nobody has asked for.
func (m *Mover) CheckRecoveries(all map[string]*api.Protection) {
	advanced := false
	for name, p := range all { // The order does not matter.
		if p.State != api.Protected {
			continue
		}
		if !advanced {
			m.advanceRound()
			advanced = true
		}
		v := cmp.Or(m.dryRuns.verdicts[name], verdict{api.Pending, "its recovery has had no dry run yet; look again in a moment"})
		p.State, p.Message = v.state, v.message
		if p.State == api.AtRisk && p.Source == api.FromDefault {
			p.State = api.Saved
		}
	}
}

// advanceRound continues the current round of dry runs, or begins a new one, until the round ends or the budget
// of one read is spent.
func (m *Mover) advanceRound() {
	r := &m.dryRuns
	if len(r.todo) == 0 {
		if rested := m.store.Now.Sub(r.ended); r.steps > cheapSteps && rested >= 0 && rested < restTime {
			return
		}
		m.beginRound()
	}
	defer func() { m.planned = nil }()
	for limit := r.steps + readSteps; len(r.todo) > 0 && r.steps < limit; r.todo = r.todo[1:] {
		v := r.todo[0]
		if r.done[v.Name] || m.store.Volumes[v.Name] != v || !transferable(v) {
			continue
		}
		if v.Agent != r.agent {
			r.agent, r.planned = v.Agent, map[string]*promise{}
		}
		m.planned = r.planned
		m.checkGroup(v)
	}
	if len(r.todo) == 0 {
		r.todo, r.done, r.planned, r.ended = nil, nil, nil, m.store.Now
	}
}

// beginRound queues all transferable volumes for a dry run. Their previous verdicts stay until the round
// replaces them.
func (m *Mover) beginRound() {
	r := dryRuns{verdicts: map[string]verdict{}, done: map[string]bool{}}
	for name, v := range m.store.Volumes {
		if !transferable(v) {
			continue
		}
		r.todo = append(r.todo, v)
		if last, known := m.dryRuns.verdicts[name]; known {
			r.verdicts[name] = last
		}
	}
	slices.SortFunc(r.todo, func(a, b *state.Volume) int {
		return cmp.Or(cmp.Compare(a.Agent, b.Agent), cmp.Compare(a.Name, b.Name))
	})
	m.dryRuns = r
}

// checkGroup plans the recovery of v's group as a dry run, and sets the verdicts of all volumes in that plan.
func (m *Mover) checkGroup(v *state.Volume) {
	r, g := &m.dryRuns, m.groupOf(v.Name)
	g.assumedOff = true
	t := g.planRecovery(v, false /* empty */)
	r.steps.Add(volumeSteps * len(g.members))
	for _, s := range g.services() {
		r.steps.Add(replicaSteps * len(s.Slots) * len(g.members))
	}
	if n := m.store.Cluster.Nodes[v.Agent]; n == nil || !n.Registered() { // Each search for its machine has visited all agents.
		r.steps.Add(filterSteps * len(m.store.Cluster.Nodes))
	}
	result := verdict{state: api.Protected}
	if t.Phase == api.Planned {
		g.promise(t)
		if why := g.whyPathIsUnknown(); why != "" {
			result = verdict{api.AtRisk, why}
		}
	} else {
		result = verdict{api.AtRisk, fmt.Sprintf("a recovery after the loss of %s would fail: %s", v.Host, t.Message)}
	}
	if t.Phase != api.Planned && m.awaitsFirstSnapshots(t) {
		result.state = api.Pending
	}
	for _, name := range t.Names() {
		r.done[name] = true
		if t.Phase == api.Planned || !m.store.Cluster.Unsure() { // A new leader has not heard of all agents yet.
			r.verdicts[name] = result
		}
	}
}

// whyPathIsUnknown returns a warning if a service reads a host path that the target of a recovery may lack, or
// "". The scheduler can't look for the path on other machines, so it trusts any service that declares a
// constraint.
func (g *group) whyPathIsUnknown() string {
	for _, s := range g.services() {
		v := s.Current
		i := slices.IndexFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool { return m.Kind == spec.HostMount && !m.TimeZone() })
		if i >= 0 && v.HostPaths != "" && len(v.Constraints) == 0 {
			return fmt.Sprintf("%s reads the host's path %s, which other machines may lack; name those that have it in a constraint",
				s.Title(), v.Spec.Task.Mounts[i].Source)
		}
	}
	return ""
}

// awaitsFirstSnapshots reports whether some volumes of a plan lack a snapshot, and each of these volumes is
// only waiting for its first one.
func (m *Mover) awaitsFirstSnapshots(t *transfer.Transfer) (awaits bool) {
	for _, item := range t.Items {
		if item.Snapshot == "" && m.volumes.Snapshots.Protection(item.Name).State != api.Pending {
			return false
		}
		awaits = awaits || item.Snapshot == ""
	}
	return awaits
}

// newest returns the latest snapshot of a volume for a recovery. A dry run pretends that the volume's machine
// is off, so it replaces a snapshot on that machine by the last good snapshot elsewhere.
func (g *group) newest(name string) (api.Snapshot, bool) {
	s, ok := g.volumes.Snapshots.Newest(name)
	if !g.assumedOff || !s.SameMachine {
		return s, ok
	}
	if last := g.volumes.Snapshots.Protection(name).Last; last != nil && !last.SameMachine && !last.Unreachable {
		return *last, true
	}
	return api.Snapshot{}, false
}

// visitAgents calls visit for the registered agents, best first, until visit returns true. A dry run skips the
// agents on the volume's own machine. In a cluster with more than fewAgents agents it also skips the ranking,
// and tries the agents in turn.
func (g *group) visitAgents(t *transfer.Transfer, visit func(*state.Node) bool) {
	r, nodes := &g.dryRuns, g.store.Cluster.Sorted()
	if !g.assumedOff {
		g.visitInOrder(t, visit)
		return
	}
	steps := filterSteps
	for _, sl := range g.slots {
		steps += filterSteps + len(sl.Service.Current.Constraints) + sl.Service.Current.Patterns.Cost.Steps
	}
	home := g.store.Cluster.Find(t.From)
	try := func(n *state.Node) bool {
		r.steps.Add(steps + len(n.Tasks))
		isOff := home != nil && n.Host == home.Host // also another agent on that machine
		return n.Registered() && !isOff && visit(n)
	}
	if len(nodes) <= fewAgents {
		r.steps.Add(filterSteps * len(nodes))
		for _, p := range g.planned {
			r.steps.Add(len(p.transfers))
		}
		g.visitInOrder(t, try)
		return
	}
	for range nodes {
		if r.next %= len(nodes); try(nodes[r.next]) {
			return
		}
		r.next++
	}
}
