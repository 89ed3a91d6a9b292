package snapshots

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/volumes"
)

const (
	// The newest snapshot of a volume is read back as a whole once in checkNewest, and each other one once in checkOthers.
	checkNewest = 24 * time.Hour
	checkOthers = 30 * 24 * time.Hour
	// maxScanned limits the agents that one scan asks.
	maxScanned = 64
	// maxIdle limits the repositories of a catalog that are out of reach, and have no snapshot that is wanted.
	maxIdle = 4
)

// upkeep begins a catalog's next List, Verify, Prune or Erase, if one is due.
func (s *syncPass) upkeep(b *catalog) {
	if b.step != nil || s.held[b.name] {
		return
	}
	s.planChecks(b)
	s.forgetIdle(b)
	for _, next := range []func(*catalog, *repository) volumes.Step{listStep, verifyStep, s.deleteStep} {
		for _, r := range b.Repositories {
			if !s.controller.reachable(r.Store) || s.waitFor(&r.Trouble) {
				continue
			}
			if step := next(b, r); step != (volumes.Step{}) {
				if a := s.worker(b, r); a != nil && s.hasRoom(a) && s.upkeeps[""] < maxSteps/2 && s.upkeeps[a.Agent] < maxStepsOnAgent/2 {
					s.start(s.controller.cluster.NewStepID(), a, step)
				}
				return
			}
		}
	}
}

// planChecks marks the snapshots whose routine verification is due.
func (s *syncPass) planChecks(b *catalog) {
	if len(b.entries) == 0 || !b.Checked.After(s.now) && s.waitUntil(b.Checked.Add(checkNewest)) {
		return
	}
	b.Checked = s.now
	s.waitUntil(s.now.Add(checkNewest))
	good := b.all(func(e *entry) bool { return e.State == api.Good && b.reachable(e) })
	for i, e := range good {
		if age := s.now.Sub(cmp.Or(e.Verified, e.Taken)); i == 0 && (e.Verified.IsZero() || age >= checkNewest/2) || age >= checkOthers {
			e.Check = true
			b.saveEntry(e)
		}
	}
	for _, r := range b.Repositories { // Somebody may have deleted files of the repository.
		r.Listed = false
	}
	b.save()
}

// forgetIdle forgets unreachable repositories that have no wanted snapshot. It keeps up to maxIdle, unless they are empty.
func (s *syncPass) forgetIdle(b *catalog) {
	idle := 0
	for _, r := range slices.Backward(slices.Clone(b.Repositories)) {
		if s.controller.reachable(r.Store) || r.Owed {
			continue
		}
		entries := b.in(r)
		if !slices.ContainsFunc(entries, wanted) {
			idle++
			if idle > maxIdle || len(entries) == 0 {
				b.dropRepository(r)
			}
		}
	}
}

func wanted(e *entry) bool { return e.State != api.Deleting }

// worker returns the agent for a step on a repository, or nil. It prefers the volume's agent, which has the data anyway.
func (s *syncPass) worker(b *catalog, r *repository) *Agent {
	if v := s.volumes[b.name]; v != nil && s.answering(v.Home.Store()) != nil {
		return s.answering(v.Home.Store())
	}
	if a := s.answering(r.Store); a != nil && a.Open {
		return a
	}
	var best *Agent
	merits := func(a *Agent) []int64 {
		return []int64{one(a.Accepts), -int64(s.load[a.Agent]), int64(hash(b.name + a.Agent + r.Trouble.Time.String()))}
	}
	for i := range s.agents {
		if a := &s.agents[i]; a.Answers && a.Open && (best == nil || slices.Compare(merits(a), merits(best)) > 0) {
			best = a
		}
	}
	return best
}

func (b *catalog) address(r *repository) volumes.Repository {
	return volumes.Repository{Store: r.Store, Volume: b.name}
}

func listStep(b *catalog, r *repository) (step volumes.Step) {
	// A damaged list must not keep the known snapshots from being verified or deleted.
	busy := r.Trouble.Failure == volumes.Damaged && (verifyStep(b, r).Verify != nil || len(b.deletions(r)) > 0)
	if !r.Listed && !busy {
		step.List = &volumes.List{In: b.address(r)}
	}
	return step
}

func verifyStep(b *catalog, r *repository) (step volumes.Step) {
	key := keyOf(r.Store)
	e := cmp.Or(b.first(func(e *entry) bool { return e.Store == key && e.Check }),
		b.first(func(e *entry) bool { return e.Store == key && e.State == api.Unverified }))
	if e != nil {
		step.Verify = &volumes.Verify{In: b.address(r), Snapshot: e.ID}
	}
	return step
}

// deletions returns the IDs of the snapshots that a repository should lose.
func (b *catalog) deletions(r *repository) (ids []string) {
	for _, e := range b.in(r) {
		if !wanted(e) {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

func (s *syncPass) deleteStep(b *catalog, r *repository) (step volumes.Step) {
	entries, ids := b.in(r), b.deletions(r)
	inUse := keyOf(r.Store) == b.Current && (s.volumes[b.name].scheduled() || b.snapshotAsked())
	switch known := r.Listed && !r.Partial; {
	case known && len(entries) == 0 && !inUse,
		known && len(ids) > 0 && len(ids) == len(entries) && r.Trouble.Failure == volumes.Damaged: // No Prune can mend that.
		step.Erase = &volumes.Erase{Repository: b.address(r)}
	case len(ids) > 0:
		step.Prune = &volumes.Prune{In: b.address(r), Delete: ids}
	}
	return step
}

// scan makes the catalog list its repositories again, and look for others: in the bucket and on the agents, or only on those
// with a host name.
func (b *catalog) scan(host string) {
	k := b.controller
	if k.bucket != "" && host == "" {
		b.addRepository(volumes.Store{S3: k.bucket})
	}
	added := 0
	for _, a := range k.look().agents {
		if a.Answers && (host == "" && a.Open || host == a.Host) && added < maxScanned {
			b.addRepository(a.Store())
			added++
		}
	}
	for _, r := range b.Repositories {
		r.Listed, r.Sought, r.Trouble = false, true, trouble{}
	}
	b.save()
}
