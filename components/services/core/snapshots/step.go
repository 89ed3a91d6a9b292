package snapshots

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
)

// step is a step that an agent performs. The catalogs of all its repositories point to it.
type step struct {
	Agent   volumes.Place `json:"agent"`
	Step    volumes.Step  `json:"step"`
	Started time.Time     `json:"started"`

	id       string
	progress volumes.Report // the latest one
}

// manualMark begins the Point of a snapshot that a user has asked for, so that a scan recognizes it as manual.
const manualMark = "manual-"

func pointOf(stepID string, manual bool) string {
	if manual {
		return manualMark + stepID
	}
	return stepID
}

func (s *syncPass) start(id string, a *Agent, what volumes.Step) {
	k, st := s.controller, &step{id: id, Agent: a.Place, Step: what, Started: s.now}
	k.steps[id] = st
	for _, r := range what.Repositories() {
		b := k.catalogs[r.Volume]
		b.step, b.tookLast = st, what.Take != nil
	}
	s.count(st)
	k.cluster.Save(Prefix+"step/"+id, st)
	k.cluster.Start(id, a.Place, what)
}

// forget removes a step that is over.
func (k *Controller) forget(st *step) {
	delete(k.steps, st.id)
	k.cluster.Save(Prefix+"step/"+st.id, nil)
	for _, r := range st.Step.Repositories() {
		k.catalogs[r.Volume].step = nil
	}
}

// cancel ends a step, which may still take effect. A later sync pass starts another if that is still needed.
func (k *Controller) cancel(st *step) {
	k.forget(st)
	k.cluster.Cancel(st.id)
	for _, address := range st.Step.Repositories() {
		b := k.catalogs[address.Volume]
		b.repository(keyOf(address.Store)).Listed = false
		for _, q := range b.open(api.TakeSnapshot) {
			q.Point = ""
		}
		b.save()
	}
}

// Record records the progress or the end of a step. It ignores steps that the Controller did not start.
func (k *Controller) Record(id string, report volumes.Report) {
	st := k.steps[id]
	if st == nil {
		return
	}
	if !report.Ended {
		st.progress = volumes.Report{Phase: readable.Cut(report.Phase, 60), DoneBytes: report.DoneBytes, TotalBytes: report.TotalBytes}
		return
	}
	k.forget(st)
	k.Changed()
	if len(k.catalogs) <= fewCatalogs {
		k.hurry()
	}
	addresses := st.Step.Repositories()
	invalid := slices.ContainsFunc(report.Snapshots, func(s volumes.Snapshot) bool {
		return !spec.IsID(s.ID) || len(s.Point) > spec.MaxIDBytes
	})
	if report.Failure == "" && (invalid || st.Step.Take != nil && len(report.Snapshots) != len(addresses)) {
		report = volumes.Report{Failure: volumes.Other, Error: "agent " + st.Agent.Host + " has sent an invalid report; upgrade it"}
	}
	report.Error = readable.Cut(cmp.Or(report.Error, string(report.Failure)), maxErrorBytes)
	for i, address := range addresses {
		b := k.catalogs[address.Volume]
		r := b.repository(keyOf(address.Store))
		switch {
		case st.Step.Take == nil:
			b.endUpkeep(r, st.Step, report)
		case report.Failure == "":
			b.endTake(r, st, report.Snapshots[i])
		default:
			r.Listed = false // The snapshot may be there all the same.
			b.failTake(report.Failure, report.Error)
		}
		for _, q := range b.open(api.TakeSnapshot) {
			if st.Step.Take != nil && q.Point == st.Step.Take.Point {
				b.endRequest(q, report.Error)
			}
		}
		b.save()
	}
}

func (b *catalog) endTake(r *repository, st *step, s volumes.Snapshot) {
	s.Point = st.Step.Take.Point
	e := &entry{Snapshot: s, Store: keyOf(r.Store), Taken: st.Started, State: api.Good, Manual: strings.HasPrefix(s.Point, manualMark)}
	if r.Damages > 0 {
		e.State = api.Unverified
	}
	if len(b.entries) == 0 {
		b.Checked = b.now()
	} else if newest := b.entries[0].Taken; !e.Taken.After(newest) {
		e.Taken = newest.Add(1)
	}
	if old := b.entry(s.ID); old != nil {
		b.dropEntry(old)
	}
	b.addEntry(e)
	b.Trouble, b.Soon = trouble{}, false
	r.Trouble.Retry = time.Time{}
	b.controller.report(api.SeverityInfo, b.name, "snapshot %s of %s is in %s; the writers paused for %s", short(s.ID), b.name, where(r.Store),
		s.Pause.Round(time.Millisecond))
}

func (b *catalog) failTake(failure volumes.Failure, text string) {
	most := lastRetry
	if v := b.controller.look().volumes[b.name]; v.scheduled() {
		most = v.policy.Every.D()
	}
	if text != b.Trouble.Error {
		b.controller.report(api.SeverityError, b.name, "the snapshot of %s has failed: %s", b.name, text)
	}
	b.Trouble.add(b.now(), failure, text, most)
	const tries = 3 // for a store that the master reaches, but the volume's agent does not
	if failure == volumes.Full || failure == volumes.Damaged || failure == volumes.WrongKey ||
		failure == volumes.Unreachable && b.Trouble.Count >= tries {
		b.avoid(b.Current)
	}
	b.save()
}

// endUpkeep records the end of any step but a Take.
func (b *catalog) endUpkeep(r *repository, step volumes.Step, report volumes.Report) {
	missing := report.Failure == volumes.Missing
	r.Sought = r.Sought && step.List == nil
	switch {
	case step.Verify != nil && (missing || report.Failure == volumes.Damaged):
		b.endVerify(r, step.Verify.Snapshot, report.Error)
	case step.Prune != nil && report.Failure == volumes.Damaged && !r.doubted && (r.Partial || slices.ContainsFunc(b.in(r), wanted)):
		b.doubt(r)
	case report.Failure != "" && !missing:
		b.failUpkeep(r, step, report)
		return
	case step.Verify != nil:
		b.endVerify(r, step.Verify.Snapshot, "")
	case step.Prune != nil:
		for _, id := range step.Prune.Delete {
			if e := b.entry(id); e != nil {
				b.dropEntry(e)
			}
		}
		r.Listed = r.Listed && len(b.in(r)) > 0 // see invariant 3
	case step.List != nil:
		b.reconcile(r, report.Snapshots)
	}
	r.Trouble = trouble{}
	if step.Erase != nil || step.List != nil && missing {
		b.dropRepository(r)
	}
}

// doubt handles a Prune that could not free room, because a kept snapshot is damaged. The Prune has usually done its deletions.
func (b *catalog) doubt(r *repository) {
	r.doubted, r.Listed = true, false
	if slices.ContainsFunc(b.in(r), func(e *entry) bool { return e.State == api.Damaged }) {
		return
	}
	b.check(r, api.Good)
}

// check marks for verification the snapshots of a repository that are in a state.
func (b *catalog) check(r *repository, state api.SnapshotState) {
	for _, e := range b.in(r) {
		if e.State == state {
			e.Check = true
			b.saveEntry(e)
		}
	}
}

func (b *catalog) failUpkeep(r *repository, step volumes.Step, report volumes.Report) {
	verb, doing := api.RemoveSnapshots, "delete"
	if step.Verify != nil {
		verb, doing = api.VerifySnapshots, "verify"
	} else if step.List != nil {
		verb, doing = api.ScanSnapshots, "list"
	}
	text := fmt.Sprintf("can't %s the snapshots of %s in %s: %s", doing, b.name, where(r.Store), report.Error)
	if readable.Cut(text, maxErrorBytes) != r.Trouble.Error {
		b.controller.report(api.SeverityError, b.name, "%s", text)
	}
	r.Trouble.add(b.now(), report.Failure, text, lastRetry)
	for _, q := range b.open(verb) {
		q.Error = r.Trouble.Error
	}
	if step.Erase != nil {
		r.Listed = false
	}
	const tries = 5
	if len(b.in(r)) == 0 && r.Trouble.Count >= tries && (!r.Owed || report.Failure != volumes.Unreachable) {
		b.dropRepository(r)
	}
}

// endVerify records the result of a verification. damage is empty if all was read.
func (b *catalog) endVerify(r *repository, id, damage string) {
	e := b.entry(id)
	if e == nil || !wanted(e) {
		return
	}
	if damage != "" {
		for _, q := range b.open(api.VerifySnapshots) {
			if e.Check {
				q.Error = fmt.Sprintf("snapshot %s is damaged: %s", short(id), damage)
			}
		}
		b.markDamaged(e, damage)
		return
	}
	e.State, e.Verified, e.Error, e.Check = api.Good, b.now(), "", false
	b.saveEntry(e)
	if b.in(r)[0] == e && r.Damages > 0 {
		r.Damages = 0
		b.check(r, api.Damaged) // The new snapshot has uploaded the damaged data again, if the volume still had it.
	}
}

// reconcile makes the entries of a repository equal to the snapshots that it has.
func (b *catalog) reconcile(r *repository, found []volumes.Snapshot) {
	k, has := b.controller, map[string]bool{}
	for _, s := range found {
		has[s.ID] = true
	}
	lost, added := 0, 0
	for _, e := range b.in(r) {
		if !has[e.ID] && (e.State != api.Damaged || len(found) == 0) {
			lost += int(one(wanted(e)))
			r.doubted = false
			b.dropEntry(e)
		}
	}
	// A new snapshot must still fit. The next List finds the others.
	r.Partial = false
	for _, s := range found {
		switch {
		case b.entry(s.ID) != nil:
		case (len(b.entries) >= MaxSnapshots-MaxManual || k.entries >= MaxCatalogue) && len(b.in(r)) > 0:
			r.Partial = true
		default:
			added++
			b.addEntry(&entry{
				Snapshot: s, Store: keyOf(r.Store), Taken: s.Time, State: api.Unverified,
				Manual: strings.HasPrefix(s.Point, manualMark) || s.Unreadable, Former: s.Time.Before(b.Created),
			})
		}
		// The entry stays, because a Prune frees no room until it gets this ID or can read the snapshot again.
		if e := b.entry(s.ID); e != nil && s.Unreadable && e.State != api.Damaged && e.Store == keyOf(r.Store) {
			b.markDamaged(e, "its manifest is missing or damaged")
		}
	}
	r.Listed, r.Owed = true, false
	if added > 0 {
		k.report(api.SeverityInfo, b.name, "the catalogue gains %s of %s from %s", snapshotsText(added), b.name, where(r.Store))
	}
	if lost > 0 {
		k.report(api.SeverityWarning, b.name,
			"the catalogue loses %s of %s, which %s no longer has", snapshotsText(lost), b.name, where(r.Store))
	}
}

func snapshotsText(n int) string {
	if n == 1 {
		return "1 snapshot"
	}
	return fmt.Sprintf("%d snapshots", n)
}
