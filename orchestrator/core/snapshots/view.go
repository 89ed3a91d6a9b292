package snapshots

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

// show returns an entry as the API presents it.
func (cat *catalog) show(e *entry) api.Snapshot {
	store := cat.repository(e.Store).Store
	if a := cat.controller.view().answering(store); a != nil {
		store.Agent = a.Agent
	}
	var expires time.Time
	if d := cat.ending(e); d != nil {
		expires = d.Expires
	}
	return api.Snapshot{
		Snapshot: e.Snapshot, Volume: cat.name, Store: store, Where: where(store), State: e.State, Verified: e.Verified, Error: e.Error,
		Manual: e.Manual, Former: cat.former(e), Spared: e.Spared, Unproven: e.Unproven, Discarded: cat.discarded(e),
		Unreachable: !cat.reachable(e), SameMachine: sameMachine(store, cat.volume()), Confirmed: e.Confirmed, Expires: expires,
	}
}

// Newest returns the "latest" snapshot of a volume, which a restore uses unless the user names another. That is
// the snapshot with the highest sequence number that the present volume descends from, that is neither damaged
// nor being deleted, and whose store can be reached. If there is none, Newest falls back to a snapshot of a
// former volume with the same name, and the result's Former is set. It never returns a snapshot that a restore
// has discarded. The package documentation gives an example.
//
// Newest returns false if no snapshot qualifies. While Scans is true, a newer snapshot may still be found.
func (c *Controller) Newest(volume string) (api.Snapshot, bool) {
	if cat := c.catalogs[volume]; cat != nil {
		fits := func(e *entry) bool { return e.usable() && cat.reachable(e) && !cat.discarded(e) }
		if e := cmp.Or(cat.first(func(e *entry) bool { return fits(e) && !cat.former(e) }), cat.first(fits)); e != nil {
			return cat.show(e), true
		}
	}
	return api.Snapshot{}, false
}

// TakenAt returns when a snapshot began or was last confirmed, or the zero time if it is unknown. The time comes from the
// leader's clock, which an agent can't falsify. Only for a snapshot that a List found is it the time that the
// agent recorded.
func (c *Controller) TakenAt(volume, id string) time.Time {
	if cat := c.catalogs[volume]; cat != nil {
		if e := cat.entry(id); e != nil {
			return e.asOf()
		}
	}
	return time.Time{}
}

// MarkOf returns the state.Mark of a snapshot, which tells which migrations its data may lack. It returns 0 if
// the mark is unknown.
func (c *Controller) MarkOf(volume, id string) int64 {
	if cat := c.catalogs[volume]; cat != nil {
		if e := cat.entry(id); e != nil {
			return e.Mark
		}
	}
	return 0
}

// Scans reports whether the Controller is still looking for snapshots of a volume in reachable stores, so that
// Newest may soon return a newer one. It is false while the cluster is paused.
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

// Find returns the snapshot of a volume whose ID is id or begins with id. Unlike Newest, it also returns
// damaged, unreachable and discarded snapshots.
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

// AtPoint returns the snapshots that one Take made of a group, sorted by volume. point is their common Point.
// It omits snapshots that are being deleted.
func (c *Controller) AtPoint(point string) (all []api.Snapshot) {
	for _, name := range sorted.Keys(c.catalogs) {
		cat := c.catalogs[name]
		if e := cat.first(func(e *entry) bool { return e.Point == point && wanted(e) }); e != nil {
			all = append(all, cat.show(e))
		}
	}
	return all
}

// Has reports whether the catalog of a volume contains any snapshot, even one that can't be restored.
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

// Catalogue returns the policies, snapshots and requests of the named volumes, or of all volumes if names is
// empty. The caller fills in the result's Team.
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

// Protection returns how well snapshots protect a volume: its policy, its last good snapshot, the running step,
// the latest failure, and a verdict. The verdict considers only snapshots; volumemove.Mover.CheckRecoveries
// also checks that a recovery would succeed.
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
		// A drain does not wait for default snapshots, so a machine that is gone for good may have some.
		matters := func(e *entry) bool { return !e.Default || c.reachable(r.Store) }
		if t.Count == 0 && slices.ContainsFunc(cat.in(r), matters) {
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

// judge returns the protection state of a volume, and a message that explains it. A volume is Protected if it
// has a schedule and a safe snapshot that is not overdue. newest is the newest good snapshot that the volume
// descends from, and safe is the newest such snapshot for which catalog.safe is true. v, safe and newest may
// each be nil.
func (cat *catalog) judge(v *volume, safe, newest *entry) (api.ProtectionState, string) {
	switch {
	case v == nil:
		return api.Off, "no volume has this name now"
	case v.policy == nil:
		return api.Pending, "its snapshots begin when all masters and agents have been upgraded"
	case v.policy.Off:
		return api.Off, "its snapshots are turned off; run `mezzo volumes protect " + cat.currentName() + "`"
	case !v.HasData && newest == nil:
		return api.Pending, "it has no data yet"
	case cat.controller.catalogs[cat.name] == nil && len(cat.controller.catalogs) >= maxCatalogs:
		return api.Overdue, cat.controller.whyNoTake(v.group, false, 0)
	}
	now, every := cat.now(), v.policy.Every.D()
	late := !cat.Since.IsZero() && !now.Before(cat.overdueAt(v))
	fresh := safe != nil && now.Sub(safe.asOf()) < every+max(every, leastSlack)
	if v.byDefault() && !fresh {
		if state, why := cat.obstacle(v); state != "" {
			return state, why
		}
	}
	why := cmp.Or(cat.controller.whyNotNow(cat.name), cat.Trouble.Error)
	if why == "" && cat.controller.view().held[cat.name] {
		why = "a move or a restore is in progress"
	}
	present := cat.first(func(e *entry) bool { return wanted(e) && cat.ancestor(e) })
	predatesSchedule := newest != nil && newest == safe && newest.asOf().Before(cat.Since)
	switch {
	case fresh:
		return api.Protected, ""
	case late && newest == nil && present == nil:
		return api.Overdue, "it has no snapshot yet: " + cmp.Or(why, "the first one is in progress")
	case late && newest != nil:
		return api.Overdue, fmt.Sprintf("its last good snapshot is %s old: %s", age(now, newest), cmp.Or(why, "the next one is in progress"))
	case present == nil && v.byDefault():
		return api.Pending, cmp.Or(why, "its first snapshot is coming soon")
	case present == nil || predatesSchedule:
		return api.Pending, cmp.Or(why, "its first snapshot on this schedule is in progress")
	case present.State != api.Good:
		return api.AtRisk, fmt.Sprintf("its newest snapshot is %s; %s", present.State, cmp.Or(why, "mezzo verifies or replaces it"))
	case !cat.reachable(present):
		return api.AtRisk, fmt.Sprintf("its snapshots are in %s, which can't be reached; %s", where(cat.repository(present.Store).Store),
			cmp.Or(why, "the next one goes elsewhere"))
	case cat.safe(present):
		return api.AtRisk, fmt.Sprintf("its last good snapshot is %s old: %s", age(now, present), cmp.Or(why, "the next one is in progress"))
	}
	const exposed = "its snapshots are on its own machine, and would be lost with it; "
	if cat.hasOtherMachine(v) {
		return api.AtRisk, exposed + cmp.Or(why, "the next one goes elsewhere")
	}
	return api.AtRisk, exposed + "an admin can add a machine, or run `mezzo admin repository set`"
}

func age(now time.Time, e *entry) string {
	return spec.Duration(now.Sub(e.asOf()).Truncate(time.Minute)).Short()
}
