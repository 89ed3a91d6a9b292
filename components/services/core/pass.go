package core

import (
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/sizing"
)

// pass is the state of one walk over the slots of a service.
type pass struct {
	*service
	census   census
	sizes    map[*version]sizing.Size // of the next task
	keepers  map[*node]int            // the tasks that stay on each agent; only counted with MaxPerAgent
	queue    []*slot                  // wait for their turn in an update
	moves    []*task                  // must stop before they can move
	roomless *bool                    // whether no agent may take a further task; nil until it is needed
	down     int                      // the result of membersDown, and the replicas that this walk takes down
}

// settleSlots settles all slots of a service that is not a job, and counts them. It reports whether it got through.
func (s *service) settleSlots() bool {
	p := pass{service: s, sizes: map[*version]sizing.Size{}, keepers: map[*node]int{}, down: membersDown(s)}
	for _, sl := range s.slots {
		if s.postponed() {
			return false
		}
		if !sl.Retired {
			sl.setWant(p.settleSlot(sl))
			p.count(sl)
		}
	}
	s.census = p.census
	if s.blocked() != "" || p.census.unconfirmed && !s.reached(s.core.subscribed.Add(reconcileTime)) {
		return true
	}
	p.giveTurns()
	// A move that stops first takes a replica away, so only a few may begin.
	allowed := s.current.spec.MaxUnavailable - (p.census.slots - p.census.serving - p.census.completed)
	for _, t := range p.moves[:min(len(p.moves), max(allowed, 0))] {
		t.slot.setWant(p.wantFor(probe, p.versionFor(t.slot), t, true))
	}
	for _, t := range p.moves[min(len(p.moves), max(allowed, 0)):] {
		t.slot.setWant(want{})
	}
	return true
}

// changes reports whether the slot may change to the current version. In a rollout that is held, only the slots that
// have had their turn do.
func (p *pass) changes(sl *slot) bool { return !p.Rollout.held() || sl.Turn == p.Rollout.ID }

// versionFor returns the version of the slot's next task, or nil if it must not start one.
func (p *pass) versionFor(sl *slot) *version {
	if p.changes(sl) {
		return p.current
	}
	return p.version(p.Stable)
}

func (p *pass) wantFor(kind wantKind, v *version, old *task, move bool) want {
	if _, ok := p.sizes[v]; !ok {
		p.sizes[v] = p.size(v)
	}
	return want{kind: kind, version: v, size: p.sizes[v], old: old, move: move}
}

// sort returns the slot's keeper, the newest task that needs no update, and the best of its other tasks. Either may
// be nil. It stops the rest.
func (p *pass) sort(sl *slot) (keeper, old *task) {
	for _, t := range slices.Backward(sl.Tasks) {
		t.askIfSilent()
		if t.Stopping || t.lost() {
			continue
		}
		outdated := p.changes(sl) && t.version.Template != p.current.Template
		extra := t
		switch {
		case keeper == nil && !outdated:
			keeper, extra = t, nil
		case outdated && !t.serving():
		case old == nil || t.serving():
			old, extra = t, old
		}
		if extra != nil && p.blocked() == "" {
			extra.stop("it is replaced")
		}
	}
	return keeper, old
}

// settleSlot stops the tasks that a slot no longer needs, and returns what it needs an offer for.
func (p *pass) settleSlot(sl *slot) want {
	v := p.versionFor(sl)
	if v != nil && v.Template != sl.Template {
		sl.Template, sl.Failures, sl.NotBefore, sl.Done = v.Template, 0, time.Time{}, ""
		sl.Probation = 0
		if r := &p.Rollout; r.Back || r.Returns || v != p.current {
			sl.Done = earlierEnd(sl, v, r.Returns)
		}
	}
	keeper, old := p.sort(sl)
	if u := sl.pull; u != nil && (keeper != nil || old != u.old || v == nil || v.Template != u.version.Template || p.blocked() != "" ||
		u.task != nil && u.task.node.verdict >= missing) {
		sl.dropPull()
	}
	if keeper != nil {
		return p.keep(sl, keeper, old, v)
	}
	if sl.Done == api.Succeeded && old != nil {
		old.stop("its new version has completed")
	}
	if sl.Done != "" {
		p.endTurn(sl)
	}
	if v == nil || sl.Done != "" || old != nil && old.node.verdict >= missing {
		return want{}
	}
	if old != nil && sl.Turn != p.Rollout.ID && !sl.Busy {
		p.queue = append(p.queue, sl)
		return want{}
	}
	if old != nil {
		return p.replace(sl, old, v)
	}
	// A task that must not overlap with its successor has to end first.
	ending := slices.ContainsFunc(sl.Tasks, func(t *task) bool { return !t.lost() && p.stopsFirst(t, v) })
	if ending || !p.reached(sl.NotBefore) {
		return want{}
	}
	if sl.Busy {
		return p.wantFor(resume, v, nil, false)
	}
	return p.wantFor(fill, v, nil, false)
}

// keep settles a slot that has a keeper.
func (p *pass) keep(sl *slot, keeper, old *task, v *version) want {
	if !keeper.Proven && keeper.available() && keeper.confirmed && p.reached(keeper.Ready.Add(p.Rollout.Policy.Monitor.D())) {
		keeper.Proven = true
		sl.save()
		p.progress(keeper)
		confirmHost(keeper)
	}
	sl.endProbation(keeper)
	good := keeper.Proven && keeper.available() && keeper.confirmed
	if old != nil && (good || old.version.spec.Update.Order == spec.StopFirst && p.stopsFirst(old, keeper.version)) {
		old.stop("it is replaced")
	}
	if keeper.drained && !keeper.serving() && !p.held() {
		keeper.stop("its agent is drained")
		p.unsettle()
	}
	if !keeper.hasSizeOf(keeper.version) && keeper.version.StandsFor == "" && keeper.available() && keeper.confirmed && p.blocked() == "" {
		// The task uses more than its new limit, or an abandoned update has already resized the task.
		keeper.resizeTo(keeper.sizeIn(keeper.version, p.size(keeper.version)))
	} else if old == nil && sl.Busy && keeper.resize != nil {
		keeper.withdrawResize() // It was for that update.
	}
	if !good {
		return want{}
	}
	p.endTurn(sl)
	for _, t := range sl.Tasks {
		if t.lost() && !t.binding() {
			t.giveUp()
		}
	}
	if v == nil || !p.mustMove(keeper, v) || len(sl.Tasks) > 1 || !p.reached(sl.NotBefore) {
		return want{}
	}
	if v.spec.Update.Order == spec.StopFirst || hasAnonymous(keeper) {
		p.moves = append(p.moves, keeper)
		return sl.want // settleSlots decides.
	}
	return p.wantFor(surge, v, keeper, true)
}

// mustMove reports whether a task should be replaced on another agent.
func (p *pass) mustMove(t *task, v *version) bool {
	if !t.movable(v) {
		return false
	}
	n, now := t.node, p.core.now
	if n.scheduled(now) {
		p.reached(n.down.Add(-maintenanceLead))
	}
	if t.drained || n.leaving(now) || !p.reached(t.rebalance) || n.registered() && v.constraints.Unmet(&n.Agent) != "" {
		return true
	}
	limit := v.spec.Placement.MaxPerAgent
	if limit > 0 {
		p.keepers[n]++
	}
	return p.keepers[n] > limit
}

// stopsFirst reports whether a task must have ended before its slot starts a task of a version.
func (p *pass) stopsFirst(t *task, v *version) bool {
	order := v.spec.Update.Order
	if p.Rollout.Outcome == api.InProgress && v == p.current {
		order = p.Rollout.Policy.Order
	}
	// A rollback follows the policy of the failed version, which may not have had the host's port or device.
	exclusive := v.spec.Update.Order == spec.StopFirst && v.spec.Task.Exclusive() && t.version.spec.Task.Exclusive()
	writes := slices.ContainsFunc(t.writes(), func(name string) bool { return slices.Contains(t.slot.volumes(v), name) })
	return order == spec.StopFirst || exclusive || writes || hasAnonymous(t) && v.spec.KeepsVolumes()
}

// replace settles a slot that has its turn in an update, and still has only the old task.
func (p *pass) replace(sl *slot, old *task, v *version) want {
	if p.blocked() != "" || !p.reached(sl.NotBefore) {
		return want{}
	}
	w := p.wantFor(surge, v, old, false)
	if !p.leaves(old, v) && old.takeVersion(v, w.size) {
		return want{}
	}
	if !p.stopsFirst(old, v) {
		wait := p.roomTime()
		waited := sl.pull != nil || sl.want.old == old && sl.want.version == v && p.reached(sl.since.Add(wait))
		if !waited && !p.noAgentLeft(sl, v) {
			p.reached(p.core.now.Add(wait))
			return w
		}
		if !p.Rollout.Cramped {
			p.Rollout.Cramped = true
			p.save()
			p.report(api.RolloutEvent, "no room for a new task beside the old one; old tasks stop first where that makes room")
		}
	}
	if w, done := p.pullFirst(sl, old, v); !done {
		return w
	}
	if hasMembers(p.service) {
		if p.down >= mayBeDown(p.service) {
			return want{}
		}
		p.down++
	}
	w.kind = probe
	least := w
	least.size = sl.leastSize(v, w.size)
	if old.node.state == active && sl.obstacle(least, old.node) == "" && old.needs.Contains(needsOf(v, least.size)) {
		old.stop("its new version needs its place")
		return want{}
	}
	return w
}

// leaves reports whether a task can't stay on its agent with a version.
func (p *pass) leaves(t *task, v *version) bool {
	return t.drained || t.node.registered() && v.constraints.Unmet(&t.node.Agent) != ""
}

// roomTime returns how long an update waits for room beside an old task.
func (p *pass) roomTime() time.Duration {
	if p.Rollout.Cramped {
		return unplacedTime
	}
	return surgeTime
}

// noAgentLeft reports whether MaxPerAgent keeps the slot from starting a further task on any agent.
func (p *pass) noAgentLeft(sl *slot, v *version) bool {
	if v.spec.Placement.MaxPerAgent == 0 {
		return false
	}
	if p.roomless == nil || sl.Agent != "" {
		w := want{kind: surge, version: v}
		none := !slices.ContainsFunc(p.core.cluster.sorted(), func(n *node) bool { return n.state == active && sl.obstacle(w, n) == "" })
		stopping := slices.ContainsFunc(p.slots, func(other *slot) bool { return len(other.Tasks) > 1 })
		none = none && !stopping
		p.roomless = &none
	}
	return *p.roomless
}

// endTurn frees the slot's share of Update.Parallelism.
func (p *pass) endTurn(sl *slot) {
	if sl.Busy {
		sl.Busy = false
		sl.save()
		p.Rollout.NextTurn = p.core.now.Add(p.Rollout.Policy.Delay.D())
		p.save()
	}
}

// giveTurns lets as many slots begin their update as the policy allows. With a delay, they go in batches.
func (p *pass) giveTurns() {
	r := &p.Rollout
	failing := p.tooManyFailed(p.census) && r.Policy.OnFailure != spec.Continue && r.Outcome == api.InProgress
	if len(p.queue) == 0 || failing {
		return
	}
	if r.Policy.Delay > 0 && (p.census.inFlight > 0 || !p.reached(r.NextTurn)) {
		return
	}
	for _, sl := range p.queue[:min(len(p.queue), max(r.Policy.Parallelism-p.census.inFlight, 0))] {
		if p.postponed() {
			return
		}
		sl.Turn, sl.Busy = r.ID, true
		sl.save()
		p.unsettle()
	}
}

// count adds a settled slot to the census.
func (p *pass) count(sl *slot) {
	n := &p.census
	n.slots++
	var serving, running, ready, proven, starting, outdated, ending, misplaced bool
	for _, t := range sl.Tasks {
		n.unconfirmed = n.unconfirmed || !t.confirmed && t.node.verdict < missing && t.Launched.Before(p.core.subscribed)
		current := t.version.Template == p.current.Template
		serving = serving || t.available()
		outdated = outdated || !current && !t.lost()
		ending = ending || t.Stopping && !t.lost()
		if current && !t.Stopping && !t.lost() {
			running = running || !t.Running.IsZero()
			ready = ready || t.available()
			proven = proven || t.Proven && t.available() && t.confirmed
			starting = true
			misplaced = misplaced || t.movable(t.version) && t.node.registered() && p.current.constraints.Unmet(&t.node.Agent) != ""
		}
	}
	failed := sl.FailedIn == p.Rollout.ID
	unplaced := sl.unplaced()
	pending := sl.Busy || starting && !proven || !serving && !unplaced
	if sl.stranded() && (sl.want.kind == nothing || unplaced) { // The update must not wait for a machine that may never return.
		pending = false
	}
	for _, c := range []struct {
		counter *int
		counts  bool
	}{
		{&n.serving, serving}, {&n.running, running}, {&n.ready, ready}, {&n.failed, failed}, {&n.unplaced, unplaced && !outdated},
		{&n.proven, (proven || sl.Done == api.Succeeded) && !outdated && !ending && !misplaced},
		{&n.outdated, outdated && !failed},
		{&n.stranded, sl.Agent != "" && sl.stranded()},
		{&n.inFlight, pending && !failed && sl.Done == ""},
		{&n.completed, sl.Done == api.Succeeded}, {&n.gaveUp, sl.Done == api.GaveUp},
	} {
		if c.counts {
			*c.counter++
		}
	}
}
