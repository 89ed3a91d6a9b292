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

func (b *catalog) show(e *entry) api.Snapshot {
	store := b.repository(e.Store).Store
	if a := b.controller.look().answering(store); a != nil {
		store.Agent = a.Agent
	}
	return api.Snapshot{
		Snapshot: e.Snapshot, Volume: b.name, Store: store, Where: where(store), State: e.State, Verified: e.Verified, Error: e.Error,
		Manual: e.Manual, Former: e.Former || b.replaced(), Unreachable: !b.reachable(e),
		SameMachine: sameMachine(store, b.controller.look().volumes[b.name]),
	}
}

// replaced reports whether another volume has the catalog's name, and no sync pass has recorded that yet.
func (b *catalog) replaced() bool {
	v := b.controller.look().volumes[b.name]
	return v != nil && !v.Created.Equal(b.Created)
}

// Newest returns the newest snapshot of a volume that is not known to be damaged, and whose store can be reached.
func (k *Controller) Newest(volume string) (api.Snapshot, bool) {
	if b := k.catalogs[volume]; b != nil {
		if e := b.first(func(e *entry) bool { return e.usable() && b.reachable(e) }); e != nil {
			return b.show(e), true
		}
	}
	return api.Snapshot{}, false
}

// TakenAt returns when a snapshot of a volume began by the leader's clock, which its agent can't falsify. The result is zero if
// the snapshot is unknown.
func (k *Controller) TakenAt(volume, id string) time.Time {
	if b := k.catalogs[volume]; b != nil {
		if e := b.first(func(e *entry) bool { return e.ID == id }); e != nil {
			return e.Taken
		}
	}
	return time.Time{}
}

// Scans reports whether a scan is under way, so that Newest may soon have a newer result.
func (k *Controller) Scans(volume string) bool {
	b := k.catalogs[volume]
	if b == nil || k.paused {
		return false
	}
	return b.Scan || slices.ContainsFunc(b.Repositories, func(r *repository) bool { return r.Sought && !r.Listed && k.reachable(r.Store) })
}

// Find returns the snapshot of a volume whose ID begins with a text, in any state.
//
// Errors: errs.NotFound; errs.Invalid if several match.
func (k *Controller) Find(volume, id string) (api.Snapshot, error) {
	b := k.catalogs[volume]
	if b == nil {
		return api.Snapshot{}, noSnapshots(volume)
	}
	e, err := b.find(id)
	if err != nil {
		return api.Snapshot{}, err
	}
	return b.show(e), nil
}

// AtPoint returns the snapshots of one point in time that are not being deleted, sorted by volume.
func (k *Controller) AtPoint(point string) (all []api.Snapshot) {
	for _, name := range sorted.Keys(k.catalogs) {
		b := k.catalogs[name]
		if e := b.first(func(e *entry) bool { return e.Point == point && wanted(e) }); e != nil {
			all = append(all, b.show(e))
		}
	}
	return all
}

// Snapshots returns all snapshots of a volume, the newest first.
func (k *Controller) Snapshots(volume string) []api.Snapshot {
	all := []api.Snapshot{}
	if b := k.catalogs[volume]; b != nil {
		for _, e := range b.entries {
			all = append(all, b.show(e))
		}
	}
	return all
}

// Catalogue returns the policies and snapshots of some volumes, or of all if names is empty. The result has no Team.
func (k *Controller) Catalogue(names ...string) api.Catalogue {
	k.seen = nil
	s, out := k.look(), api.Catalogue{Default: k.fallback, Volumes: []api.VolumeSnapshots{}}
	if len(names) == 0 {
		names = slices.Concat(s.names, k.Owned())
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		b := k.catalogs[name]
		if b == nil && s.volumes[name] == nil {
			continue
		}
		v := api.VolumeSnapshots{Name: name, Removed: s.volumes[name] == nil, Protection: k.Protection(name), Snapshots: k.Snapshots(name)}
		for _, q := range cmp.Or(b, &catalog{}).Requests {
			v.Requests = append(v.Requests, q.SnapshotRequest)
		}
		out.Volumes = append(out.Volumes, v)
	}
	return out
}

// Protection returns the state of a volume's protection.
func (k *Controller) Protection(name string) api.Protection {
	v := k.look().volumes[name]
	b := cmp.Or(k.catalogs[name], &catalog{controller: k, name: name})
	var p api.Protection
	if v != nil {
		p.Policy, p.Source = v.policy, v.source
	}
	good := func(e *entry) bool { return e.State == api.Good && !e.Former && !b.replaced() }
	safe := b.first(func(e *entry) bool { return good(e) && b.safe(e) })
	newest := b.first(good)
	if e := cmp.Or(safe, newest); e != nil {
		p.Last = new(b.show(e))
	}
	p.Count = len(b.all(wanted))
	p.Damaged = len(b.all(func(e *entry) bool { return e.State == api.Damaged }))
	t := b.Trouble
	for _, r := range b.Repositories {
		if t.Count == 0 && len(b.in(r)) > 0 {
			t = r.Trouble
		}
	}
	p.Error, p.Failure, p.Failed = t.Error, t.Failure, t.Time
	if st := b.step; st != nil {
		p.Activity = &api.Activity{
			Step: nameOf(st.Step), Phase: st.progress.Phase, Started: st.Started,
			DoneBytes: st.progress.DoneBytes, TotalBytes: st.progress.TotalBytes,
		}
	}
	if v.scheduled() && !b.Since.IsZero() {
		p.Next = b.dueAt(v)
		if b.Trouble.Retry.After(p.Next) {
			p.Next = b.Trouble.Retry
		}
	}
	p.State, p.Message = b.judge(v, safe, newest)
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
	}
	return "delete"
}

// judge returns the state of a volume, which may be nil. newest is its newest good snapshot, and safe is the newest that
// is also safe. Both may be nil.
func (b *catalog) judge(v *volume, safe, newest *entry) (api.ProtectionState, string) {
	switch {
	case v == nil:
		return api.Unprotected, "no volume has this name now"
	case v.policy == nil:
		return api.Unprotected, "it has no schedule of snapshots; run `mezzo volumes protect " + b.name + "`"
	case v.policy.Off:
		return api.Unprotected, "its snapshots are turned off; run `mezzo volumes protect " + b.name + "`"
	case !v.HasData && newest == nil:
		return api.Pending, "it has no data yet"
	case b.controller.catalogs[b.name] == nil && len(b.controller.catalogs) >= MaxCatalogs:
		return api.Overdue, b.controller.whyNoTake(v.group, false, 0)
	}
	now, every := b.now(), v.policy.Every.D()
	late := !b.Since.IsZero() && !now.Before(b.overdueAt(v))
	fresh := safe != nil && now.Sub(safe.Taken) < every+max(every, leastSlack)
	why := cmp.Or(b.controller.whyNotNow(b.name), b.Trouble.Error)
	if why == "" && b.controller.look().held[b.name] {
		why = "a move or a restore is under way"
	}
	present := b.first(func(e *entry) bool { return wanted(e) && !e.Former && !b.replaced() })
	switch {
	case fresh:
		return api.Protected, ""
	case late && newest == nil && present == nil:
		return api.Overdue, "it has no snapshot yet: " + cmp.Or(why, "the first one is under way")
	case late && newest != nil:
		return api.Overdue, fmt.Sprintf("its last good snapshot is %s old: %s", age(now, newest), cmp.Or(why, "the next one is under way"))
	case present == nil || newest != nil && newest == safe && newest.Taken.Before(b.Since):
		return api.Pending, cmp.Or(why, "its first snapshot on this schedule is under way")
	case present.State != api.Good:
		return api.AtRisk, fmt.Sprintf("its newest snapshot is %s; %s", present.State, cmp.Or(why, "mezzo verifies or replaces it"))
	case !b.reachable(present):
		return api.AtRisk, fmt.Sprintf("its snapshots are in %s, which can't be reached; %s", where(b.repository(present.Store).Store),
			cmp.Or(why, "the next one goes elsewhere"))
	case b.safe(present):
		return api.AtRisk, fmt.Sprintf("its last good snapshot is %s old: %s", age(now, present), cmp.Or(why, "the next one is under way"))
	}
	const exposed = "its snapshots are on its own machine, and would be lost with it; "
	if b.controller.bucket != "" || slices.ContainsFunc(b.controller.look().agents, func(a Agent) bool { return b.rank(&a, v) < own }) {
		return api.AtRisk, exposed + cmp.Or(why, "the next one goes elsewhere")
	}
	return api.AtRisk, exposed + "add a machine, or run `mezzo repository set`"
}

func age(now time.Time, e *entry) string {
	return spec.Duration(now.Sub(e.Taken).Truncate(time.Minute)).Short()
}
