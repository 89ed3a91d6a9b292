package snapshots

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
)

const (
	// maxRequests limits the requests of one catalog. An ended request is kept for keepRequestFor, so that its
	// client can read the result, unless a new request needs its place.
	maxRequests    = 8
	keepRequestFor = 10 * time.Minute
)

// request tracks a user's command that needs an agent: a snapshot, a scan, a verification or a removal. Its
// Error may be set before it has ended, when a part of the work has failed.
type request struct {
	api.SnapshotRequest
	Time time.Time `json:"time"` // when it was made; after its end, when it ended
}

// open returns the requests with the given verb that have not ended, or all such requests if verb is empty.
func (cat *catalog) open(verb api.SnapshotVerb) (all []*request) {
	for _, q := range cat.Requests {
		if !q.Ended && (verb == "" || q.Verb == verb) {
			all = append(all, q)
		}
	}
	return all
}

// snapshotAsked reports whether a user waits for a snapshot.
func (cat *catalog) snapshotAsked() bool { return len(cat.open(api.TakeSnapshot)) > 0 }

// addRequest adds a request, and ends the backoff of the repositories, so that the work is attempted at once.
// The catalog must contain fewer than maxRequests open requests.
func (cat *catalog) addRequest(id string, verb api.SnapshotVerb) {
	if len(cat.Requests) >= maxRequests {
		at := slices.IndexFunc(cat.Requests, func(q *request) bool { return q.Ended })
		cat.Requests = slices.Delete(cat.Requests, at, at+1)
	}
	cat.Requests = append(cat.Requests, &request{api.SnapshotRequest{ID: id, Verb: verb}, cat.now()})
	for _, r := range cat.Repositories {
		r.Trouble.Retry = time.Time{}
	}
	cat.save()
}

func (cat *catalog) endRequest(q *request, failure string) {
	q.Ended, q.Error, q.Time = true, cmp.Or(q.Error, failure), cat.now()
	cat.save()
}

func (cat *catalog) endRequests(verb api.SnapshotVerb, failure string) {
	for _, q := range cat.open(verb) {
		cat.endRequest(q, failure)
	}
}

// reconcileRequests ends the requests whose work is complete or can't go on, and forgets ended requests after
// keepRequestFor. A request for a snapshot fails here only if its Take still can't begin after the time
// patience; normally Record ends it.
func (s *syncPass) reconcileRequests(cat *catalog) {
	for _, q := range cat.open("") {
		if q.Verb == api.TakeSnapshot {
			if why := s.controller.whyNotNow(cat.name); why != "" && q.Point == "" && !s.waitUntil(q.Time.Add(patience)) {
				cat.endRequest(q, why)
			}
		} else if waits, obstacle := s.progressOf(cat, q.Verb); !waits {
			cat.endRequest(q, obstacle)
		}
	}
	count := len(cat.Requests)
	cat.Requests = slices.DeleteFunc(cat.Requests, func(q *request) bool { return q.Ended && !s.waitUntil(q.Time.Add(keepRequestFor)) })
	if len(cat.Requests) != count {
		cat.save()
	}
}

// progressOf reports whether any repository is still working on the requests with the given verb. If a
// repository has work left that it can't do now, obstacle says why.
func (s *syncPass) progressOf(cat *catalog, verb api.SnapshotVerb) (waits bool, obstacle string) {
	for _, r := range cat.Repositories {
		entries := cat.in(r)
		var left bool
		switch verb {
		case api.VerifySnapshots:
			left = slices.ContainsFunc(entries, func(e *entry) bool { return e.Check })
		case api.ScanSnapshots:
			left = !r.Listed
		default: // Removing the last snapshot includes erasing its repository, unless the repository is in use.
			erasing := len(entries) == 0 && (!r.Listed || s.deleteStep(cat, r) != volumes.Step{})
			left = s.controller.reachable(r.Store) && (len(cat.deletions(r)) > 0 || erasing)
		}
		switch {
		case !left:
		case !s.controller.reachable(r.Store):
			obstacle = where(r.Store) + " can't be reached"
		case r.Trouble.waits(s.now):
			obstacle = r.Trouble.Error
		case s.worker(cat, r) == nil:
			obstacle = "no agent answers; see `mezzo agents`"
		default:
			waits = true
		}
	}
	return waits, obstacle
}

// whyNotNow returns why no snapshot of a volume can begin, or "".
func (c *Controller) whyNotNow(name string) string {
	s := c.view()
	switch v := s.volumes[name]; {
	case c.paused:
		return pausedText
	case v == nil:
		return "the volume was removed"
	case !v.HasData:
		return "no agent is known to have its data yet; start a task that mounts it"
	case s.answering(v.Home.Store()) == nil:
		return "its agent " + v.Home.Host + " does not answer"
	}
	return ""
}

const pausedText = "the masters were restored from a backup; snapshots go on after an admin has run `mezzo admin backup resume`"
