package core

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"mezzo/api/labels"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/transfer"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

// The core starts two kinds of transfers by itself:
//
//	the agent is drained, or its maintenance is near   its volumes move
//	the agent is lost, and its volumes have opted in   they are recovered, once each writer's lease has ended
//
// A task with a volume asks the master for a long notice of a drain. So the core must stop the task if the volume can't move.

const (
	// reviewInterval is the least time between two reviews, unless an agent has changed.
	reviewInterval = time.Second
	// maxAutomatic is the number of active transfers at which the core starts no more by itself.
	maxAutomatic = 50
	// drainTries is how often a move may fail before the drain stops the services. The core keeps trying after that.
	drainTries = 3
	// idleLoss is how long an agent must be lost before the core recovers a volume that has no writer there.
	idleLoss = time.Minute
	// A failover accepts a snapshot that was at most failoverIntervals of its schedule old when the machine fell silent, so that
	// one or two failed snapshots don't prevent it. Short schedules get leastFailoverAge, because an upload can take minutes.
	failoverIntervals, leastFailoverAge = 3, 15 * time.Minute
)

var setbackBackoff = backoff.Policy{Min: 10 * time.Second, Max: 10 * time.Minute}

// setback is what the core knows about a volume that should leave its agent. It is not stored.
type setback struct {
	since    time.Time       // when the core noticed that the volume should leave
	why      string          // a sentence: why the volume is still there
	failures int             // how many of its transfers have failed
	retry    time.Time       // when the next transfer may begin
	shunned  map[string]bool // the IDs of the targets of the failed transfers
}

// reviewSoon makes the next Flush look for volumes that should leave their agents.
func reviewSoon(c *Core) {
	c.cluster.transfers.review = c.now
	c.cluster.transfers.book.AgentsChanged()
}

// noteSetback records a failed transfer, and delays the next automatic transfer of its volumes.
func noteSetback(c *Core, t *transfer.Transfer) {
	x := &c.cluster.transfers
	for _, name := range t.Names() {
		if s, ok := x.setbacks[name]; ok && t.Committed.IsZero() {
			s.failures++
			s.retry, s.why = c.now.Add(setbackBackoff.Ceiling(s.failures)), t.Title()+" has failed: "+t.Message
			s.shunned = maps.Clone(s.shunned)
			if s.shunned == nil {
				s.shunned = map[string]bool{}
			}
			s.shunned[t.To.Agent] = true
			x.setbacks[name] = s
			x.review = c.now.Add(time.Millisecond)
		}
	}
}

// reviewVolumes starts the transfers that drains, maintenance and lost agents call for.
func reviewVolumes(c *Core) {
	x := &c.cluster.transfers
	if next := x.reviewed.Add(reviewInterval); x.watching && !x.reviewed.Equal(c.now) { // Anything may have changed.
		x.review = timers.Earliest(x.review, next)
	}
	if x.review.IsZero() || x.review.After(c.now) {
		return
	}
	x.review, x.reviewed = time.Time{}, c.now
	before := x.setbacks
	x.setbacks = map[string]setback{}
	var due []*volume
	for _, name := range sorted.Keys(c.volumes) {
		if v := c.volumes[name]; shouldLeave(c, v) {
			s, known := before[name]
			if !known {
				s.since = c.now
			}
			x.setbacks[name] = s
			due = append(due, v)
		}
	}
	x.watching = len(due) > 0
	seen := map[*volume]bool{}
	for _, v := range due {
		if seen[v] || x.book.Open(v.Name) != nil && x.setbacks[v.Name].failures < drainTries {
			continue
		}
		g := groupOf(c, v.Name)
		for _, member := range g.on(v.place()) {
			seen[member] = true
		}
		evacuate(g, v)
	}
}

// shouldLeave reports whether the core should take a volume off its agent.
func shouldLeave(c *Core, v *volume) bool {
	if v.Agent == "" || v.standIn() {
		return false
	}
	x := &c.cluster.transfers
	if _, presence := c.cluster.locate(v.place()); presence != transfer.Connected {
		return presence == transfer.Lost && failsOver(c, v.Name)
	}
	n := c.cluster.home(v)
	if lead := n.down.Add(-maintenanceLead); n.scheduled(c.now) && lead.After(c.now) {
		x.review = timers.Earliest(x.review, lead)
	}
	return n.leaving(c.now) && (n.state == draining || len(v.users) > 0) // A maintenance keeps the disk.
}

// evacuate starts the transfer of a volume that should leave its agent, or records why it can't.
func evacuate(g *group, v *volume) {
	c := g.core
	x := &c.cluster.transfers
	s := x.setbacks[v.Name]
	_, presence := c.cluster.locate(v.place())
	if presence != transfer.Lost && s.failures < drainTries && len(x.book.Active()) >= maxAutomatic {
		return // It must wait anyway, and a plan for each of a thousand volumes in each second would take seconds.
	}
	var t *transfer.Transfer
	if presence == transfer.Lost {
		t = planFailover(g, v, s.since)
	} else {
		t = planEviction(g, v)
	}
	why := s.why
	switch {
	case x.book.Open(v.Name) != nil:
	case t.Phase == api.Impossible && t.Kind == api.Move:
		why = fmt.Sprintf("%s can't move: %s", v.title(), t.Message)
	case t.Phase == api.Impossible:
		why = fmt.Sprintf("%s is not recovered yet: %s", v.title(), t.Message)
	case s.retry.After(c.now):
		x.review = timers.Earliest(x.review, s.retry)
	case len(x.book.Active()) < maxAutomatic:
		why = ""
		x.book.Start(c.now, t)
	}
	for _, member := range g.on(v.place()) {
		if own, ok := x.setbacks[member.Name]; ok {
			own.why = why
			x.setbacks[member.Name] = own
		}
	}
	if why != s.why && why != "" {
		reportTransfer(c, why, v.Name)
	}
	if t.Kind == api.Move && (t.Phase == api.Impossible && x.book.Open(v.Name) == nil && !c.cluster.unsure() || s.failures >= drainTries) {
		stopDrained(g)
	}
}

// stopDrained stops the tasks of a group that can't leave a draining agent in time.
func stopDrained(g *group) {
	for _, t := range g.tasks {
		// The master does not repeat its notice for a new subscription.
		if t.node.state == draining && interruptible(t) && (t.drained || t.Launched.Before(g.core.subscribed)) && !t.Stopping {
			t.stop("its agent is drained")
			t.slot.service.unsettle()
		}
	}
}

// planEviction plans the move of a volume's group off an agent that is drained.
func planEviction(g *group, v *volume) *transfer.Transfer {
	t := planMove(g, v, nil)
	for _, member := range g.on(v.place()) {
		if member.Pinned {
			t.Phase = api.Planned // This reason counts more than any other.
			forbid(t, "a user has pinned it; `mezzo volumes unpin %s` allows the move", member.Name)
		}
	}
	return t
}

// planFailover plans the recovery of a volume's group without an operator. lost is when the core learned of the loss.
func planFailover(g *group, v *volume, lost time.Time) *transfer.Transfer {
	c := g.core
	t := planRecovery(g, v, false /* empty */)
	manual := "; run `mezzo recover " + v.Host + "` once the machine is off"
	for _, member := range g.on(v.place()) {
		if !failsOver(c, member.Name) {
			forbid(t, "volume %s must be beside it, and has no failover%s", member.Name, manual)
		}
		if len(member.Copies) > 0 {
			forbid(t, "%s", whichCopy(member.Name, member.Copies))
		}
		if s, away := awayStore(c, member.Name, true /* lost */); away {
			forbid(t, "the newest snapshot of %s is on %s, which is away too", member.Name, s.Where)
		}
	}
	if _, together := onePoint(c, newestOf(c, t)); !together {
		forbid(t, "the snapshots of its volumes are from different times%s", manual)
	}
	writers := slices.DeleteFunc(slices.Clone(g.tasks), func(task *task) bool { return !task.binding() })
	for _, item := range t.Items {
		if why := whyTooOld(c, item, silentSince(writers, lost)); why != "" {
			forbid(t, "%s%s, if you accept the loss of the later writes", why, manual)
		}
	}
	for _, task := range writers {
		if task.Lease == 0 {
			forbid(t, "task %s was started without a lease%s", task.ID, manual)
		} else if !task.fenced() {
			forbid(t, "the lease of task %s has not run out yet", task.ID)
		}
	}
	needed := func(sl *slot) bool { return runs(sl) || sl.service.current.spec.Job != nil && !stopped(sl.service) }
	switch x := &c.cluster.transfers; {
	case !slices.ContainsFunc(g.slots, needed):
		forbid(t, "no service needs it now")
	case c.cluster.hasStray(v.Agent):
		forbid(t, "an unknown task may still run on %s%s", v.Host, manual)
	case len(writers) == 0 && c.now.Sub(lost) < idleLoss:
		forbid(t, "%s may be back in a moment", v.Host)
		x.review = timers.Earliest(x.review, lost.Add(idleLoss))
	}
	return t
}

// silentSince returns since when the agent of some writers has been silent at least. lost is when this core learned of the
// loss, which a new leader does again. The ends of the leases are stored.
func silentSince(writers []*task, lost time.Time) time.Time {
	for _, t := range writers {
		if t.fenced() {
			lost = timers.Earliest(lost, t.Fenced.Add(-labels.LeaseWait(t.Lease)))
		}
	}
	return lost
}

// whyTooOld returns why a failover would lose more writes of a volume than its schedule lets a user expect, or "".
func whyTooOld(c *Core, item transfer.Item, silent time.Time) string {
	p, _ := c.keeper.Policy(item.Name)
	if p == nil || item.Snapshot == "" {
		return ""
	}
	limit, age := max(failoverIntervals*p.Every.D(), leastFailoverAge), silent.Sub(c.keeper.TakenAt(item.Name, item.Snapshot))
	if age <= limit {
		return ""
	}
	return fmt.Sprintf("the snapshot of %s was %s old when its machine fell silent, and a failover accepts %s",
		item.Name, spec.Duration(age.Truncate(time.Minute)).Short(), spec.Duration(limit).Short())
}

// newestOf returns the newest snapshot of each volume of a transfer that has one.
func newestOf(c *Core, t *transfer.Transfer) (all []api.Snapshot) {
	for _, name := range t.Names() {
		if s, ok := c.keeper.Newest(name); ok {
			all = append(all, s)
		}
	}
	return all
}

// whyVolumeStays returns why a volume has not left an agent that is drained or lost, or "".
func whyVolumeStays(c *Core, v *volume) string { return c.cluster.transfers.setbacks[v.Name].why }

// planEach returns the open transfer, or else a plan, for the group of each selected volume.
func planEach(c *Core, selected func(*volume) bool, plan func(*group, *volume) *transfer.Transfer) (all []*transfer.Transfer) {
	x := &c.cluster.transfers
	defer func() { x.planned = nil }()
	seen := map[string]bool{}
	for _, name := range sorted.Keys(c.volumes) {
		v := c.volumes[name]
		if seen[name] || v.Agent == "" || v.standIn() || !selected(v) {
			continue
		}
		t := plan(groupOf(c, name), v)
		if open := x.book.Open(name); open != nil && open.Kind == t.Kind {
			t = open
		} else if t.Phase == api.Planned {
			x.planned = append(x.planned, t)
		}
		for _, name := range t.Names() {
			seen[name] = true
		}
		all = append(all, t)
	}
	return all
}

// followsVolumes reports whether the core moves a task off a draining agent together with its volumes, if there is a target.
func followsVolumes(t *task) bool {
	named := func(name string) bool { return !t.slot.service.core.volumes[name].standIn() }
	return interruptible(t) && !t.version.spec.Global && slices.ContainsFunc(t.volumes(), named)
}

// leavesWithVolumes reports whether a maintenance would move a task together with its volumes.
func leavesWithVolumes(t *task) bool {
	c := t.slot.service.core
	if !followsVolumes(t) {
		return false
	}
	v := c.volumes[t.volumes()[0]]
	return c.cluster.transfers.book.Open(v.Name) != nil || planEviction(groupOf(c, v.Name), v).Phase == api.Planned
}
