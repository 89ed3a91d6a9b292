package snapshots

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/volumes"
)

const (
	// maxRequests limits the requests of a catalog. One that has ended stays for keepRequestFor, so that its client sees the result.
	maxRequests    = 8
	keepRequestFor = 10 * time.Minute
)

// request is a command that needs an agent. Its Error may be set before it has ended.
type request struct {
	api.SnapshotRequest
	Time time.Time `json:"time"` // when it was made; after its end, when it ended
}

// open returns the requests with a verb that have not ended. The empty verb stands for all.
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

// addRequest adds a request, which gets a new try at once. The catalog must have fewer than maxRequests open ones.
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

// reconcileRequests ends the requests that have nothing left to wait for, and forgets old ones.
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

// progressOf reports whether some repository still works on the requests with a verb. obstacle is why some repository can't.
func (s *syncPass) progressOf(cat *catalog, verb api.SnapshotVerb) (waits bool, obstacle string) {
	for _, r := range cat.Repositories {
		entries := cat.in(r)
		var left bool
		switch verb {
		case api.VerifySnapshots:
			left = slices.ContainsFunc(entries, func(e *entry) bool { return e.Check })
		case api.ScanSnapshots:
			left = !r.Listed
		default: // The last snapshot is gone only with its repository, unless that is in use.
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

const pausedText = "the masters were restored from a backup; snapshots go on after `mezzo backup resume`"
