package snapshots

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

const (
	// syncInterval is the minimum time between a sync pass and the next one that Controller.Changed causes.
	syncInterval = time.Second
	// With at most fewCatalogs catalogs, a sync pass runs at once after the end of each step.
	fewCatalogs = 50
	// maxSteps limits the running steps of one team, and maxStepsOnAgent limits the team's steps on one agent.
	// Upkeep may use at most half of each, so that it can't block snapshots.
	maxSteps        = 16
	maxStepsOnAgent = 2
	// maxGroup limits the volumes of one Take, and maxHooks its hooks.
	maxGroup = 64
	maxHooks = 64
	// leastSlack is the minimum time by which a snapshot must be late to count as overdue, however short its
	// interval.
	leastSlack = 2 * time.Minute
)

// Flush runs a sync pass if one is due, which starts the steps that are needed. It returns when to call Flush
// again if nothing else happens; the zero time means that no call is needed. Call it only once the Facts list
// the cluster's agents.
func (c *Controller) Flush() (wake time.Time) {
	if c.suspended || c.idle() {
		return time.Time{}
	}
	now := c.cluster.Now()
	wake = c.wake
	if c.changed {
		wake = timers.Earliest(wake, c.synced.Add(syncInterval))
	}
	mayWait := !c.synced.IsZero() && !now.Before(c.synced) // not after hurry, nor after the clock was set back
	if mayWait && (wake.IsZero() || now.Before(wake)) {
		return wake
	}
	c.seen = nil
	s := &syncPass{controller: c, clusterView: c.view(), now: now, load: map[string]int{}, upkeeps: map[string]int{}}
	s.defaults = map[string]int{}
	s.run()
	c.changed, c.synced, c.wake = false, now, s.wake
	return c.wake
}

// idle reports whether a sync pass would have nothing to do, because the team uses no snapshots. A paused team
// with volumes is never idle: after a restore of the masters, even a volume without a policy may have
// snapshots.
func (c *Controller) idle() bool {
	unused := c.fallback == nil && len(c.rules.byKey)+len(c.catalogs)+len(c.told) == 0
	watchesAll := c.paused || c.defaultEnabled
	return unused && c.search == nil && (!watchesAll || !c.cluster.HasVolumes())
}

// syncPass is the temporary state of one visit to all catalogs.
type syncPass struct {
	*clusterView
	controller *Controller
	now        time.Time
	wake       time.Time // the earliest time at which something is due

	load, upkeeps map[string]int   // running steps, and running steps other than Takes, by agent ID; the key "" holds the totals
	defaults      map[string]int   // like load, for default snapshots, which load does not count
	bytes         map[string]int64 // see stored
	lastFirst     time.Time        // see nextFirst
}

// waitUntil reports whether t is in the future. If so, it schedules a sync pass for t.
func (s *syncPass) waitUntil(t time.Time) bool {
	if !t.After(s.now) {
		return false
	}
	s.wake = timers.Earliest(s.wake, t)
	return true
}

// waitFor reports whether the backoff after a failure is still running. If so, it schedules a sync pass for its
// end.
func (s *syncPass) waitFor(t *trouble) bool { return t.waits(s.now) && s.waitUntil(t.Retry) }

// run performs the sync pass. It updates the catalogs, restarts the steps of the previous leader, starts the
// snapshots that are due and then the upkeep, and drops catalogs that are no longer needed.
func (s *syncPass) run() {
	c := s.controller
	for _, name := range s.names {
		if s.volumes[name].active() && len(c.catalogs) < maxCatalogs {
			c.catalog(name)
		}
	}
	if c.paused {
		s.distrust()
		return
	}
	c.dropRules(s.clusterView)
	c.dropTold()
	s.extendSearch()
	names := sorted.Keys(c.catalogs)
	for _, name := range names {
		if s.mustPause() {
			return
		}
		s.review(c.catalogs[name])
	}
	s.shed()
	for _, id := range sorted.Keys(c.steps) {
		s.count(c.steps[id])
		if !c.resumed {
			c.cluster.Start(id, c.steps[id].Agent, c.steps[id].Step)
		}
	}
	c.resumed = true
	// A volume whose snapshots take longer than their interval must still get its upkeep.
	for _, name := range names {
		if cat := c.catalogs[name]; cat.tookLast && !cat.snapshotAsked() {
			s.upkeep(cat)
		}
	}
	for _, d := range s.dueGroups(names) {
		s.take(d.group)
	}
	for _, name := range names {
		if s.mustPause() {
			return
		}
		cat := c.catalogs[name]
		s.upkeep(cat)
		s.reconcileRequests(cat)
		v := s.volumes[name]
		needed := v != nil && (cat.Policy != nil || v.active())
		if cat.blank() && !needed {
			cat.drop()
		}
	}
}

// mustPause reports whether the pass must stop because the pending commit is full. If so, it schedules another
// pass at once.
func (s *syncPass) mustPause() bool {
	if s.controller.cluster.Full() {
		s.wake = s.now
	}
	return s.controller.cluster.Full()
}

// distrust replaces the sync pass while the cluster is paused after a restore of the masters. The lost masters
// kept working after the backup, so the steps in the backup are obsolete, and any store may contain more or
// fewer snapshots than the catalogs say. distrust cancels the steps, spares the known snapshots from retention,
// and arranges a scan for when the pause ends.
func (s *syncPass) distrust() {
	c := s.controller
	for _, id := range sorted.Keys(c.steps) {
		c.cancel(c.steps[id])
	}
	c.resetSearch()
	for _, name := range sorted.Keys(c.catalogs) {
		if cat := c.catalogs[name]; !cat.Scan {
			cat.Scan = true
			cat.spare(true)
			cat.endRequests("", "the masters were restored from a backup")
			cat.save()
		}
	}
}

// blank reports whether the catalog contains no repository and no request, and no step, scan or search is
// pending for it.
func (cat *catalog) blank() bool {
	busy := cat.Scan || cat.Searches || cat.step != nil
	return len(cat.Repositories)+len(cat.Requests) == 0 && !busy
}

// taking reports whether a snapshot of the volume is under way.
func (cat *catalog) taking() bool { return cat.step != nil && cat.step.Step.Take != nil }

// review brings a catalog up to date with its volume and the agents, applies retention, and reports an overdue
// snapshot. It starts no step.
func (s *syncPass) review(cat *catalog) {
	v := s.volumes[cat.name]
	if v != nil {
		cat.settle(v)
	}
	if runs := v.active(); runs == cat.Since.IsZero() || cat.Since.After(s.now) {
		cat.Since, cat.First = time.Time{}, time.Time{}
		if runs {
			cat.Since = s.now
		} else {
			cat.Trouble, cat.Soon = trouble{}, false
		}
		if runs && v.byDefault() {
			cat.First = s.nextFirst(cat.name)
		}
		cat.save()
	}
	if cat.taking() && (v == nil || !v.Home.Is(cat.step.Agent)) {
		s.controller.cancel(cat.step)
	}
	maps.DeleteFunc(cat.Avoid, func(_ string, until time.Time) bool { return !until.After(s.now) || until.Sub(s.now) > avoidFor })
	for i, e := range cat.entries { // The clock was set back. A new snapshot must still be the newest.
		if latest := s.now.Add(-time.Duration(i)); e.Taken.After(latest) {
			e.Dated, e.Taken = cmp.Or(e.Dated, e.Taken), latest
			cat.saveEntry(e)
		}
		if e.Confirmed.After(s.now) {
			e.Confirmed = s.now
			cat.saveEntry(e)
		}
	}
	if cat.Scan {
		cat.Scan, cat.Searches, cat.Asked = false, true, 0
		cat.scan("")
		for _, r := range cat.Repositories {
			r.Owed = true
		}
	}
	s.continueSearch(cat)
	s.followDisks(cat)
	for _, r := range cat.Repositories {
		// If the bucket was replaced, its credentials may have been forgotten too, so list it again.
		if r.Store.S3 != "" && keyOf(r.Store) == cat.Current && r.Store.S3 != s.controller.bucket {
			cat.Current, r.Listed = "", false
			cat.save()
		}
	}
	s.endDeleted(cat)
	s.forgetRemoved(cat)
	if v.active() {
		if !s.held[cat.name] && (!s.clockUnsettled || cat.lacksSpace()) {
			cat.retain(v)
		}
		late := !s.waitUntil(cat.overdueAt(v))
		if late && !cat.late && !v.byDefault() {
			cat.report(api.SeverityWarning, "the snapshot of %s is overdue", cat.currentName())
		}
		cat.late = late
	}
}

// lacksSpace reports whether new snapshots fail, or soon would, unless retention deletes old ones.
func (cat *catalog) lacksSpace() bool {
	const reserve = 10 // for the snapshots that wait to be verified or deleted
	return cat.Trouble.Failure == volumes.Full || len(cat.entries) >= MaxSnapshots-reserve || cat.controller.entries >= maxTeamSnapshots/2
}

// dueAt returns when a volume's next scheduled snapshot is due. The result is in the past if cat.Soon is set,
// or if the current store contains no usable snapshot that the volume descends from.
//
// Scheduled times lie on a fixed grid, Every apart, at an offset that is a hash of the group's first name. The
// snapshots of many volumes therefore spread over the interval, and a late snapshot does not shift the
// following ones. The result is the first grid time that is more than half an interval after the last snapshot.
func (cat *catalog) dueAt(v *volume) time.Time {
	last := cat.first(func(e *entry) bool { return e.usable() && !e.Former && !cat.discarded(e) && e.Store == cat.Current })
	if last == nil || cat.Soon {
		return cat.begins(v)
	}
	every := v.policy.Every.D()
	offset := time.Duration(hash(v.group[0].Name) % uint64(every)).Truncate(time.Second)
	return last.asOf().Add(every/2 - offset).Truncate(every).Add(every + offset)
}

// begins returns when the first snapshot on a volume's schedule is due.
func (cat *catalog) begins(v *volume) time.Time {
	if v.byDefault() {
		return latest(cat.Since, cat.First)
	}
	return cat.Since
}

// overdueAt returns when a volume's snapshot counts as overdue: one interval, but at least leastSlack, after it
// should have been taken.
func (cat *catalog) overdueAt(v *volume) time.Time {
	every := v.policy.Every.D()
	due := cat.begins(v)
	if e := cat.first(func(e *entry) bool { return e.usable() && cat.ancestor(e) }); e != nil && e.asOf().Add(every).After(due) {
		due = e.asOf().Add(every)
	}
	return due.Add(max(every, leastSlack))
}

// due is a group of volumes that needs a snapshot now.
type due struct {
	group []*volume
	since time.Time // when the snapshot became due; zero if a user asked for it
}

// dueGroups returns the groups that need a snapshot now: manual requests first, and then the longest waiting. A
// group appears once for each of its volumes that is due.
func (s *syncPass) dueGroups(names []string) (all []due) {
	for _, name := range names {
		cat, v := s.controller.catalogs[name], s.volumes[name]
		asked, misleads := cat.snapshotAsked(), cat.misleads(v)
		wants := asked || misleads || v.scheduled()
		if !wants || !s.readable(v) || s.busy(name) {
			continue
		}
		// On the volume's own machine, a default snapshot would double the disk space, and save nothing from a failure.
		if v.byDefault() && !asked && !misleads && !cat.hasOtherMachine(v) {
			continue
		}
		if _, ok := s.chooseStore(cat, v); !ok {
			continue
		}
		if asked {
			all = append(all, due{group: v.group})
			continue
		}
		at := s.now
		if !misleads {
			at = cat.dueAt(v)
		}
		if !s.waitUntil(at) && !s.waitFor(&cat.Trouble) {
			all = append(all, due{v.group, at})
		}
	}
	slices.SortStableFunc(all, func(x, y due) int { return x.since.Compare(y.since) })
	return all
}

// readable reports whether a volume has data on an agent that answers. v may be nil.
func (s *syncPass) readable(v *volume) bool {
	return v != nil && v.HasData && s.answering(v.Home.Store()) != nil
}

// busy reports whether a volume is held or a step is running for it, so that no other step may begin; see
// invariant 1.
func (s *syncPass) busy(name string) bool {
	cat := s.controller.catalogs[name]
	return s.held[name] || cat != nil && cat.step != nil
}

// count adds a running step to the load of its agent and of the team.
func (s *syncPass) count(st *step) {
	for _, key := range []string{"", st.Agent.Agent} {
		if st.isDefault() {
			s.defaults[key]++
			continue
		}
		s.load[key]++
		s.upkeeps[key] += int(one(st.Step.Take == nil))
	}
}

// hasRoom reports whether the limits on running steps allow another step on an agent.
func (s *syncPass) hasRoom(a *Agent) bool {
	return s.load[""] < maxSteps && s.load[a.Agent] < maxStepsOnAgent
}

// take starts one Take for all volumes of a group, unless a volume is busy, a store is not ready, or too many
// steps are running. A scheduled snapshot also waits for the backoff after a failure, and for writers whose
// hooks can't run yet. The Take uses the shortest MaxPause of the group.
func (s *syncPass) take(group []*volume) {
	c, home := s.controller, s.answering(group[0].Home.Store())
	var names []string
	manual, starting, waits, misleads := false, false, false, false
	for _, v := range group {
		cat := c.catalogs[v.Name]
		if s.busy(v.Name) {
			return
		}
		names = append(names, v.Name)
		manual = manual || cat != nil && cat.snapshotAsked()
		waits = waits || cat != nil && s.waitFor(&cat.Trouble)
		starting = starting || v.Starting
		misleads = misleads || cat != nil && cat.misleads(v)
	}
	isDefault, hasRoom := group[0].byDefault() && !manual, s.hasRoom(home)
	if isDefault && !misleads { // A restore waits for the snapshot that records it.
		hasRoom = s.hasRoomForDefault(home)
	}
	if !hasRoom {
		return
	}
	if !manual && waits {
		return
	}
	if !manual && starting {
		s.waitUntil(s.now.Add(5 * time.Second))
		return
	}
	take := &volumes.Take{Consistency: volumes.Frozen, ReadBack: true, Hooks: c.cluster.Hooks(names), Default: isDefault}
	if why := c.whyNoTake(group, manual, len(take.Hooks)); why != "" {
		for _, name := range names {
			if cat := c.catalogs[name]; cat != nil {
				cat.endRequests(api.TakeSnapshot, why)
				cat.failTake(take, volumes.Other, why)
				s.waitFor(&cat.Trouble)
			}
		}
		return
	}
	for _, v := range group {
		store, ok := s.chooseStore(c.catalog(v.Name), v)
		if !ok {
			return
		}
		take.Volumes = append(take.Volumes, volumes.Repository{Store: store, Volume: v.Name})
		if v.scheduled() {
			take.MaxPause = min(cmp.Or(take.MaxPause, v.policy.MaxPause.D()), v.policy.MaxPause.D())
		}
	}
	take.MaxPause = cmp.Or(take.MaxPause, spec.DefaultMaxPause.D())
	if isDefault {
		take.Unless = c.unchangedFrom(group)
	}
	id := c.cluster.NewStepID()
	take.Point = pointOf(id, manual)
	for _, r := range take.Volumes {
		cat := c.catalogs[r.Volume]
		take.Descents = append(take.Descents, cat.nextDescent())
		for _, q := range cat.open(api.TakeSnapshot) {
			q.Point = take.Point
			cat.save()
		}
	}
	s.start(id, home, volumes.Step{Take: take})
}

// whyNoTake returns which limit a new snapshot of a group would exceed, or "". hooks is the number of hooks
// that it would run.
func (c *Controller) whyNoTake(group []*volume, manual bool, hooks int) string {
	const remove = "; remove some with `mezzo volumes snapshots rm`"
	isManual := func(e *entry) bool { return e.Manual && !e.Former && wanted(e) }
	switch {
	case len(group) > maxGroup:
		return fmt.Sprintf("its tasks tie %d volumes together, and one snapshot can have %d; "+
			"leave out the shared ones with `mezzo volumes protect --off`", len(group), maxGroup)
	case hooks > maxHooks:
		return fmt.Sprintf("%d of its writers have a hook, and one snapshot can run %d; remove a snapshot_hook", hooks, maxHooks)
	case c.entries+len(group) > maxTeamSnapshots:
		return fmt.Sprintf("the team has %d snapshots, which is the limit", c.entries) + remove
	}
	for _, v := range group {
		cat := c.catalogs[v.Name]
		switch {
		case cat == nil && len(c.catalogs) >= maxCatalogs:
			return fmt.Sprintf("%d volumes of the team have snapshots, which is the limit", maxCatalogs) + remove
		case cat == nil:
		case len(cat.entries) >= MaxSnapshots:
			return fmt.Sprintf("%s has %d snapshots, which is the limit", cat.currentName(), len(cat.entries)) + remove
		case manual && len(cat.all(isManual)) >= maxManual:
			return fmt.Sprintf("%s has %d manual snapshots, which is the limit, and retention never deletes those",
				cat.currentName(), maxManual) + remove
		}
	}
	return ""
}
