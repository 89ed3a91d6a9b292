package volumemove

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/mesos/labels"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/clock"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
)

// This file starts transfers without a user's request. A review looks at all volumes, and starts two kinds:
//
//	a move       if the volume's agent is being drained, or its maintenance is near
//	a failover   if the agent is lost, the volume has opted in, and the lease of each writer has expired
//
// A failover is an automatic recovery. It does not happen after an orderly shutdown, because that machine's
// disk still contains newer data than any snapshot.
//
// The master's drain does not kill a task with a volume, unless the drain has a grace period. So the scheduler
// itself must stop the task if the volume can't move. turns.go decides when tasks may stop.

const (
	// reviewInterval is the minimum time between two routine reviews. A change of an agent triggers a review at
	// once.
	reviewInterval = time.Second
	// MaxAutomatic is the number of a team's active transfers at which the scheduler stops starting transfers
	// by itself, except to end an outage.
	MaxAutomatic = 50
	// outageReserve is how many transfers beyond MaxAutomatic the scheduler may start for services that have an
	// outage.
	outageReserve = 10
	// drainTries is the number of failed moves after which a drain stops the volume's tasks anyway. The
	// scheduler keeps trying to move the volume.
	drainTries = 3
	// idleLoss is how long an agent must have been lost before the failover of a volume without a writer. There
	// is no lease to wait for in that case, and the agent may be back in a moment.
	idleLoss = time.Minute
	// A failover accepts a snapshot that was at most failoverIntervals snapshot intervals old when the machine
	// fell silent, so that one or two failed snapshots don't prevent it. The limit is never below
	// leastFailoverAge, because an upload can take minutes.
	failoverIntervals, leastFailoverAge = 3, 15 * time.Minute
)

var setbackBackoff = backoff.Policy{Min: 10 * time.Second, Max: 10 * time.Minute}

// setback is what the scheduler remembers about a volume that should leave its agent, but is still there. It is
// not stored, so a new leader starts counting again.
type setback struct {
	since    time.Time // when a review first found that the volume should leave
	why      string    // why the volume is still there, as a sentence for users; empty if nothing is in the way
	failures int       // how many of its transfers have failed since then
	retry    time.Time // the earliest time of the next automatic transfer
	// impossible is set if the last review could not plan any transfer for the volume.
	impossible bool
	shunned    map[string]bool // the IDs of the agents to which a transfer failed; other targets are preferred
}

// noteSetback records that a transfer failed before its commit, for each of its volumes that should leave its
// agent. The next automatic transfer waits for a backoff, and prefers another target.
func (m *Mover) noteSetback(t *transfer.Transfer) {
	for _, name := range t.Names() {
		if s, ok := m.setbacks[name]; ok && t.Committed.IsZero() {
			s.failures++
			s.retry, s.why = m.store.Now.Add(setbackBackoff.Ceiling(s.failures)), t.Title()+" has failed: "+t.Message
			if s.shunned == nil {
				s.shunned = map[string]bool{}
			}
			s.shunned[t.To.Agent] = true
			m.setbacks[name] = s
			m.review = m.store.Now.Add(time.Millisecond)
		}
	}
}

// reviewVolumes runs a review if one is due. The review starts the transfers that drains, maintenance and lost
// agents require, the most urgent first, and stops the tasks on draining agents whose data can't move.
func (m *Mover) reviewVolumes() {
	if next := m.reviewed.Add(reviewInterval); m.watching && !m.reviewed.Equal(m.store.Now) { // Anything may have changed.
		m.review = timers.Earliest(m.review, next)
	}
	if m.review.IsZero() || m.review.After(m.store.Now) {
		return
	}
	m.review, m.reviewed = time.Time{}, m.store.Now
	before := m.setbacks
	m.setbacks = map[string]setback{}
	var due []*state.Volume
	for _, name := range sorted.Keys(m.store.Volumes) {
		if v := m.store.Volumes[name]; m.shouldLeave(v) {
			s, known := before[name]
			if !known {
				s.since = m.store.Now
			}
			m.setbacks[name] = s
			due = append(due, v)
		}
	}
	urgency := make(map[*state.Volume]transfer.Urgency, len(due))
	for _, v := range due {
		urgency[v] = urgencyOf(v)
	}
	slices.SortStableFunc(due, func(a, b *state.Volume) int { return cmp.Compare(urgency[b], urgency[a]) })
	stuck := m.boundGroups()
	m.watching = len(due)+len(stuck) > 0
	seen := map[*state.Volume]bool{}
	for _, v := range due {
		if seen[v] || m.volumes.Transfers.Open(v.Name) != nil && m.setbacks[v.Name].failures < drainTries {
			continue
		}
		g := m.groupOf(v.Name)
		for _, member := range g.on(v.Place()) {
			seen[member] = true
		}
		if stays := g.evacuate(v); stays {
			stuck = append(stuck, g)
		}
	}
	moving := m.projectsWithMoves(due)
	for _, g := range stuck {
		g.stopDrained(moving)
	}
}

// projectsWithMoves returns the projects in which a task with data must still stop for the move of one of the
// volumes in due. It ignores moves that are impossible or have failed drainTries times.
func (m *Mover) projectsWithMoves(due []*state.Volume) map[*state.Project]bool {
	all := map[*state.Project]bool{}
	for _, v := range due {
		if s := m.setbacks[v.Name]; s.impossible || s.failures >= drainTries {
			continue
		}
		for t := range v.Tasks {
			if volume.HasData(t) && !t.Stopping && t.InContact() {
				all[t.Service().Parent] = true
			}
		}
	}
	return all
}

// shouldLeave reports whether the scheduler should take a volume off its agent by itself: the agent is lost and
// the volume has opted in to failover, the agent is being drained, or its maintenance is near and a workload
// uses the volume. For a later maintenance, shouldLeave schedules a review.
func (m *Mover) shouldLeave(v *state.Volume) bool {
	if !transferable(v) {
		return false
	}
	if _, presence := m.Locate(v.Place()); presence != transfer.Connected {
		return presence == transfer.Lost && m.volumes.FailsOver(v.Name) && !v.IsUnreported()
	}
	n := m.store.Cluster.Home(v)
	lead := clock.Monotonic(m.store.Now, n.Down.Add(-state.MaintenanceLead))
	if n.Scheduled(m.store.Now) && lead.After(m.store.Now) {
		m.review = timers.Earliest(m.review, lead)
	}
	return n.Leaving(m.store.Now) && (n.State == state.Draining || len(v.Users) > 0) // A maintenance keeps the disk, so unused volumes stay.
}

// evacuate starts the move or failover of a volume that should leave its agent, or records why it can't. It
// returns true if the move is impossible or has failed drainTries times, so that a drain must stop the group's
// tasks without moving them.
func (g *group) evacuate(v *state.Volume) (stays bool) {
	s := g.setbacks[v.Name]
	_, presence := g.Locate(v.Place())
	if presence != transfer.Lost && s.failures < drainTries && !g.mayStartFor(v) {
		return false // It must wait anyway, and planning a thousand volumes in every review would take seconds.
	}
	var t *transfer.Transfer
	if presence == transfer.Lost {
		t = g.planFailover(v, s.since)
	} else {
		t = g.planEviction(v)
	}
	why := s.why
	switch {
	case g.volumes.Transfers.Open(v.Name) != nil:
	case t.Phase == api.Impossible && t.Kind == api.Move:
		why = fmt.Sprintf("%s can't move: %s", v.Title(), t.Message)
	case t.Phase == api.Impossible:
		why = fmt.Sprintf("%s is not recovered yet: %s", v.Title(), t.Message)
	case s.retry.After(g.store.Now):
		g.review = timers.Earliest(g.review, s.retry)
	case g.mayStartFor(v):
		why = ""
		g.volumes.Transfers.Start(g.store.Now, t)
	}
	impossible := t.Phase == api.Impossible && g.volumes.Transfers.Open(v.Name) == nil && !g.store.Cluster.Unsure()
	for _, member := range g.on(v.Place()) {
		if own, ok := g.setbacks[member.Name]; ok {
			own.why, own.impossible = why, impossible
			g.setbacks[member.Name] = own
		}
	}
	if why != s.why && why != "" {
		g.report("", why, v.Name)
	}
	return t.Kind == api.Move && (impossible || s.failures >= drainTries)
}

// mayStartFor reports whether the limits MaxAutomatic and outageReserve allow another automatic transfer, for
// the volume v.
func (m *Mover) mayStartFor(v *state.Volume) bool {
	active := len(m.volumes.Transfers.Active())
	return active < MaxAutomatic || active < MaxAutomatic+outageReserve && urgencyOf(v) == transfer.Outage
}

// planEviction plans a move of v's group that the scheduler, and not a user, has chosen. Unlike planMove, it
// refuses to move a volume that is pinned, or that belongs to its machine.
func (g *group) planEviction(v *state.Volume) *transfer.Transfer {
	t := g.planMove(v, nil)
	for _, member := range g.on(v.Place()) {
		if member.Machine && t.Phase == api.Planned {
			forbid(t, "a global service has had it, and may return to it; `mezzo volumes move %s` moves it anyway", member.CurrentName())
		}
		if member.Pinned {
			t.Phase = api.Planned // Let this reason replace any earlier one.
			forbid(t, "a user has pinned it; `mezzo volumes pin --off %s` allows the move", member.CurrentName())
		}
	}
	return t
}

// planFailover plans the automatic recovery of v's group from a lost agent. lost is when the scheduler learned
// of the loss.
//
// No person confirms that the machine is off, or accepts the loss of data, so the rules are stricter than for
// `mezzo recover`. Above all, every volume must have opted in, the snapshots must be recent and from one
// instant, and the lease of every writer must have expired, so that no task runs twice.
func (g *group) planFailover(v *state.Volume, lost time.Time) *transfer.Transfer {
	t := g.planRecovery(v, false /* empty */)
	manual := "; " + g.store.Cluster.NextStep(v, "an admin or operator can run `mezzo recover "+v.Host+"` once the machine is off")
	if n := g.store.Cluster.Nodes[v.Agent]; n != nil && n.ShutDown { // Its disk contains newer data than any snapshot.
		forbid(t, "%s was shut down, and its volumes wait for it; %s", v.Host,
			g.store.Cluster.NextStep(v, "an admin or operator can run `mezzo recover "+v.Host+"` if it will not return"))
	}
	for _, member := range g.recoveredWith(v) {
		if !g.volumes.FailsOver(member.Name) {
			forbid(t, "volume %s must be beside it, and has no failover%s", member.CurrentName(), manual)
		}
		if len(member.Copies) > 0 {
			forbid(t, "%s", volume.WhichCopy(member.CurrentName(), member.Copies))
		}
		if s, away := g.awayStore(member.Name, true /* lost */); away {
			forbid(t, "the newest snapshot of %s is on %s, which is away too", member.CurrentName(), s.Where)
		}
	}
	if _, together := g.onePoint(g.newestOf(t)); !together {
		forbid(t, "the snapshots of its volumes are from different times%s", manual)
	}
	writers := slices.DeleteFunc(slices.Clone(g.tasks), func(task *state.Task) bool { return !task.Binding() })
	for _, item := range t.Items {
		if why := g.whyTooOld(item, silentSince(writers, lost)); why != "" {
			forbid(t, "%s%s, if you accept the loss of the later writes", why, manual)
		}
	}
	for _, task := range writers {
		if task.Lease == 0 {
			forbid(t, "task %s was started without a lease%s", task.ID, manual)
		} else if !task.IsFenced() {
			forbid(t, "the lease of task %s has not run out yet", task.ID)
		}
	}
	needed := func(sl *state.Slot) bool {
		return runs(sl) || sl.Service.Current.Spec.Job != nil && !sl.Service.Stopped()
	}
	switch {
	case !slices.ContainsFunc(g.slots, needed):
		forbid(t, "no service needs it now")
	case g.store.Cluster.HasStray(v.Agent):
		forbid(t, "an unknown task may still run on %s%s", v.Host, manual)
	case len(writers) == 0 && g.store.Now.Sub(lost) < idleLoss:
		forbid(t, "%s may be back in a moment", v.Host)
		g.review = timers.Earliest(g.review, lost.Add(idleLoss))
	}
	return t
}

// silentSince returns a time by which the writers' agent had certainly fallen silent. lost is when this leader
// learned of the loss, which starts over with each new leader. The ends of the writers' leases are stored, and
// can give an earlier time.
func silentSince(writers []*state.Task, lost time.Time) time.Time {
	for _, t := range writers {
		if t.IsFenced() {
			lost = timers.Earliest(lost, t.Fenced.Add(-labels.LeaseWait(t.Lease)))
		}
	}
	return lost
}

// whyTooOld returns why an item's snapshot is too old for a failover, or "". The failover would then lose more
// writes than the volume's schedule leads a user to expect. silent is when the machine fell silent.
func (m *Mover) whyTooOld(item transfer.Item, silent time.Time) string {
	p, _ := m.volumes.Snapshots.Policy(item.Name)
	if p == nil || item.Snapshot == "" {
		return ""
	}
	limit, age := max(failoverIntervals*p.Every.D(), leastFailoverAge), silent.Sub(m.volumes.Snapshots.TakenAt(item.Name, item.Snapshot))
	if age <= limit {
		return ""
	}
	return fmt.Sprintf("the snapshot of %s was %s old when its machine fell silent, and a failover accepts %s",
		cmp.Or(item.CurrentName, item.Name), spec.Duration(age.Truncate(time.Minute)).Short(), spec.Duration(limit).Short())
}

// newestOf returns the latest snapshot of each of a transfer's volumes, and skips volumes without one.
func (m *Mover) newestOf(t *transfer.Transfer) (all []api.Snapshot) {
	for _, name := range t.Names() {
		if s, ok := m.volumes.Snapshots.Newest(name); ok {
			all = append(all, s)
		}
	}
	return all
}

// WhyVolumeStays returns why a volume has not left an agent that is drained or lost, or "".
func (m *Mover) WhyVolumeStays(v *state.Volume) string { return m.setbacks[v.Name].why }

// planEach returns one transfer for each group that contains a selected volume: the open transfer of the same
// kind if there is one, or else the result of plan. Each plan takes into account the resources that the earlier
// plans need on their targets.
func (m *Mover) planEach(selected func(*state.Volume) bool, plan func(*group, *state.Volume) *transfer.Transfer) []*transfer.Transfer {
	var all []*transfer.Transfer
	m.planned = map[string]*promise{}
	defer func() { m.planned = nil }()
	seen := map[string]bool{}
	for _, name := range sorted.Keys(m.store.Volumes) {
		v := m.store.Volumes[name]
		if seen[name] || !transferable(v) || !selected(v) {
			continue
		}
		g := m.groupOf(name)
		t := plan(g, v)
		if open := m.volumes.Transfers.Open(name); open != nil && open.Kind == t.Kind {
			t = open
		} else if t.Phase == api.Planned {
			g.promise(t)
		}
		for _, name := range t.Names() {
			seen[name] = true
		}
		all = append(all, t)
	}
	return all
}

// transferable reports whether a volume is on an agent, and is a real volume. The record that stands for a
// service's host paths can't be transferred.
func transferable(v *state.Volume) bool { return v.Agent != "" && !v.IsHostPaths() }
