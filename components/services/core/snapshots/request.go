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
func (b *catalog) open(verb api.SnapshotVerb) (all []*request) {
	for _, q := range b.Requests {
		if !q.Ended && (verb == "" || q.Verb == verb) {
			all = append(all, q)
		}
	}
	return all
}

// snapshotAsked reports whether a user waits for a snapshot.
func (b *catalog) snapshotAsked() bool { return len(b.open(api.TakeSnapshot)) > 0 }

// addRequest adds a request, which gets a new try at once. The catalog must have fewer than maxRequests open ones.
func (b *catalog) addRequest(id string, verb api.SnapshotVerb) {
	if len(b.Requests) >= maxRequests {
		at := slices.IndexFunc(b.Requests, func(q *request) bool { return q.Ended })
		b.Requests = slices.Delete(b.Requests, at, at+1)
	}
	b.Requests = append(b.Requests, &request{api.SnapshotRequest{ID: id, Verb: verb}, b.now()})
	for _, r := range b.Repositories {
		r.Trouble.Retry = time.Time{}
	}
	b.save()
}

func (b *catalog) endRequest(q *request, failure string) {
	q.Ended, q.Error, q.Time = true, cmp.Or(q.Error, failure), b.now()
	b.save()
}

func (b *catalog) endRequests(verb api.SnapshotVerb, failure string) {
	for _, q := range b.open(verb) {
		b.endRequest(q, failure)
	}
}

// reconcileRequests ends the requests that have nothing left to wait for, and forgets old ones.
func (s *syncPass) reconcileRequests(b *catalog) {
	for _, q := range b.open("") {
		if q.Verb == api.TakeSnapshot {
			if why := s.controller.whyNotNow(b.name); why != "" && q.Point == "" && !s.waitUntil(q.Time.Add(patience)) {
				b.endRequest(q, why)
			}
		} else if waits, obstacle := s.progressOf(b, q.Verb); !waits {
			b.endRequest(q, obstacle)
		}
	}
	count := len(b.Requests)
	b.Requests = slices.DeleteFunc(b.Requests, func(q *request) bool { return q.Ended && !s.waitUntil(q.Time.Add(keepRequestFor)) })
	if len(b.Requests) != count {
		b.save()
	}
}

// progressOf reports whether some repository still works on the requests with a verb. obstacle is why some repository can't.
func (s *syncPass) progressOf(b *catalog, verb api.SnapshotVerb) (waits bool, obstacle string) {
	for _, r := range b.Repositories {
		entries := b.in(r)
		var left bool
		switch verb {
		case api.VerifySnapshots:
			left = slices.ContainsFunc(entries, func(e *entry) bool { return e.Check })
		case api.ScanSnapshots:
			left = !r.Listed
		default: // The last snapshot is gone only with its repository, unless that is in use.
			erasing := len(entries) == 0 && (!r.Listed || s.deleteStep(b, r) != volumes.Step{})
			left = s.controller.reachable(r.Store) && (len(b.deletions(r)) > 0 || erasing)
		}
		switch {
		case !left:
		case !s.controller.reachable(r.Store):
			obstacle = where(r.Store) + " can't be reached"
		case r.Trouble.waits(s.now):
			obstacle = r.Trouble.Error
		case s.worker(b, r) == nil:
			obstacle = "no agent answers; see `mezzo agents`"
		default:
			waits = true
		}
	}
	return waits, obstacle
}

// whyNotNow returns why no snapshot of a volume can begin, or "".
func (k *Controller) whyNotNow(name string) string {
	s := k.look()
	switch v := s.volumes[name]; {
	case k.paused:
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
