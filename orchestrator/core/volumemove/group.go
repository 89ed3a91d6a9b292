package volumemove

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
)

// maxGroupVolumes limits the volumes that one transfer brings to an agent.
const maxGroupVolumes = 64

// group is a set of volumes that must be on the same agent, together with the replicas and tasks that use them.
// For example, if db mounts the volumes a and b, and backup mounts b and c, then a, b and c form one group. A
// group is computed on demand by groupOf, and is valid only until the store changes.
type group struct {
	*Mover
	members []*state.Volume // the volumes that are on an agent, sorted by name; may include records of host paths
	// slots contains the replicas of services and jobs that mount the volumes, sorted by service and number. A
	// replica that does not exist now, for example between the runs of a job, is represented by a temporary
	// slot.
	slots []*state.Slot
	tasks []*state.Task // all tasks that mount the volumes, including one-off jobs and lost tasks, sorted by ID
	// assumedOff is set in the dry run of a recovery, which only pretends that the group's machine is off. See
	// protection.go.
	assumedOff bool
}

// groupOf returns the group that contains the named volumes. It follows the links from each volume to the
// replicas and tasks that mount it, and on to their other volumes, until it finds no more. The volumes that a
// replica would need after a rollback belong to the group too. A one-off job does not tie its volumes together.
func (m *Mover) groupOf(names ...string) *group {
	g := &group{Mover: m}
	var todo volume.NameQueue
	todo.Add(names...)
	slots, tasks := map[*state.Service][]*state.Slot{}, map[string]*state.Task{}
	for name := range todo.All {
		if sl := volume.SlotWithout(m.store, name); sl != nil {
			g.slots = append(g.slots, sl)
			todo.Add(sl.Volumes(sl.Service.Current)...)
		}
		v := m.store.Volumes[name]
		if v == nil {
			continue
		}
		if v.Agent != "" {
			g.members = append(g.members, v)
		}
		for t := range v.Tasks {
			if tasks[t.ID] == nil && t.Service().OneOff == nil {
				todo.Add(slices.DeleteFunc(slices.Clone(t.Volumes()), func(name string) bool { return m.store.Volumes[name].IsHostPaths() })...)
			}
			tasks[t.ID] = t
		}
		todo.Add(m.store.DownMates(v)...)
		if sl := m.absentOwner(v); sl != nil {
			g.slots = append(g.slots, sl)
			todo.Add(sl.Volumes(sl.Service.Current)...)
		}
		for s := range v.Users {
			if slots[s] == nil && s.OneOff == nil {
				slots[s] = s.ReplicaSlots()
			}
			for j, sl := range slots[s] {
				if sl != nil && slices.Contains(sl.Volumes(s.Current), v.Name) {
					slots[s][j] = nil
					g.slots = append(g.slots, sl)
					todo.Add(sl.Volumes(s.Current)...)
					for _, earlier := range []*state.Version{s.Stable(), sl.AheadVersion()} {
						if earlier != nil { // A rollback or a restart may need them at any moment.
							todo.Add(volumesAfterRollback(sl, earlier)...)
						}
					}
				}
			}
		}
	}
	slices.SortFunc(g.members, func(a, b *state.Volume) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(g.slots, func(a, b *state.Slot) int {
		return cmp.Or(state.CompareServices(a.Service, b.Service), cmp.Compare(a.Number, b.Number))
	})
	g.slots = slices.Compact(g.slots)
	for _, id := range sorted.Keys(tasks) {
		g.tasks = append(g.tasks, tasks[id])
	}
	return g
}

// volumesAfterRollback returns the named volumes that a replica would mount under the earlier version v. If v
// is a job with fewer completions than the slot's number, the replica would not exist, and only the shared
// volumes count.
func volumesAfterRollback(sl *state.Slot, v *state.Version) []string {
	number := sl.Number
	if v.Spec.Job != nil && number > v.Spec.MostNumbers() {
		number = 0
	}
	if sl.Agent != "" {
		return sl.Resolve(v.Spec.Task.Volumes())
	}
	return sl.Service.Store.ResolveAll(state.ForSlot(v.Spec.Task.Volumes(), number))
}

// absentOwner returns a temporary slot for the replica that a per-replica or anonymous volume belongs to, if
// that replica does not exist now, for example after scaling down. Otherwise it returns nil.
func (m *Mover) absentOwner(v *state.Volume) *state.Slot {
	if len(v.Users) > 0 || m.store.Projects[v.Project] == nil {
		return nil
	}
	for _, s := range m.store.Projects[v.Project].Sorted() {
		number := max(s.Current.NumberIn(v), s.AnonymousNumber(v))
		if number > 0 && !s.Removed && !s.Current.Spec.Global { // A global service's volume is marked by Volume.Machine.
			return &state.Slot{Service: s, SlotRecord: state.SlotRecord{Number: number}}
		}
	}
	return nil
}

// on returns the group's volumes that are on the agent at p, without the records of host paths.
func (g *group) on(p volumes.Place) []*state.Volume {
	return slices.DeleteFunc(slices.Clone(g.members), func(v *state.Volume) bool {
		return v.IsHostPaths() || !g.store.Cluster.Same(v.Place(), p)
	})
}

// recoveredWith returns v and the group's other volumes on the same agent. It omits other volumes that are
// unreported (their agent never said whether they contain data), because a recovery gives them up.
func (g *group) recoveredWith(v *state.Volume) []*state.Volume {
	return slices.DeleteFunc(g.on(v.Place()), func(other *state.Volume) bool { return other != v && other.IsUnreported() })
}

// services returns the services and jobs of the group, sorted.
func (g *group) services() (all []*state.Service) {
	for _, sl := range g.slots {
		all = append(all, sl.Service)
	}
	return slices.Compact(all)
}

// runs reports whether a slot should be running a task now: it is not temporary, it has not finished or given
// up, and its service may start tasks.
func runs(sl *state.Slot) bool {
	s := sl.Service
	mayStart := !s.StoppedOrResuming() && s.Rollout.Released()
	return sl.ID != 0 && sl.Done == "" && mayStart
}

// needs returns the resources that the group needs on its agent: the sum over the replicas that should run,
// plus the needs of its largest scheduled job. Preemptible and stopped services count for nothing.
func (g *group) needs() resources.Quantities {
	var sum, job resources.Quantities
	for _, sl := range g.slots {
		s := sl.Service
		switch v := s.Current; {
		case v.Preemptible() || s.Stopped():
		case v.Schedule != nil:
			job = job.Max(v.Needs(s.Size(v)))
		case runs(sl):
			sum = sum.Add(v.Needs(s.Size(v)))
		}
	}
	return sum.Add(job)
}

// describe fills in the lists that a plan shows to users: the services that the transfer affects, and the
// services that it will stop.
func (g *group) describe(t *transfer.Transfer) {
	for _, s := range g.services() {
		t.Services = append(t.Services, s.Title())
	}
	for _, task := range g.tasks {
		if title := task.Service().Title(); g.stops(t, task) && !task.Stopping && !slices.Contains(t.Stops, title) {
			t.Stops = append(t.Stops, title)
		}
	}
}

// mounts reports whether a task mounts one of the transfer's volumes, so that the transfer must wait for its
// end. A lost task does not count if its agent has since registered under a new ID. No task counts for a
// recovery, whose source machine is taken to be off.
func (g *group) mounts(t *transfer.Transfer, task *state.Task) bool {
	from, _ := g.Locate(t.From)
	names := t.Names()
	counts := t.Kind != api.Recover && (!task.Lost() || task.Agent == from.Agent)
	return counts && slices.ContainsFunc(task.Volumes(), func(name string) bool { return slices.Contains(names, name) })
}

// stops reports whether a transfer will stop a task. A task that must not run twice is not stopped; the
// transfer waits for its end.
func (g *group) stops(t *transfer.Transfer, task *state.Task) bool {
	return g.mounts(t, task) && task.Version.Interruptible
}

// whyHeld returns why the group's tasks can't be stopped and started now, or "".
func (g *group) whyHeld() string {
	if g.store.Paused() {
		return state.PausedReason
	}
	for _, s := range g.services() {
		if why := s.WhyCannotLaunch(); why != "" {
			return s.Title() + " can't start a task: " + why
		}
	}
	return ""
}

// newDisk returns the agent that replaces the source machine of a recovery or restore, if the group contains a
// volume that belongs to that machine, such as the volume of a global service. The data must then go to that
// agent. Otherwise newDisk returns nil.
func (g *group) newDisk(t *transfer.Transfer) *state.Node {
	ofMachine := slices.ContainsFunc(g.members, func(v *state.Volume) bool { return v.Machine })
	if !ofMachine || t.Kind != api.Recover && t.Kind != api.Restore {
		return nil
	}
	return g.store.Cluster.Successor(t.From)
}

// whyBound returns why the group is bound to its present machine, so that t can't take it to the agent n, or
// "". Global services and writable host paths bind a group. A nil n stands for any other agent.
func (g *group) whyBound(t *transfer.Transfer, n *state.Node) string {
	if n != nil && n == g.newDisk(t) {
		return ""
	}
	for _, v := range g.members {
		switch needed := g.store.NeededOnMachine(v); {
		case needed && t.Kind == api.Move && t.Fixed && g.volumes.MayBelongOn(v, n):
		case needed:
			return fmt.Sprintf("it belongs to the replica of a global service on %s; `mezzo volumes restore --as` makes a copy elsewhere", v.Host)
		case v.Machine && t.Kind == api.Recover:
			return fmt.Sprintf("a global service has had it on %s, and may return to it; "+
				"`mezzo volumes restore %s --replace --agent HOST` brings it elsewhere", v.Host, v.CurrentName())
		}
	}
	for _, sl := range g.slots {
		s := sl.Service
		if s.Current.Spec.Global {
			return s.Title() + " has one replica on each agent, and each volume stays with its machine; " +
				"`mezzo volumes restore --as` makes a copy elsewhere"
		}
		if path := writtenPath(s.Current); path != "" {
			return fmt.Sprintf("%s also writes to the host's path %s, which can't move; use a volume instead, or mount it read-only",
				s.Title(), path)
		}
		for _, v := range s.Launchable() { // Only a move is refused: in a recovery, the path is lost anyway.
			if path := writtenPath(v); path != "" && t.Kind == api.Move {
				return fmt.Sprintf("%s may still start a task that writes to the host's path %s; "+
					"that ends when its update has succeeded", s.Title(), path)
			}
		}
	}
	return ""
}

// writtenPath returns a host path that a version writes to and that binds it to an agent, or "". v may be nil.
func writtenPath(v *state.Version) string {
	if v == nil || v.HostPaths == "" {
		return ""
	}
	if i := slices.IndexFunc(v.Spec.Task.Mounts, state.WritesToPath); i >= 0 {
		return v.Spec.Task.Mounts[i].Source
	}
	return ""
}

// takeHostPaths rebinds the services that only read host paths to the target of a transfer, so that they can
// start beside their volumes. Commit calls it.
func (g *group) takeHostPaths(t *transfer.Transfer) {
	for _, s := range g.services() {
		v := g.store.Volumes[s.Current.HostPaths]
		if v == nil || writtenPath(s.Current) != "" {
			continue
		}
		if v.Former != nil || v.Agent != "" && !v.Place().Is(t.To) {
			r := v.Edit()
			r.SetPlace(t.To)
			r.Former = nil
		}
	}
}

// whyApart returns why a transfer to the agent n would split the group, or "". That happens if a volume of the
// group is neither part of the transfer nor on n already.
func (g *group) whyApart(n *state.Node, t *transfer.Transfer) string {
	names := t.Names()
	mayJoin := t.Kind == api.Move && t.Stopped.IsZero() // Mover.Stop will add the group's other volumes on the source.
	for _, v := range g.members {
		follows := slices.Contains(names, v.Name) || mayJoin && g.store.Cluster.Same(v.Place(), t.From)
		givenUp := t.Kind == api.Recover && v.IsUnreported() && g.store.Cluster.Same(v.Place(), t.From)
		if !follows && !givenUp && !v.IsHostPaths() && !v.On(n) {
			return fmt.Sprintf("%s must be beside it, and is on %s", v.Title(), v.Host)
		}
	}
	return ""
}

// whyNever returns why the group can't run on the agent n because of its services' specs or its other volumes,
// or "". It is the part of whyNotOn that waiting can't change.
func (g *group) whyNever(n *state.Node, t *transfer.Transfer) string {
	for _, s := range g.services() {
		if why := placement.Ineligible(s.Current, n); why.Rejects() {
			return s.Name + " " + why.AboutService()
		}
	}
	return cmp.Or(g.whyApart(n, t), g.whyBound(t, n))
}

// whyNotOn returns why the agent n can't be the target of t, as a short phrase, or "". needs is the result of
// group.needs. Only the dry run of a recovery subtracts the resources that other teams use; a real transfer
// learns them from offers, in Prove.
func (g *group) whyNotOn(n *state.Node, t *transfer.Transfer, needs resources.Quantities) string {
	if why := g.whyApart(n, t); why != "" {
		return why
	}
	stays := t.From.Is(n.Place())
	switch {
	case n.Verdict != state.Present:
		return "does not answer"
	case stays && (t.Kind == api.Restore || t.Kind == api.Return):
		return ""
	case stays:
		return "has it now"
	case g.undeletesOnLeaving(t):
		return g.whyBound(t, n)
	case n.State != state.Active && t.Kind == api.Return: // No other agent has the copy.
		return fmt.Sprintf("it is %s; an operator can end a drain or a deactivation with `mezzo agents reactivate %s`", n.State, n.Host)
	case n.State != state.Active:
		return string(n.State)
	case n.Leaving(g.store.Now):
		return "about to go down"
	case n.Closed && len(needs) == 0: // If the group needs resources, an offer will show whether the team gets them.
		return "reserved for other roles"
	}
	if why := g.whyBound(t, n); why != "" {
		return why
	}
	for _, sl := range g.slots {
		if sl.Agent != "" && sl.Agent != n.ID && n == g.newDisk(t) { // A stopped global service keeps the slot of the former agent.
			sl = &state.Slot{Service: sl.Service, SlotRecord: state.SlotRecord{Number: sl.Number, Agent: n.ID}}
		}
		if why := g.placer.Check(sl, state.Want{Kind: state.WantRoom, Version: sl.Service.Current, WithData: true}, n); why.Rejects() {
			return sl.Service.Name + " " + why.AboutService()
		}
	}
	free := n.Total.Minus(n.Used)
	if g.assumedOff { // A real recovery learns this from the offers.
		free = n.Total.Minus(n.Others).Minus(n.Used.Max(g.store.Cluster.Allocated[n.ID]))
	}
	if short := n.Charge(needs).Minus(free.Minus(n.Charge(g.promised(n, t)))); len(short) > 0 {
		return "not enough free " + short[0].Name
	}
	return ""
}

// targets returns the agents that can be the target of t, best first, or else why there is none. If the target
// is fixed, or the phase Placing is over, the only candidate is t.To. A dry run stops at the first agent that
// fits.
func (g *group) targets(t *transfer.Transfer) (all []*state.Node, why string) {
	needs := g.needs()
	if t.Fixed || t.Phase != api.Planned && t.Phase != api.Placing {
		n := g.store.Cluster.Find(t.To)
		if n == nil {
			return nil, t.To.Host + " does not answer"
		}
		if why := g.whyNotOn(n, t, needs); why != "" {
			return nil, fmt.Sprintf("%s can't take it: %s", n.Host, why)
		}
		return []*state.Node{n}, ""
	}
	tally, constrained := placement.Tally{}, false
	g.visitAgents(t, func(n *state.Node) bool {
		if why := g.whyNotOn(n, t, needs); why == "" {
			all = append(all, n)
		} else if !t.From.Is(n.Place()) {
			tally[why]++
			constrained = constrained || g.failsConstraint(n)
		}
		return g.assumedOff && len(all) > 0
	})
	why = "no other agent can take it: " + tally.String()
	if len(tally) == 0 {
		why = "there is no other agent"
	}
	switch {
	case len(all) > 0:
		return all, ""
	case t.Kind != api.Recover:
	case constrained && g.assumedOff:
		why += "; allow another agent in the file, and run `mezzo up`"
	case constrained:
		why += "; allow another agent in the file, run `mezzo up -d`, and recover again"
	case len(tally) == 0:
		why += "; add a machine"
	default:
		why += "; add a machine, or make one of these fit"
	}
	return nil, why
}

// failsConstraint reports whether an agent fails a constraint of one of the group's services.
func (g *group) failsConstraint(n *state.Node) bool {
	return slices.ContainsFunc(g.slots, func(sl *state.Slot) bool {
		return placement.Ineligible(sl.Service.Current, n).Code == placement.Constraint
	})
}

// visitInOrder calls visit for the registered agents, in the order of spreader, until visit returns true.
func (g *group) visitInOrder(t *transfer.Transfer, visit func(*state.Node) bool) {
	g.spreader(t, g.needs()).Pick(func(c *placement.Candidate) bool { return visit(g.store.Cluster.Nodes[c.Agent.ID]) })
}

// spreader orders the agents as the scheduler would for a new replica of the group's first service. In
// addition, it ranks an agent lower if a transfer of the volume to that agent has failed, if the agent stores
// the volume's latest snapshot or a replica that belongs apart, or if other transfers are heading there.
func (g *group) spreader(t *transfer.Transfer, needs resources.Quantities) *placement.Spreader {
	s := &state.Service{Current: state.Draft(&spec.Service{})}
	if len(g.slots) > 0 {
		s = g.slots[0].Service
	}
	candidates, neighbours := g.placer.Candidates(s, needs), g.neighbours(t)
	store, _ := g.newest(t.Items[0].Name)
	for i, n := range g.store.Cluster.Sorted() {
		one := &candidates[i]
		one.Excluded = !n.Registered()
		one.Rank[1], one.Rank[3] = 0, 0        // These ranks depend on momentary offers, and would make plans unreliable.
		if store.Store.Place().Is(n.Place()) { // One machine would store both the volume and its snapshots.
			one.Rank[1] = 1
		}
		one.Rank[1] += 2 * len(neighbours[n].others)
		if g.setbacks[t.Items[0].Name].shunned[n.ID] {
			one.Rank[0] += 2
		}
		for _, other := range slices.Concat(g.bound(n, t), cmp.Or(g.planned[n.ID], &promise{}).transfers) {
			one.Rank[2]++
			if slices.Contains(other.Services, s.Title()) {
				one.Replicas++
			}
		}
	}
	return placement.NewSpreader(s.Current.Spec.Placement.Spread, candidates)
}

// promise lists the transfers of the plan being made that go to one agent, and the resources that they will
// need there.
type promise struct {
	transfers []*transfer.Transfer
	needs     resources.Quantities
}

// promise reserves the group's resources on the target of t, for the rest of the plan being made. Mover.planned
// must not be nil.
func (g *group) promise(t *transfer.Transfer) {
	p := cmp.Or(g.planned[t.To.Agent], &promise{})
	p.transfers, p.needs = append(p.transfers, t), p.needs.Add(g.needs())
	g.planned[t.To.Agent] = p
}

// bound returns the uncommitted transfers that started before t, and will bring a group to the agent n. It
// returns nothing in the dry run of a recovery.
func (g *group) bound(n *state.Node, t *transfer.Transfer) (all []*transfer.Transfer) {
	if g.assumedOff {
		return nil
	}
	for _, other := range g.volumes.Transfers.Active() {
		if other == t {
			break
		}
		if other.To.Agent == n.ID && other.Committed.IsZero() && !other.InPlace() {
			all = append(all, other)
		}
	}
	return all
}

// promised returns the resources that earlier transfers, and the other transfers of the plan being made, will
// need on the agent n.
func (g *group) promised(n *state.Node, t *transfer.Transfer) (sum resources.Quantities) {
	if p := g.planned[n.ID]; p != nil {
		sum = p.needs
	}
	for _, other := range g.bound(n, t) {
		sum = sum.Add(g.groupOf(other.Names()...).needs())
	}
	return sum
}

// warn adds warnings about side effects to a planned transfer.
func (g *group) warn(t *transfer.Transfer, to *state.Node) {
	g.warnOfNeighbours(t, to)
	for _, s := range g.services() {
		if s.Current.HostPaths != "" && t.From.Agent != "" && !t.InPlace() {
			t.Warnings = append(t.Warnings, fmt.Sprintf("%s reads paths of the host, and will get those of %s", s.Title(), to.Host))
		}
	}
	for _, task := range g.tasks {
		switch {
		case !g.mounts(t, task) || task.Version.Interruptible:
		case task.Node.SparesJobs(g.store.Now):
			t.Warnings = append(t.Warnings, "it first waits for the end of task "+task.ID)
		case task.Node.State != state.Draining:
			t.Warnings = append(t.Warnings, fmt.Sprintf("it waits up to an hour for the end of task %s", task.ID))
		}
	}
}
