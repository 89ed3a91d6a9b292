package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/components/services/placement"
	"mezzo/components/services/transfer"
	"mezzo/internal/sorted"
)

// maxGroupVolumes limits the volumes that one transfer brings to an agent.
const maxGroupVolumes = 64

// group has volumes that must share an agent because replicas mount several of them. It also has their replicas and tasks.
type group struct {
	core    *Core
	volumes []*volume // those that are on an agent, sorted by name; some may be stand-ins
	// slots has the replicas of services and jobs. One that does not exist now, as between a job's runs, gets a temporary slot.
	slots []*slot
	tasks []*task // also of one-off jobs and lost ones, sorted by ID
}

// nameQueue has the volumes that a search has found, each once. The zero value is empty.
type nameQueue struct {
	names []string
	seen  map[string]bool
}

func (q *nameQueue) add(names ...string) {
	if q.seen == nil {
		q.seen = map[string]bool{}
	}
	for _, name := range names {
		if !q.seen[name] {
			q.seen[name] = true
			q.names = append(q.names, name)
		}
	}
}

// all yields the names in their order, also those that are added meanwhile.
func (q *nameQueue) all(yield func(string) bool) {
	for i := 0; i < len(q.names); i++ {
		if !yield(q.names[i]) {
			return
		}
	}
}

// groupOf returns the group of some volumes.
func groupOf(c *Core, names ...string) *group {
	g := &group{core: c}
	var todo nameQueue
	todo.add(names...)
	slots, tasks := map[*service][]*slot{}, map[string]*task{}
	for name := range todo.all {
		if sl := slotWithout(c, name); sl != nil {
			g.slots = append(g.slots, sl)
			todo.add(sl.volumes(sl.service.current)...)
		}
		v := c.volumes[name]
		if v == nil {
			continue
		}
		if v.Agent != "" {
			g.volumes = append(g.volumes, v)
		}
		for t := range v.tasks {
			if tasks[t.ID] == nil && t.slot.service.OneOff == nil {
				todo.add(slices.DeleteFunc(slices.Clone(t.volumes()), func(name string) bool { return c.volumes[name].standIn() })...)
			}
			tasks[t.ID] = t
		}
		if sl := absentOwner(c, v); sl != nil {
			g.slots = append(g.slots, sl)
			todo.add(sl.volumes(sl.service.current)...)
		}
		for s := range v.users {
			if slots[s] == nil && s.OneOff == nil {
				slots[s] = replicasOf(s)
			}
			for j, sl := range slots[s] {
				if sl != nil && slices.Contains(sl.volumes(s.current), v.Name) {
					slots[s][j] = nil
					g.slots = append(g.slots, sl)
					todo.add(sl.volumes(s.current)...)
					if stable := s.version(s.Stable); stable != nil { // A rollback may need them at any moment.
						todo.add(volumesAfterRollback(sl, stable)...)
					}
				}
			}
		}
	}
	slices.SortFunc(g.volumes, func(a, b *volume) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(g.slots, func(a, b *slot) int {
		return cmp.Or(compareServices(a.service, b.service), cmp.Compare(a.Number, b.Number))
	})
	g.slots = slices.Compact(g.slots)
	for _, id := range sorted.Keys(tasks) {
		g.tasks = append(g.tasks, tasks[id])
	}
	return g
}

// volumesAfterRollback returns the named volumes of a slot with an earlier version. A job would have only that version's completions.
func volumesAfterRollback(sl *slot, v *version) []string {
	number := sl.Number
	if v.spec.Job != nil && number > v.spec.MostNumbers() {
		number = 0
	}
	return forSlot(v.spec.Task.Volumes(), number)
}

// absentOwner returns a temporary slot for the replica that has a volume for itself, if that replica does not exist now, as after
// a scale down. Otherwise it returns nil.
func absentOwner(c *Core, v *volume) *slot {
	if len(v.users) > 0 || c.projects[v.Project] == nil {
		return nil
	}
	stem, owner := spec.AnonymousOwner(v.Name)
	for _, s := range c.projects[v.Project].sorted() {
		number := numberIn(s.current, v.Name)
		if s.stem == stem {
			number = owner
		}
		if number > 0 && !s.Removed {
			return &slot{service: s, slotRecord: slotRecord{Number: number}}
		}
	}
	return nil
}

// replicasOf returns a slot for each replica that a service has or will have, and at least one.
func replicasOf(s *service) (all []*slot) {
	count := 1
	if v := s.current; v.spec.Job == nil {
		all = wantedSlots(s)
	} else if len(v.own) > 0 {
		count = v.spec.MostNumbers()
	}
	for number := len(all) + 1; number <= count; number++ {
		all = append(all, &slot{service: s, slotRecord: slotRecord{Number: number}})
	}
	return all
}

func (v *volume) place() volumes.Place {
	return volumes.Place{Agent: v.Agent, Host: v.Host, Port: v.Port}
}

func (n *node) place() volumes.Place { return volumes.Place{Agent: n.ID, Host: n.Host, Port: n.port} }

// find returns the registered agent at a place, or nil.
func (k *cluster) find(p volumes.Place) *node {
	if p.Agent == "" {
		return nil
	}
	return k.home(&volume{location: location{Agent: p.Agent, Host: p.Host, Port: p.Port}})
}

// locate is transfer.World.Locate.
func (k *cluster) locate(p volumes.Place) (volumes.Place, transfer.Presence) {
	n := cmp.Or(k.find(p), k.nodes[p.Agent])
	switch {
	case p.Agent == "":
		return p, transfer.Connected
	case n == nil || n.state == unlisted || n.verdict >= missing:
		return p, transfer.Lost
	case n.state == away || n.verdict == suspect:
		return p, transfer.Silent
	}
	return volumes.Place{Agent: n.ID, Host: n.Host, Port: cmp.Or(n.port, p.Port)}, transfer.Connected
}

// on returns the named volumes of the group that are at a place.
func (g *group) on(p volumes.Place) []*volume {
	return slices.DeleteFunc(slices.Clone(g.volumes), func(v *volume) bool { return v.standIn() || !g.core.cluster.same(v.place(), p) })
}

// same reports whether two places are one machine.
func (k *cluster) same(a, b volumes.Place) bool {
	return a.Is(b) || k.find(a) != nil && k.find(a) == k.find(b)
}

// services returns the services and jobs of the group, sorted.
func (g *group) services() (all []*service) {
	for _, sl := range g.slots {
		all = append(all, sl.service)
	}
	return slices.Compact(all)
}

// interruptible reports whether a transfer may stop the task. A transfer waits for a command that must not run twice.
func interruptible(t *task) bool { return t.slot.service.OneOff == nil && !t.version.spec.OneShot() }

// runs reports whether the slot has a task when all is well.
func runs(sl *slot) bool {
	s := sl.service
	return sl.ID != 0 && sl.Done == "" && !halted(s) && s.Rollout.Released
}

// needs returns the resources that the group needs on its agent: those of its services, and of its largest job.
func (g *group) needs() resources.Quantities {
	var sum, job resources.Quantities
	for _, sl := range g.slots {
		s := sl.service
		switch v := s.current; {
		case v.spec.Task.Size.Revocable || stopped(s):
		case v.schedule != nil:
			job = job.Max(needsOf(v, s.size(v)))
		case runs(sl):
			sum = sum.Add(needsOf(v, s.size(v)))
		}
	}
	return sum.Add(job)
}

// describe sets the Services and Stops of a transfer, which users see.
func (g *group) describe(t *transfer.Transfer) {
	t.Services, t.Stops = nil, nil
	for _, s := range g.services() {
		t.Services = append(t.Services, s.title())
	}
	for _, task := range g.tasks {
		if title := task.slot.service.title(); g.stops(t, task) && !task.Stopping && !slices.Contains(t.Stops, title) {
			t.Stops = append(t.Stops, title)
		}
	}
}

// mounts reports whether a task mounts a volume of a transfer. A lost task does not count if its agent has a new ID now.
// No task counts for a recovery.
func (g *group) mounts(t *transfer.Transfer, task *task) bool {
	from, _ := g.core.cluster.locate(t.From)
	names := t.Names()
	return t.Kind != api.Recover && (!task.lost() || task.Agent == from.Agent) &&
		slices.ContainsFunc(task.volumes(), func(name string) bool { return slices.Contains(names, name) })
}

// stops reports whether a transfer stops a task.
func (g *group) stops(t *transfer.Transfer, task *task) bool {
	return g.mounts(t, task) && interruptible(task)
}

// whyHeld returns why the group's tasks can't be stopped and started now, or "".
func (g *group) whyHeld() string {
	if g.core.cfg.paused() {
		return pausedReason
	}
	for _, s := range g.services() {
		if why := s.blocked(); why != "" {
			return s.title() + " can't start a task: " + why
		}
	}
	return ""
}

// whyBound returns why the group can't leave its agent, or "".
func (g *group) whyBound() string {
	for _, sl := range g.slots {
		s := sl.service
		if s.current.spec.Global {
			return s.title() + " has one replica on each agent"
		}
		if slices.Contains(s.current.volumes, s.title()) {
			return s.title() + " also mounts paths of the host, which can't move; use volumes instead"
		}
	}
	return ""
}

// whyApart returns which volume of the group would not be on an agent after a transfer to it, or "".
func (g *group) whyApart(n *node, t *transfer.Transfer) string {
	names := t.Names()
	for _, v := range g.volumes {
		if !slices.Contains(names, v.Name) && !v.standIn() && !v.on(n) {
			return fmt.Sprintf("%s must be beside it, and is on %s", v.title(), v.Host)
		}
	}
	return ""
}

// whyTied is the part of whyNotOn that follows from the specs of the services, so that no wait can change it.
func (g *group) whyTied(n *node, t *transfer.Transfer) string {
	for _, s := range g.services() {
		if unmet := s.current.constraints.Unmet(&n.Agent); unmet != "" {
			return s.Name + " has the constraint " + unmet
		}
	}
	return cmp.Or(g.whyApart(n, t), g.whyBound())
}

// whyNotOn returns why an agent can't take the group, or "". It does not know what other frameworks use.
func (g *group) whyNotOn(n *node, t *transfer.Transfer, needs resources.Quantities) string {
	c := g.core
	if why := g.whyApart(n, t); why != "" {
		return why
	}
	stays := c.cluster.find(t.From) == n
	switch {
	case n.verdict != present:
		return "does not answer"
	case stays && (t.Kind == api.Restore || t.Kind == api.Return):
		return ""
	case stays:
		return "has it now"
	case n.state != active:
		return string(n.state)
	case n.leaving(c.now):
		return "about to go down"
	case n.closed && len(needs) == 0: // Otherwise an offer must show that the team has room there.
		return "reserved for other roles"
	}
	if why := g.whyBound(); why != "" {
		return why
	}
	for _, sl := range g.slots {
		if why := sl.obstacle(want{kind: probe, version: sl.service.current, withData: true}, n); why != "" {
			return sl.service.Name + " " + strings.Replace(why, "fails the constraint", "has the constraint", 1)
		}
	}
	if short := needs.Minus(n.total.Minus(n.used).Minus(promised(c, n, t))); len(short) > 0 {
		return "too little free " + short[0].Name
	}
	return ""
}

// targets returns the agents that can take the group of a transfer, the best first, or else why none can.
func (g *group) targets(t *transfer.Transfer) (all []*node, why string) {
	c, needs := g.core, g.needs()
	if t.Fixed || t.Phase != api.Planned && t.Phase != api.Placing {
		n := c.cluster.find(t.To)
		if n == nil {
			return nil, t.To.Host + " does not answer"
		}
		if why := g.whyNotOn(n, t, needs); why != "" {
			return nil, fmt.Sprintf("%s can't take it: %s", n.Host, why)
		}
		return []*node{n}, ""
	}
	tally := placement.Tally{}
	g.spreader(t, needs).Pick(func(candidate *placement.Candidate) bool {
		n := c.cluster.nodes[candidate.Agent.ID]
		if why := g.whyNotOn(n, t, needs); why == "" {
			all = append(all, n)
		} else if !c.cluster.same(n.place(), t.From) {
			tally[why]++
		}
		return false
	})
	switch {
	case len(all) > 0:
		return all, ""
	case len(tally) == 0:
		return nil, "there is no other agent"
	}
	return nil, "no other agent can take it: " + tally.String()
}

// spreader orders the agents as for a new replica of the group's first service.
func (g *group) spreader(t *transfer.Transfer, needs resources.Quantities) *placement.Spreader {
	c := g.core
	p := placer{service: &service{core: c, current: &version{spec: &spec.Service{}}}}
	if len(g.slots) > 0 {
		p.service = g.slots[0].service
	}
	candidates := p.candidates(needs)
	store, _ := c.keeper.Newest(t.Items[0].Name)
	for i, n := range c.cluster.sorted() {
		one := &candidates[i]
		one.Excluded = !n.registered()
		one.Rank[1], one.Rank[3] = 0, 0 // They depend on the offers of the moment, and the plan should come true.
		if store.Store.Agent == n.ID {  // One machine would have both the volume and its snapshots.
			one.Rank[1] = 1
		}
		if c.cluster.transfers.setbacks[t.Items[0].Name].shunned[n.ID] {
			one.Rank[0] += 2
		}
		for _, other := range c.cluster.transfers.bound(n, t) {
			one.Rank[2]++
			if len(g.slots) > 0 && slices.Contains(other.Services, p.title()) {
				one.Replicas++
			}
		}
	}
	return placement.NewSpreader(p.current.spec.Placement.Spread, candidates)
}

// promised returns the resources that the transfers before t will need on an agent.
func promised(c *Core, n *node, t *transfer.Transfer) (sum resources.Quantities) {
	for _, other := range c.cluster.transfers.bound(n, t) {
		sum = sum.Add(groupOf(c, other.Names()...).needs())
	}
	return sum
}

// warn adds warnings about side effects to a planned transfer.
func (g *group) warn(t *transfer.Transfer, to *node) {
	for _, s := range g.services() {
		beside := func(sl *slot) bool { return !sl.Retired && !slices.Contains(g.slots, sl) && sl.home(s.current) == to }
		if hasMembers(s) && !t.InPlace() && slices.ContainsFunc(s.slots, beside) {
			t.Warnings = append(t.Warnings, fmt.Sprintf("%s has another replica of %s, and one failure would stop both", to.Host, s.title()))
		}
	}
	for _, task := range g.tasks {
		if g.mounts(t, task) && !interruptible(task) && g.core.cluster.nodes[task.Agent].state != draining {
			t.Warnings = append(t.Warnings, fmt.Sprintf("it waits up to an hour for the end of task %s", task.ID))
		}
	}
}
