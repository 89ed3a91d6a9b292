package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	"mezzo/api/services/spec"
	"mezzo/client/scheduler"
	"mezzo/components/services/placement"
	"mezzo/components/services/sizing"
)

// The master offers only what is free, and the core holds no offer. So the first offer to arrive could get all
// replicas of a service. To prevent that, the core spreads replicas over all agents that it knows. A replica whose
// best agent is not on offer passes up the others, for patienceTime. Then it takes what there is.
const patienceTime = time.Second

// impatient is the value of service.patience after that time.
var impatient = time.Unix(0, 0)

// useOffers launches the tasks that fit into the offers, and declines the rest.
func (c *Core) useOffers() {
	k := &c.cluster
	if len(k.offered) == 0 {
		return
	}
	k.turns.open = true
	k.growTasks()
	placeEarlyPulls(c)
	// Services that can use only one agent choose first, and one-off jobs last.
	var waiting []*service
	for s := range c.wanting {
		if s.OneOff == nil {
			waiting = append(waiting, s)
		}
	}
	slices.SortFunc(waiting, compareServices)
	for _, movable := range []bool{false, true} {
		for _, s := range waiting {
			if s.current.movable() == movable {
				s.place()
			}
		}
	}
	c.line.place(c, func(oneOff) bool { return true })
	if k.turns.end() {
		c.stale = true
	}
	answerOffers(c, false /* marked */)
}

// answerOffers accepts the offers of the agents that have got launches or resizes, and declines the others. marked is as in Accept.
func answerOffers(c *Core, marked bool) {
	k, declined := &c.cluster, &c.effects.Decline
	if marked {
		declined = &c.effects.DeclineMarked
	}
	for _, n := range k.offered {
		var ids []string
		for _, o := range n.offers {
			ids = append(ids, o.GetId().GetValue())
		}
		if len(n.launches)+len(n.resizes) == 0 {
			*declined = append(*declined, ids...)
			continue
		}
		wants := make([]map[string]float64, len(n.launches))
		for i, l := range n.launches {
			wants[i] = map[string]float64{}
			for _, q := range cmp.Or(c.tasks[l.Task], c.images.pulls[l.Task]).needs {
				wants[i][q.Name] = q.Amount.Float()
			}
		}
		picked, ok := scheduler.TakeAll(n.pooled(), wants...)
		if !ok {
			panic("services/core: the tasks don't fit into the offers of agent " + n.ID)
		}
		for i := range n.launches {
			n.launches[i].Resources = restoreRevocable(picked[i])
		}
		accept := Accept{Offers: ids, Agent: n.ID, Host: n.Host, Launches: n.launches, Resizes: n.resizes, Marked: marked}
		c.effects.Accept = append(c.effects.Accept, accept)
	}
	k.dropOffers()
}

// placer places the waiting slots of one service.
type placer struct {
	*service
	// spreader serves all slots that want the same as pattern. It is nil before the first, and if none of them fits.
	spreader *placement.Spreader
	pattern  want
	mayGrow  bool // for the slot that is being placed; see slot.group
}

func (s *service) place() {
	var waiting []*slot
	// The room that a stopped task leaves belongs to its own slot, even if the offer overtakes the task's last status.
	reserved := false
	for _, sl := range s.slots {
		if sl.want.kind != nothing {
			waiting = append(waiting, sl)
		}
		stopped := len(sl.Tasks) > 0 && !slices.ContainsFunc(sl.Tasks, func(t *task) bool { return !t.Stopping || t.lost() })
		reserved = reserved || sl.Busy && !sl.Retired && stopped && sl.Agent == ""
	}
	slices.SortStableFunc(waiting, func(a, b *slot) int { return cmp.Compare(a.want.kind, b.want.kind) })
	p := placer{service: s}
	var hopeless want // no offer has it
	for _, sl := range waiting {
		if s.postponed() {
			s.core.stale = true
			return
		}
		w := sl.want
		if w.kind == fill && reserved && sl.unplaced() || sl.twin() != nil {
			continue
		}
		if w.kind == fetch {
			sl.placePull()
			continue
		}
		if scoutFor(s, w.version) != nil { // It was launched in this Flush.
			s.unsettle()
			continue
		}
		// Slots without tasks are all alike, and the search for a group that shares volumes is expensive.
		alike := len(sl.Tasks) == 0 && sl.Agent == "" && len(w.version.volumes) > 0 && len(w.version.own) == 0
		if alike && w == hopeless {
			continue
		}
		choose := p.choose
		if w.version.spec.Task.Size.Revocable {
			choose = p.chooseLent
		}
		p.mayGrow = s.core.cluster.turns.mayGrow(sl)
		n := choose(sl)
		switch {
		case n == nil && alike:
			hopeless = w
			continue
		case n == nil:
			continue
		case w.kind == probe:
			n.free = n.free.Minus(needsOf(w.version, sl.want.size)) // so that the next slot does not count on the same room
			s.core.stale = true
			sl.Busy = true
			w.old.stop("its replacement has room")
		default:
			sl.launch(n)
		}
		sl.want = want{}
		s.unsettle()
	}
}

// chooseLent is like choose for a revocable task. Such a task takes both revocable CPUs and revocable memory if it can, and
// otherwise only one of the two. If chooseLent finds an agent, it sets the slot to want the kinds that this agent has.
func (p *placer) chooseLent(sl *slot) *node {
	for _, lent := range []sizing.Lent{sizing.LentBoth, sizing.LentMem, sizing.LentCPUs} {
		sl.want.size.Lent = lent
		if n := p.choose(sl); n != nil {
			return n
		}
	}
	return nil
}

// choose returns an offered agent on which the slot can have what it wants, or nil.
func (p *placer) choose(sl *slot) *node {
	k, w := &p.core.cluster, sl.want
	needs, members, anchor := sl.demand(p.mayGrow)
	if needs == nil {
		k.turns.noteGaveUp(sl)
		return nil
	}
	allows := func(n *node) bool { return sl.obstacle(w, n) == "" && unmetInGroup(members, n) == "" }
	fits := func(n *node) bool {
		free := n.free
		if w.kind == probe && w.old.node == n {
			free = free.Add(w.old.needs)
		}
		return len(n.offers) > 0 && free.Contains(needs) && allows(n)
	}
	var only []*node
	switch {
	case sl.Agent != "":
		only = []*node{k.nodes[sl.Agent]}
	case anchor != nil:
		only = []*node{k.home(anchor)}
	case w.kind == probe:
		only = k.offered
	default:
		return p.spread(sl, needs, allows, fits)
	}
	if i := slices.IndexFunc(only, func(n *node) bool { return n != nil && fits(n) }); i >= 0 {
		return only[i]
	}
	return nil
}

// demand returns the resources that an offer must have for the slot. The first task of services that share volumes
// chooses the agent for all of them, so it needs room for all. mayGrow, members and anchor are as for slot.group.
// needs is nil if slot.group has given up.
func (sl *slot) demand(mayGrow bool) (needs resources.Quantities, members []*service, anchor *volume) {
	w := sl.want
	one := needsOf(w.version, w.size)
	if len(sl.volumes(w.version)) == 0 {
		return one, nil, nil
	}
	members, anchor = sl.group(w.version, mayGrow) // If group gives up, members is empty, so needs stays nil.
	if anchor != nil {
		return one, nil, anchor
	}
	for _, m := range members {
		each := one
		if m != sl.service {
			each = needsOf(m.current, m.size(m.current))
		}
		count := max(m.Replicas, 1)
		if len(m.current.own) > 0 && len(m.current.own) == len(m.current.volumes) { // Its replicas share no volume.
			count = 1
		}
		for i := range each {
			each[i].Amount = min(each[i].Amount, resources.MaxScalar/spec.MaxReplicas) * resources.Scalar(count)
		}
		needs = needs.Add(each)
	}
	return needs, members, nil
}

// unmetInGroup returns why an agent does not suit another member of a group, or "".
func unmetInGroup(members []*service, n *node) string {
	for _, m := range members[min(1, len(members)):] {
		if unmet := m.current.constraints.Unmet(&n.Agent); unmet != "" {
			return fmt.Sprintf("%s shares a volume and needs %s", m.Name, unmet)
		}
	}
	return ""
}

// spread returns the agent with the fewest replicas that fits, or nil if there is none or the slot waits for a
// better one.
func (p *placer) spread(sl *slot, needs resources.Quantities, allows, fits func(*node) bool) *node {
	k := &p.core.cluster
	patient := p.patience != impatient && p.OneOff == nil
	hopeful := func(n *node) bool {
		return patient && n.state == active && n.total.Contains(n.used.Add(needs)) && allows(n)
	}
	pattern := want{version: sl.want.version, size: sl.want.size, move: sl.want.move}
	if pattern != p.pattern {
		p.pattern = pattern
		p.spreader = nil
		if slices.ContainsFunc(k.offered, fits) {
			p.spreader = placement.NewSpreader(pattern.version.spec.Placement.Spread, p.candidates(needs))
		}
	}
	if p.spreader == nil {
		return nil
	}
	var chosen *node
	p.spreader.Pick(func(c *placement.Candidate) bool {
		n := k.nodes[c.Agent.ID]
		if fits(n) {
			chosen = n
			return true
		}
		limit := pattern.version.spec.Placement.MaxPerAgent
		// An offer that is too small may be only a part of what is free. One that this Flush has used up is not.
		if len(n.launches) > 0 || !hopeful(n) || limit > 0 && c.Replicas >= limit {
			return false
		}
		if p.patience.IsZero() {
			p.patience = p.core.now.Add(patienceTime)
			if len(pattern.version.own) > 0 {
				p.patience = p.core.now.Add(memberPatience)
			}
			p.reached(p.patience)
		}
		return true
	})
	return chosen
}

// candidates returns all agents, with the replicas that stay on them.
func (p *placer) candidates(needs resources.Quantities) []placement.Candidate {
	replicas := map[*node]int{}
	shunned := map[string]int{} // agents on which a replica keeps failing
	for _, sl := range p.slots {
		if t := sl.staying(); t != nil && sl.want.old == nil {
			replicas[t.node]++
		} else if n := sl.home(p.current); n != nil && !sl.Retired {
			replicas[n]++
		}
		if sl.want.kind != nothing && sl.Failures+sl.drops > 1 && sl.Last != nil {
			shunned[sl.Last.Agent] = 1
		}
	}
	nodes := p.core.cluster.sorted()
	all := make([]placement.Candidate, len(nodes))
	noGPUs := needs.Get("gpus") == 0
	for i, n := range nodes {
		c := &all[i]
		*c = placement.Candidate{Agent: &n.Agent, Replicas: replicas[n], Excluded: n.state != active || n.verdict != present}
		c.LastResort = n.leaving(p.core.now) || n.flaps(p.core.now)
		// Among equals, avoid agents that have failed, will be down, or have GPUs that other tasks need.
		c.Rank[0] = shunned[n.ID]
		if n.scheduled(p.core.now) || n.gpus && noGPUs {
			c.Rank[0]++
		}
		if len(n.offers) == 0 || !n.free.Contains(needs) {
			c.Rank[1] = 1
		}
		c.Rank[2] = len(n.tasks)
		c.Rank[3] = -int(n.offeredMem)
	}
	return all
}

// staying returns the newest task of the slot that is neither stopping nor lost, or nil.
func (sl *slot) staying() *task {
	for _, t := range slices.Backward(sl.Tasks) {
		if !t.Stopping && !t.lost() {
			return t
		}
	}
	return nil
}

// obstacle returns why the slot can't have what it wants on an agent, whatever is free there, or "".
func (sl *slot) obstacle(w want, n *node) string {
	s, v := sl.service, w.version
	if sl.Agent != "" && sl.Agent != n.ID {
		return "not its agent"
	}
	if unmet := v.constraints.Unmet(&n.Agent); unmet != "" {
		return "fails the constraint " + unmet
	}
	if path := missingShare(v, n); path != "" {
		return "lacks " + path + " in its --shared_paths"
	}
	if n.verdict != present {
		return "does not answer"
	}
	if t := sl.twin(); t != nil && !w.withData {
		return "task " + t.ID + " may still run on " + t.Host
	}
	if w.move && n.leaving(s.core.now) {
		return "about to go down"
	}
	if w.move && w.old.rebalance.After(s.core.now) && !w.old.drained && !w.old.receivers[n.ID] {
		return "has enough replicas"
	}
	if t := awaitedRestore(sl); t != nil && !w.withData {
		return "waits for " + t.Title()
	}
	for _, name := range sl.volumes(v) {
		if w.withData {
			break
		}
		if why := s.core.cluster.transfers.book.Blocks(name, n.place(), s.OneOff != nil || v.spec.OneShot()); why != "" {
			return why
		}
		if vol := s.core.volume(name, s.Project); len(vol.Copies) > 0 {
			return whichCopy(name, vol.Copies)
		} else if vol.Mixed != "" {
			return whyMixed(vol)
		} else if vol.Agent != "" && !vol.on(n) {
			return fmt.Sprintf("%s is on %s", vol.title(), vol.Host)
		}
		if heir := heirOf(s, v, name); heir != nil {
			return fmt.Sprintf("%s writes to volume %s now; `mezzo down %s` frees it", heir.Name, name, heir.Name)
		}
	}
	if w.kind != probe {
		if sl.awaitsNumber(v) && w.kind != fetch {
			return "has the volume of another number"
		}
		if sl.Agent != "" && len(v.own) > 0 && !s.core.cluster.known { // matchNumbers has not run since the failover.
			return "the list of agents has not arrived yet"
		}
		if t := sl.writer(v, n); t != nil {
			return fmt.Sprintf("task %s may still write to its volume", t.ID)
		}
		if len(v.writes) > 0 && s.core.cluster.hasStray(n.ID) {
			return "an earlier task is still stopping there"
		}
	}
	limit := v.spec.Placement.MaxPerAgent
	if limit == 0 && len(v.localPorts) == 0 && !w.move && sl.Agent == "" {
		return ""
	}
	own := 0
	why := ""
	for t := range n.tasks {
		other := t.slot.service
		switch {
		case w.kind == probe && t == w.old && !w.move:
		case other == s && w.move && (t == w.old || t.rebalance.After(s.core.now)):
			return "has enough replicas"
		case other == s && sl.Agent != "" && t.slot != sl && t.slot.Run == sl.Run:
			why = max(why, "its earlier task has not ended yet")
		case other == s:
			own++
		default:
			if port := sharedPort(v, t.version); port != 0 {
				why = max(why, fmt.Sprintf("%s has port %d", other.Name, port))
			}
		}
	}
	if limit > 0 && own >= limit {
		return fmt.Sprintf("has the maximum of %s", replicasText(limit))
	}
	return why
}

// sharedPort returns a port of the agent that both versions publish, or 0.
func sharedPort(a, b *version) int {
	for _, p := range a.localPorts {
		for _, q := range b.localPorts {
			if p.Published == q.Published && p.UDP == q.UDP && (p.HostIP == q.HostIP || p.HostIP == "" || q.HostIP == "") {
				return p.Published
			}
		}
	}
	return 0
}

// launch starts the task that the slot wants.
func (sl *slot) launch(n *node) {
	s, w := sl.service, sl.want
	c := s.core
	t := &task{asked: c.now, taskRecord: taskRecord{
		ID:      fmt.Sprintf("%s.%s.%d.%012x", s.Project, s.Name, sl.Number, c.random.Uint64()>>16),
		Version: w.version.Number, Agent: n.ID, Host: n.Host, Size: w.size, State: v1.TaskState_TASK_STAGING, Launched: c.now,
		Unhealthy: w.version.checked(), Kept: strings.Join(sl.kept(w.version), " "), Lease: leaseFor(sl, w.version),
	}}
	if s.OneOff != nil {
		t.ID = oneOff{s}.taskID()
	}
	if i := slices.IndexFunc(sl.Tasks, (*task).lost); i >= 0 && w.version.movable() && t.Kept == "" {
		sl.Left = sl.Tasks[i].Agent
	}
	t.attach(sl, w.version, n)
	noteLaunch(t)
	sl.Tasks = append(slices.Clip(sl.Tasks), t)
	sl.Reserved = w.size
	if w.version == s.current && s.Rollout.Released {
		sl.Turn = s.Rollout.ID
	}
	sl.save()
	t.report("starts")
	n.free = n.free.Minus(t.needs)
	n.launches = append(n.launches, Launch{
		Task: t.ID, Project: s.Project, Spec: w.version.spec, Version: t.Version, Slot: sl.Number, Run: sl.Run,
		Size: showSize(w.size, &w.version.spec.Task.Size), Existing: t.placeVolumes(), DrainNotice: drainNoticeOf(t),
		Grant: w.version.Grant.grant, Patience: patienceFor(s, w.version), Replicas: countOf(sl, w.version), Lease: t.Lease,
	})
	n.launches[len(n.launches)-1].ProjectNames = s.project.namesFor(&w.version.spec.Task)
	if s.OneOff != nil {
		oneOff{s}.launched(&n.launches[len(n.launches)-1], n)
	}
	c.store.addLaunch(w.version, &n.launches[len(n.launches)-1])
}

// rebalanceTime is how long a rebalance may wait for room, for each replica that must stop first.
const rebalanceTime = time.Minute

// unbalanced returns the tasks that must move so that the service is spread evenly, and the IDs of the agents that
// they may move to.
func (s *service) unbalanced() (tasks []*task, receivers map[string]bool) {
	v := s.current
	if !v.movable() {
		return nil, nil
	}
	p := placer{service: s}
	needs := needsOf(v, s.size(v))
	candidates := p.candidates(needs)
	for i := range candidates {
		c := &candidates[i]
		n := s.core.cluster.nodes[c.Agent.ID]
		c.Excluded = c.Excluded || c.LastResort || v.constraints.Unmet(c.Agent) != "" || !n.total.Contains(needs)
	}
	excess := placement.Excess(v.spec.Placement.Spread, candidates, v.spec.Placement.MaxPerAgent)
	for _, sl := range slices.Backward(s.slots) {
		if t := sl.staying(); t != nil && sl.want.old == nil && excess[t.Agent] > 0 && len(sl.kept(v)) == 0 {
			excess[t.Agent]--
			tasks = append(tasks, t)
		}
	}
	return tasks, placement.Receivers(candidates)
}

// rebalance allows tasks, as found by unbalanced, to move to the agents in receivers for a limited time.
func rebalance(s *service, tasks []*task, receivers map[string]bool) {
	wait := rebalanceTime
	if s.current.spec.Update.Order == spec.StopFirst || slices.ContainsFunc(tasks, hasAnonymous) {
		wait *= time.Duration(len(tasks))
	}
	for _, t := range tasks {
		t.rebalance = s.core.now.Add(wait)
		t.receivers = receivers
	}
	s.unsettle()
}
