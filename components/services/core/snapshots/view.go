package snapshots

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

func (cat *catalog) show(e *entry) api.Snapshot {
	store := cat.repository(e.Store).Store
	if a := cat.controller.view().answering(store); a != nil {
		store.Agent = a.Agent
	}
	return api.Snapshot{
		Snapshot: e.Snapshot, Volume: cat.name, Store: store, Where: where(store), State: e.State, Verified: e.Verified, Error: e.Error,
		Manual: e.Manual, Former: cat.former(e), Spared: e.Spared, Unproven: e.Unproven, Discarded: cat.discarded(e),
		Unreachable: !cat.reachable(e), SameMachine: sameMachine(store, cat.volume()),
	}
}

// Newest returns the latest snapshot that a volume descends from, is not known to be damaged, and whose store can be reached. If
// there is none, it returns such a snapshot of an earlier volume with the name. It never returns a discarded one.
func (c *Controller) Newest(volume string) (api.Snapshot, bool) {
	if cat := c.catalogs[volume]; cat != nil {
		fits := func(e *entry) bool { return e.usable() && cat.reachable(e) && !cat.discarded(e) }
		if e := cmp.Or(cat.first(func(e *entry) bool { return fits(e) && !cat.former(e) }), cat.first(fits)); e != nil {
			return cat.show(e), true
		}
	}
	return api.Snapshot{}, false
}

// TakenAt returns when a snapshot of a volume began by the leader's clock, which its agent can't falsify. The result is zero if
// the snapshot is unknown.
func (c *Controller) TakenAt(volume, id string) time.Time {
	if cat := c.catalogs[volume]; cat != nil {
		if e := cat.entry(id); e != nil {
			return e.Taken
		}
	}
	return time.Time{}
}

// MarkOf returns the state.Mark of a snapshot. It is 0 if that is unknown.
func (c *Controller) MarkOf(volume, id string) int64 {
	if cat := c.catalogs[volume]; cat != nil {
		if e := cat.entry(id); e != nil {
			return e.Mark
		}
	}
	return 0
}

// Scans reports whether a scan is under way, so that Newest may soon have a newer result.
func (c *Controller) Scans(volume string) bool {
	cat := c.catalogs[volume]
	if cat == nil || c.paused {
		return false
	}
	pending := func(r *repository) bool { return r.Sought && !r.Listed && c.reachable(r.Store) }
	return cat.Scan || slices.ContainsFunc(cat.Repositories, pending)
}

// Sought returns the sorted names for which Scans is true.
func (c *Controller) Sought() []string {
	return slices.DeleteFunc(sorted.Keys(c.catalogs), func(name string) bool { return !c.Scans(name) })
}

// Find returns the snapshot of a volume whose ID begins with a text, in any state.
//
// Errors: errs.NotFound; errs.Invalid if several match.
func (c *Controller) Find(volume, id string) (api.Snapshot, error) {
	cat := c.catalogs[volume]
	if cat == nil {
		return api.Snapshot{}, c.noSnapshots(volume)
	}
	e, err := cat.find(id)
	if err != nil {
		return api.Snapshot{}, err
	}
	return cat.show(e), nil
}

// AtPoint returns the snapshots of one point in time that are not being deleted, sorted by volume.
func (c *Controller) AtPoint(point string) (all []api.Snapshot) {
	for _, name := range sorted.Keys(c.catalogs) {
		cat := c.catalogs[name]
		if e := cat.first(func(e *entry) bool { return e.Point == point && wanted(e) }); e != nil {
			all = append(all, cat.show(e))
		}
	}
	return all
}

// Has reports whether a volume has snapshots.
func (c *Controller) Has(volume string) bool {
	return c.catalogs[volume] != nil && len(c.catalogs[volume].entries) > 0
}

// Snapshots returns all snapshots of a volume, the newest first.
func (c *Controller) Snapshots(volume string) []api.Snapshot {
	all := []api.Snapshot{}
	if cat := c.catalogs[volume]; cat != nil {
		for _, e := range cat.entries {
			all = append(all, cat.show(e))
		}
	}
	return all
}

// Catalogue returns the policies and snapshots of some volumes, or of all if names is empty. The result has no Team.
func (c *Controller) Catalogue(names ...string) api.Catalogue {
	c.seen = nil
	s, out := c.view(), api.Catalogue{Default: c.fallback, Volumes: []api.VolumeSnapshots{}}
	if len(names) == 0 {
		names, out.Warnings = slices.Concat(s.names, c.Owned(), c.Sought()), c.Unlisted()
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		cat := c.catalogs[name]
		if cat == nil && s.volumes[name] == nil {
			continue
		}
		v := api.VolumeSnapshots{Name: name, Removed: s.volumes[name] == nil, Protection: c.Protection(name), Snapshots: c.Snapshots(name)}
		v.Scanning = c.Scans(name)
		for _, q := range cmp.Or(cat, &catalog{}).Requests {
			v.Requests = append(v.Requests, q.SnapshotRequest)
		}
		out.Volumes = append(out.Volumes, v)
	}
	return out
}

// Protection returns the state of a volume's protection.
func (c *Controller) Protection(name string) api.Protection {
	v := c.view().volumes[name]
	cat := cmp.Or(c.catalogs[name], &catalog{controller: c, name: name})
	var p api.Protection
	if v != nil {
		p.Policy, p.Source = v.policy, v.source
	}
	good := func(e *entry) bool { return e.State == api.Good && cat.ancestor(e) }
	safe := cat.first(func(e *entry) bool { return good(e) && cat.safe(e) })
	newest := cat.first(good)
	if e := cmp.Or(safe, newest); e != nil {
		p.Last = new(cat.show(e))
	}
	p.Count = len(cat.all(wanted))
	p.Damaged = len(cat.all(func(e *entry) bool { return e.State == api.Damaged }))
	t := cat.Trouble
	for _, r := range cat.Repositories {
		if t.Count == 0 && len(cat.in(r)) > 0 {
			t = r.Trouble
		}
	}
	p.Error, p.Failure, p.Failed = t.Error, t.Failure, t.Time
	if st := cat.step; st != nil {
		p.Activity = &api.Activity{
			Step: nameOf(st.Step), Phase: st.progress.Phase, Started: st.Started,
			DoneBytes: st.progress.DoneBytes, TotalBytes: st.progress.TotalBytes,
		}
	}
	if v.scheduled() && !cat.Since.IsZero() {
		p.Next = cat.dueAt(v)
		if cat.Trouble.Retry.After(p.Next) {
			p.Next = cat.Trouble.Retry
		}
	}
	p.State, p.Message = cat.judge(v, safe, newest)
	return p
}

func nameOf(s volumes.Step) string {
	switch {
	case s.Take != nil:
		return "snapshot"
	case s.Verify != nil:
		return "verify"
	case s.List != nil:
		return "scan"
	case s.Copy != nil:
		return "move"
	}
	return "delete"
}

// judge returns the state of a volume, which may be nil. newest is its newest good snapshot, and safe is the newest that
// is also safe. Both may be nil.
func (cat *catalog) judge(v *volume, safe, newest *entry) (api.ProtectionState, string) {
	switch {
	case v == nil:
		return api.Unprotected, "no volume has this name now"
	case v.policy == nil:
		return api.Unprotected, "it has no schedule of snapshots; run `mezzo volumes protect " + cat.currentName() + "`"
	case v.policy.Off:
		return api.Unprotected, "its snapshots are turned off; run `mezzo volumes protect " + cat.currentName() + "`"
	case !v.HasData && newest == nil:
		return api.Pending, "it has no data yet"
	case cat.controller.catalogs[cat.name] == nil && len(cat.controller.catalogs) >= maxCatalogs:
		return api.Overdue, cat.controller.whyNoTake(v.group, false, 0)
	}
	now, every := cat.now(), v.policy.Every.D()
	late := !cat.Since.IsZero() && !now.Before(cat.overdueAt(v))
	fresh := safe != nil && now.Sub(safe.Taken) < every+max(every, leastSlack)
	why := cmp.Or(cat.controller.whyNotNow(cat.name), cat.Trouble.Error)
	if why == "" && cat.controller.view().held[cat.name] {
		why = "a move or a restore is under way"
	}
	present := cat.first(func(e *entry) bool { return wanted(e) && cat.ancestor(e) })
	predatesSchedule := newest != nil && newest == safe && newest.Taken.Before(cat.Since)
	switch {
	case fresh:
		return api.Protected, ""
	case late && newest == nil && present == nil:
		return api.Overdue, "it has no snapshot yet: " + cmp.Or(why, "the first one is under way")
	case late && newest != nil:
		return api.Overdue, fmt.Sprintf("its last good snapshot is %s old: %s", age(now, newest), cmp.Or(why, "the next one is under way"))
	case present == nil || predatesSchedule:
		return api.Pending, cmp.Or(why, "its first snapshot on this schedule is under way")
	case present.State != api.Good:
		return api.AtRisk, fmt.Sprintf("its newest snapshot is %s; %s", present.State, cmp.Or(why, "mezzo verifies or replaces it"))
	case !cat.reachable(present):
		return api.AtRisk, fmt.Sprintf("its snapshots are in %s, which can't be reached; %s", where(cat.repository(present.Store).Store),
			cmp.Or(why, "the next one goes elsewhere"))
	case cat.safe(present):
		return api.AtRisk, fmt.Sprintf("its last good snapshot is %s old: %s", age(now, present), cmp.Or(why, "the next one is under way"))
	}
	const exposed = "its snapshots are on its own machine, and would be lost with it; "
	better := func(a Agent) bool { return cat.rank(&a, v) < own }
	if cat.controller.bucket != "" || slices.ContainsFunc(cat.controller.view().agents, better) {
		return api.AtRisk, exposed + cmp.Or(why, "the next one goes elsewhere")
	}
	return api.AtRisk, exposed + "add a machine, or run `mezzo repository set`"
}

func age(now time.Time, e *entry) string {
	return spec.Duration(now.Sub(e.Taken).Truncate(time.Minute)).Short()
}
