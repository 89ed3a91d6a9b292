package relocation

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/transfer"
)

// A volume is protected only if `mezzo recover` would bring it back. A dry run finds that out: it calls planRecovery for each
// volume, as if its machine were off. The volumes of one machine compete for room, as in a real recovery. A dry run ignores what
// passes by itself, so that the status does not flap: scans, and the room that transfers under way will take.
//
// These dry runs happen when somebody reads the status, and each read has a budget. A small team gets a whole round for each read.
// The round of a large team takes several reads, and its verdicts then last for restTime. A volume without one is shown as pending.

const (
	// readSteps is the budget of one read, in the steps of state.WorkBudget. A round with fewer than cheapSteps is always repeated.
	readSteps  = state.MaxSteps / 2
	cheapSteps = state.MaxSteps / 50
	restTime   = 10 * time.Second
	// The costs of a plan: for each of its volumes, for each replica of its services, and for each filter that it runs on an agent.
	volumeSteps, replicaSteps, filterSteps = 500, 5, 25
	// With more than fewAgents agents, a dry run takes the first agent that fits instead of the best one.
	fewAgents = 64
)

// dryRuns is the state of the rounds. None of it is stored.
type dryRuns struct {
	verdicts map[string]verdict // by the name of the volume

	// The fields below belong to the latest round.
	todo    []*state.Volume     // the volumes that it has not reached, sorted by agent and name; empty after its end
	done    map[string]bool     // the names of the volumes that it has judged
	agent   string              // has the volume that it has reached last
	planned map[string]*promise // see Mover.planned; for the volumes of that agent
	next    int                 // the index of the agent at which the search for a target begins
	steps   state.WorkBudget    // that it has taken
	ended   time.Time
}

// verdict is the state of a volume whose snapshots are in order.
type verdict struct {
	state   api.ProtectionState
	message string
}

// CheckRecoveries corrects the protection of some volumes, by name, for which a recovery would fail despite their snapshots.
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
	}
}

// advanceRound goes on with the round, or begins one, until the budget of a read is spent.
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

// checkGroup sets the verdicts of the volumes that a recovery would restore together with v.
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
		result = verdict{api.AtRisk, fmt.Sprintf("`mezzo recover %s` would fail: %s", v.Host, t.Message)}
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

// whyPathIsUnknown names a path of the host that a service needs after a recovery, or returns "". The core can't look for it on other
// machines, so it relies on the service's constraints.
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

// awaitsFirstSnapshots reports whether some volumes of a plan lack a snapshot, and all of those will soon have their first.
func (m *Mover) awaitsFirstSnapshots(t *transfer.Transfer) (awaits bool) {
	for _, item := range t.Items {
		if item.Snapshot == "" && m.volumes.Snapshots.Protection(item.Name).State != api.Pending {
			return false
		}
		awaits = awaits || item.Snapshot == ""
	}
	return awaits
}

// newest returns the snapshot that a recovery gives to a volume. For a status, those on the volume's machine are lost with it.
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

// visitAgents calls visit for the agents that a transfer may go to, the best first, until visit returns true.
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
