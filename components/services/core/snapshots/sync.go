package snapshots

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

const (
	// syncInterval is the least time between two sync passes for changes of the cluster.
	syncInterval = time.Second
	// With at most fewCatalogs catalogs, a sync pass runs at once after the end of each step.
	fewCatalogs = 50
	// maxSteps limits the steps of one team, and maxStepsOnAgent those on one agent. At most half of them are upkeep.
	maxSteps        = 16
	maxStepsOnAgent = 2
	// MaxGroup limits the volumes of one Take, and maxHooks its hooks.
	MaxGroup = 64
	maxHooks = 64
	// leastSlack is the least time by which a snapshot may be late before it is overdue.
	leastSlack = 2 * time.Minute
)

// Flush starts the steps that are due, and returns when it wants to be called again. Zero means never. The agents must be known.
func (k *Controller) Flush() (wake time.Time) {
	if k.suspended || k.fallback == nil && len(k.rules.byKey)+len(k.catalogs) == 0 {
		return time.Time{}
	}
	now := k.cluster.Now()
	wake = k.wake
	if k.changed {
		wake = timers.Earliest(wake, k.synced.Add(syncInterval))
	}
	if !k.synced.IsZero() && !now.Before(k.synced) && (wake.IsZero() || now.Before(wake)) {
		return wake
	}
	k.seen = nil
	s := &syncPass{controller: k, clusterView: k.look(), now: now, load: map[string]int{}, upkeeps: map[string]int{}}
	s.run()
	k.changed, k.synced, k.wake = false, now, s.wake
	return k.wake
}

// syncPass is one visit of all catalogs.
type syncPass struct {
	*clusterView
	controller *Controller
	now    time.Time
	wake   time.Time // the earliest time at which something is due

	load, upkeeps map[string]int   // the running steps, and those other than Takes, by agent ID; "" has the sums
	bytes         map[string]int64 // see stored
}

// waitUntil reports whether a time is still to come, and then asks for a sync pass at that time.
func (s *syncPass) waitUntil(t time.Time) bool {
	if !t.After(s.now) {
		return false
	}
	s.wake = timers.Earliest(s.wake, t)
	return true
}

func (s *syncPass) waitFor(t *trouble) bool { return t.waits(s.now) && s.waitUntil(t.Retry) }

func (s *syncPass) run() {
	k := s.controller
	for _, name := range s.names {
		if v := s.volumes[name]; v.scheduled() && v.HasData && len(k.catalogs) < MaxCatalogs {
			k.catalog(name)
		}
	}
	if k.paused {
		s.distrust()
		return
	}
	k.dropRules(s.clusterView)
	s.extendSearch()
	names := sorted.Keys(k.catalogs)
	for _, name := range names {
		if s.mustPause() {
			return
		}
		s.review(k.catalogs[name])
	}
	for _, id := range sorted.Keys(k.steps) {
		s.count(k.steps[id])
		if !k.resumed {
			k.cluster.Start(id, k.steps[id].Agent, k.steps[id].Step)
		}
	}
	k.resumed = true
	// A volume whose snapshots take longer than their interval must still get its upkeep.
	for _, name := range names {
		if b := k.catalogs[name]; b.tookLast && !b.snapshotAsked() {
			s.upkeep(b)
		}
	}
	for _, d := range s.dueGroups(names) {
		s.take(d.group)
	}
	for _, name := range names {
		if s.mustPause() {
			return
		}
		b := k.catalogs[name]
		s.upkeep(b)
		s.reconcileRequests(b)
		if v := s.volumes[name]; b.blank() && (v == nil || b.Policy == nil && (!v.scheduled() || !v.HasData)) {
			b.drop()
		}
	}
}

// mustPause reports whether the commit is full, and then asks for another sync pass at once.
func (s *syncPass) mustPause() bool {
	if s.controller.cluster.Full() {
		s.wake = s.now
	}
	return s.controller.cluster.Full()
}

// distrust prepares for the end of the pause after a restore. The lost masters went on after the backup, so the backup's
// steps are over, and any store may have more snapshots, or fewer.
func (s *syncPass) distrust() {
	k := s.controller
	for _, id := range sorted.Keys(k.steps) {
		k.cancel(k.steps[id])
	}
	if k.search == nil || !k.search.Until.IsZero() {
		k.setSearch(&search{})
	}
	for _, name := range sorted.Keys(k.catalogs) {
		if b := k.catalogs[name]; !b.Scan {
			b.Scan = true
			b.endRequests("", "the masters were restored from a backup")
			b.save()
		}
	}
}

// blank reports whether the catalog has nothing but a policy.
func (b *catalog) blank() bool {
	return len(b.Repositories)+len(b.Requests) == 0 && !b.Scan && !b.Searches && b.step == nil
}

// review brings a catalog up to date with its volume and the agents.
func (s *syncPass) review(b *catalog) {
	v := s.volumes[b.name]
	if v != nil && !v.Created.Equal(b.Created) {
		b.beginVolume(v.Created)
	}
	if runs := v.scheduled() && v.HasData; runs == b.Since.IsZero() || b.Since.After(s.now) {
		b.Since = time.Time{}
		if runs {
			b.Since = s.now
		} else {
			b.Trouble, b.Soon = trouble{}, false
		}
		b.save()
	}
	if b.step != nil && b.step.Step.Take != nil && (v == nil || keyOf(v.Home.Store()) != keyOf(b.step.Agent.Store())) {
		s.controller.cancel(b.step)
	}
	maps.DeleteFunc(b.Avoid, func(_ string, until time.Time) bool { return !until.After(s.now) })
	for i, e := range b.entries { // The clock was set back. A new snapshot must still be the newest.
		if latest := s.now.Add(-time.Duration(i)); e.Taken.After(latest) {
			e.Dated, e.Taken = cmp.Or(e.Dated, e.Taken), latest
			b.saveEntry(e)
		}
	}
	if b.Scan {
		b.Scan, b.Searches, b.Asked = false, true, 0
		b.scan("")
		for _, r := range b.Repositories {
			r.Owed = true
		}
	}
	s.continueSearch(b)
	for _, r := range b.Repositories {
		if r.Store.S3 != "" && keyOf(r.Store) == b.Current && r.Store.S3 != s.controller.bucket { // It may have been forgotten too.
			b.Current, r.Listed = "", false
			b.save()
		}
		if a := s.answering(r.Store); a != nil && a.Agent != r.Store.Agent { // Its disk may be new too.
			r.Store.Agent, r.Listed = a.Agent, false
			b.save()
		}
	}
	if v.scheduled() && v.HasData {
		if !s.held[b.name] {
			b.retain(v.policy)
		}
		late := !s.waitUntil(b.overdueAt(v))
		if late && !b.late {
			s.controller.report(api.SeverityWarning, b.name, "the snapshot of %s is overdue", b.name)
		}
		b.late = late
	}
}

// beginVolume records that another volume has the catalog's name now. Retention leaves the snapshots of the earlier one alone.
func (b *catalog) beginVolume(created time.Time) {
	if b.step != nil && b.step.Step.Take != nil {
		b.controller.cancel(b.step)
	}
	for _, e := range b.all(func(e *entry) bool { return !e.Former }) {
		e.Former = true
		b.saveEntry(e)
	}
	b.Created, b.Since, b.Trouble = created, time.Time{}, trouble{}
	b.save()
}

// dueAt returns when the next scheduled snapshot is due. That is at once if the current store has none.
//
// The times of a schedule are Every apart, at an offset that follows from the name of the group. So the snapshots of many
// volumes spread, and a late one does not shift those after it.
func (b *catalog) dueAt(v *volume) time.Time {
	last := b.first(func(e *entry) bool { return e.usable() && !e.Former && e.Store == b.Current })
	if last == nil || b.Soon {
		return b.Since
	}
	every := v.policy.Every.D()
	offset := time.Duration(hash(v.group[0].Name) % uint64(every)).Truncate(time.Second)
	return last.Taken.Add(every/2 - offset).Truncate(every).Add(every + offset)
}

// overdueAt returns when the volume will have missed a whole interval.
func (b *catalog) overdueAt(v *volume) time.Time {
	every := v.policy.Every.D()
	due := b.Since
	if e := b.first(func(e *entry) bool { return e.usable() && !e.Former }); e != nil && e.Taken.Add(every).After(due) {
		due = e.Taken.Add(every)
	}
	return due.Add(max(every, leastSlack))
}

// due is a group that wants a snapshot.
type due struct {
	group []*volume
	since time.Time // zero if a user waits
}

// dueGroups returns the groups that want a snapshot now, the most urgent first.
func (s *syncPass) dueGroups(names []string) (all []due) {
	for _, name := range names {
		b, v := s.controller.catalogs[name], s.volumes[name]
		asked := b.snapshotAsked()
		if v == nil || !v.HasData || !v.scheduled() && !asked || b.step != nil || s.held[name] || s.answering(v.Home.Store()) == nil {
			continue
		}
		if _, ok := s.chooseStore(b, v); !ok {
			continue
		}
		if asked {
			all = append(all, due{group: v.group})
		} else if at := b.dueAt(v); !s.waitUntil(at) && !s.waitFor(&b.Trouble) {
			all = append(all, due{v.group, at})
		}
	}
	slices.SortStableFunc(all, func(a, b due) int { return a.since.Compare(b.since) })
	return all
}

func (s *syncPass) count(st *step) {
	for _, key := range []string{"", st.Agent.Agent} {
		s.load[key]++
		s.upkeeps[key] += int(one(st.Step.Take == nil))
	}
}

func (s *syncPass) hasRoom(a *Agent) bool {
	return s.load[""] < maxSteps && s.load[a.Agent] < maxStepsOnAgent
}

// take begins a snapshot of a group, unless one of its volumes is busy.
func (s *syncPass) take(group []*volume) {
	k, home := s.controller, s.answering(group[0].Home.Store())
	if !s.hasRoom(home) {
		return
	}
	var names []string
	manual, starting, waits := false, false, false
	for _, v := range group {
		b := k.catalogs[v.Name]
		if s.held[v.Name] || b != nil && b.step != nil {
			return
		}
		names = append(names, v.Name)
		manual = manual || b != nil && b.snapshotAsked()
		waits = waits || b != nil && s.waitFor(&b.Trouble)
		starting = starting || v.Starting
	}
	if !manual && (waits || starting && s.waitUntil(s.now.Add(5*time.Second))) {
		return
	}
	take := &volumes.Take{Consistency: volumes.Frozen, ReadBack: true, Hooks: k.cluster.Hooks(names)}
	if why := k.whyNoTake(group, manual, len(take.Hooks)); why != "" {
		for _, name := range names {
			if b := k.catalogs[name]; b != nil {
				b.endRequests(api.TakeSnapshot, why)
				b.failTake(volumes.Other, why)
				s.waitFor(&b.Trouble)
			}
		}
		return
	}
	for _, v := range group {
		store, ok := s.chooseStore(k.catalog(v.Name), v)
		if !ok {
			return
		}
		take.Volumes = append(take.Volumes, volumes.Repository{Store: store, Volume: v.Name})
		if v.scheduled() {
			take.MaxPause = min(cmp.Or(take.MaxPause, v.policy.MaxPause.D()), v.policy.MaxPause.D())
		}
	}
	take.MaxPause = cmp.Or(take.MaxPause, spec.DefaultMaxPause.D())
	id := k.cluster.NewStepID()
	take.Point = pointOf(id, manual)
	for _, r := range take.Volumes {
		b := k.catalogs[r.Volume]
		b.addRepository(r.Store)
		for _, q := range b.open(api.TakeSnapshot) {
			q.Point = take.Point
			b.save()
		}
	}
	s.start(id, home, volumes.Step{Take: take})
}

// whyNoTake returns which bound a snapshot of a group would exceed, or "".
func (k *Controller) whyNoTake(group []*volume, manual bool, hooks int) string {
	const remove = "; remove some with `mezzo volumes snapshots rm`"
	switch {
	case len(group) > MaxGroup:
		return fmt.Sprintf("its tasks tie %d volumes together, and one snapshot can have %d; "+
			"leave out the shared ones with `mezzo volumes unprotect`", len(group), MaxGroup)
	case hooks > maxHooks:
		return fmt.Sprintf("%d of its writers have a hook, and one snapshot can run %d; remove a snapshot_hook", hooks, maxHooks)
	case k.entries+len(group) > MaxCatalogue:
		return fmt.Sprintf("the team has %d snapshots, which is the limit", k.entries) + remove
	}
	for _, v := range group {
		b := k.catalogs[v.Name]
		switch {
		case b == nil && len(k.catalogs) >= MaxCatalogs:
			return fmt.Sprintf("%d volumes of the team have snapshots, which is the limit", MaxCatalogs) + remove
		case b == nil:
		case len(b.entries) >= MaxSnapshots:
			return fmt.Sprintf("%s has %d snapshots, which is the limit", v.Name, len(b.entries)) + remove
		case manual && len(b.all(func(e *entry) bool { return e.Manual && !e.Former && e.State != api.Deleting })) >= MaxManual:
			return fmt.Sprintf("%s has %d manual snapshots, which is the limit, and retention never deletes those", v.Name, MaxManual) + remove
		}
	}
	return ""
}
