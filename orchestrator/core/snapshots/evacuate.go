package snapshots

import (
	"cmp"
	"fmt"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

// This file moves snapshots off a drained agent, because that machine may never return. A maintenance keeps the
// disk, so it moves no snapshots.
//
// One Copy step adds the snapshots to the volume's repository in another store, and reads them back. Their
// entries then point to the new store, and ordinary upkeep erases the old repository. Snapshots never move to
// their volume's own machine: that would put all copies of the data on one machine, although the drained
// machine may be back within minutes.

// moveStep returns the Copy step that takes a repository's usable snapshots off a drained agent. It returns the
// zero Step if there is nothing to move, no store to move to, or the copy must wait.
func (s *syncPass) moveStep(cat *catalog, r *repository) (step volumes.Step) {
	if a := s.answering(r.Store); a == nil || !a.Drained || !s.hasRoomForUpkeep(a) || s.waitFor(&r.Moving) {
		return step
	}
	var ids []string
	for _, e := range cat.movable(r) {
		ids = append(ids, e.ID)
	}
	if len(ids) == 0 {
		return step
	}
	if to, ok := s.refuge(cat); ok {
		step.Copy = &volumes.CopySnapshots{From: cat.address(r), To: volumes.Repository{Store: to, Volume: cat.name}, Snapshots: ids}
	}
	return step
}

// movable returns the entries of a repository that are worth copying: all but the damaged ones, the ones
// being deleted, and those that end with a deleted volume.
func (cat *catalog) movable(r *repository) []*entry {
	return slices.DeleteFunc(cat.in(r), func(e *entry) bool { return !e.usable() || cat.ending(e) != nil })
}

// refuge returns the store for snapshots that must leave a drained agent: the bucket if one is set, or else the
// best agent that is neither being drained nor on the volume's machine. It returns false if there is none.
func (s *syncPass) refuge(cat *catalog) (volumes.Store, bool) {
	if s.controller.bucket != "" {
		return volumes.Store{S3: s.controller.bucket}, true
	}
	v := cmp.Or(s.volumes[cat.name], &volume{Volume: Volume{Name: cat.name}})
	if a := s.bestAgent(cat, v, leaving); a != nil {
		return a.Store(), true
	}
	return volumes.Store{}, false
}

// copier returns the agent that performs a Copy. It prefers the target, so that the data crosses the network
// only once. If the target is a bucket, the source performs the Copy.
func (s *syncPass) copier(step *volumes.CopySnapshots) *Agent {
	return cmp.Or(s.answering(step.To.Store), s.answering(step.From.Store))
}

// endCopy records the result of a Copy. The entries of the copied snapshots move to the new store. If the Copy
// succeeded but left out a snapshot, that snapshot could not be read, and is marked as damaged.
func (cat *catalog) endCopy(step *volumes.CopySnapshots, report volumes.Report) {
	from, to := cat.repository(keyOf(step.From.Store)), cat.repository(keyOf(step.To.Store))
	from.Listed, to.Listed = false, false // Each may now contain snapshots whose entries point to the other; see invariant 3.
	defer cat.save()
	if report.Failure != "" {
		text := fmt.Sprintf("can't move the snapshots of %s from %s to %s: %s",
			cat.currentName(), where(from.Store), where(to.Store), report.Error)
		before := from.Moving.Error
		from.Moving.add(cat.now(), report.Failure, text, lastRetry)
		if from.Moving.Error != before {
			cat.report(api.SeverityError, "%s", text)
		}
		cat.avoid(keyOf(to.Store))
		return
	}
	from.Moving = trouble{}
	moved := 0
	for _, e := range cat.movable(from) {
		if slices.ContainsFunc(report.Snapshots, func(s volumes.Snapshot) bool { return s.ID == e.ID }) {
			e.Store, e.State, e.Verified, e.Check = keyOf(to.Store), api.Good, cat.now(), false
			cat.saveEntry(e)
			moved++
		}
	}
	for _, e := range cat.movable(from) {
		if slices.Contains(step.Snapshots, e.ID) {
			cat.markDamaged(e, "it could not be read for a move to another store")
		}
	}
	if moved > 0 {
		cat.report(api.SeverityInfo, "moved %s of %s from %s to %s", snapshotsText(moved), cat.currentName(), where(from.Store), where(to.Store))
	}
}

// Stored describes the snapshots of one volume that an agent stores.
type Stored struct {
	Volume string
	On     volumes.Place // the element of StoredOn's argument that matches the agent
	To     string        // the host or the bucket to which a drain moves them; empty if they stay
	Why    string        // why they stay, or why the last try has failed
}

// StoredOn returns the volumes, including removed ones, that have usable snapshots on the given agents, and
// where a drain of all these agents would move the snapshots. For an agent that is away, the Place needs only
// the agent's ID. StoredOn starts nothing. It leaves out replaceable snapshots, so that neither a drain nor the removal of a
// machine waits for them.
func (c *Controller) StoredOn(agents []volumes.Place) (all []Stored) {
	c.seen = nil
	defer func() { c.seen = nil }() // This view pretends that the agents are drained.
	s := &syncPass{controller: c, clusterView: c.view(), now: c.cluster.Now()}
	for _, p := range agents {
		if a := s.answering(p.Store()); a != nil {
			a.Accepts = false
		}
	}
	for _, name := range sorted.Keys(c.catalogs) {
		cat := c.catalogs[name]
		for _, r := range cat.Repositories {
			i := slices.IndexFunc(agents, func(p volumes.Place) bool { return r.Store.S3 == "" && p.Is(r.Store.Place()) })
			if i < 0 || !slices.ContainsFunc(cat.movable(r), func(e *entry) bool { return !s.replaceable(cat, e) }) {
				continue
			}
			one := Stored{Volume: name, On: agents[i], Why: cmp.Or(r.Moving.Error, r.Trouble.Error)}
			switch to, ok := s.refuge(cat); {
			case c.paused:
				one.Why = pausedText
			case !c.reachable(r.Store):
				one.Why = where(r.Store) + " does not answer"
			case !ok:
				one.Why = "no other machine can store them apart from their volume; an admin can add one, or run `mezzo admin repository set`"
			default:
				one.To = where(to)
			}
			all = append(all, one)
		}
	}
	return all
}
