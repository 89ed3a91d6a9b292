package soak

// This file has the judges of the month. Each compares what users have seen with a promise of the docs, and returns an error that
// describes the first breach. They compare the order of events and count them, so a slow machine does not change a verdict.

//mezzo:pure file

import (
	"fmt"
	"slices"
	"time"
)

// span is the time in which something has happened. A zero end means that it has not ended yet.
type span struct{ began, ended time.Time }

// before reports whether s had ended when other began.
func (s span) before(other span) bool { return !s.ended.IsZero() && s.ended.Before(other.began) }

func (s span) overlaps(other span) bool { return !s.before(other) && !other.before(s) }

func (s span) String() string { return clock(s.began) + " to " + clock(s.ended) }

func clock(t time.Time) string { return t.Format("15:04:05.000") }

// user is a kind of request.
type user string

const (
	pages   user = "page"  // needs a replica of web, which answers with its version
	orders  user = "order" // needs web and the database, and writes a row
	queries user = "query" // needs the database
	keys    user = "key"   // needs etcd's quorum, and writes a key
)

var allUsers = []user{pages, orders, queries, keys}

// request is one attempt of a user.
type request struct {
	span
	user    user
	via     string // the machine whose port was asked
	https   bool   // it went through the reverse proxy instead of the published port
	id      string // unique; the row or the key, if it writes one
	answer  string // of a page
	failure string // empty after a success, and before the end
}

func (r request) succeeded() bool { return !r.ended.IsZero() && r.failure == "" }

func (r request) String() string {
	via := r.via
	if r.https {
		via += " with HTTPS"
	}
	return fmt.Sprintf("%s %s via %s, from %v: %s%s", r.user, r.id, via, r.span, r.answer, r.failure)
}

// outage is a time in which the docs allow some requests to fail.
type outage struct {
	span
	users []user
	via   string // only the requests to this machine; empty: all
}

func (o outage) excuses(r request) bool {
	return slices.Contains(o.users, r.user) && (o.via == "" || o.via == r.via) && o.overlaps(r.span)
}

// judgeRequests demands that no request has failed outside the outages, and that no bad version has answered.
func judgeRequests(requests []request, outages []outage) error {
	var wrong []request
	for _, r := range requests {
		if r.answer == badVersion || r.failure != "" && !slices.ContainsFunc(outages, func(o outage) bool { return o.excuses(r) }) {
			wrong = append(wrong, r)
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%d requests went wrong, and the docs don't allow it. The first is the %v", len(wrong), wrong[0])
	}
	return nil
}

// badVersion is the version of each release that must never get a request.
const badVersion = "bad"

// judgeVersion demands that each page that was asked for since a time has a version.
func judgeVersion(requests []request, since time.Time, version string) error {
	for _, r := range requests {
		if r.user == pages && r.succeeded() && r.began.After(since) && r.answer != version {
			return fmt.Errorf("the version should be %s since %s, but there was the %v", version, clock(since), r)
		}
	}
	return nil
}

// rewind is a restore or a recovery. At some moment of its span, the data of a snapshot has replaced that of the volume.
type rewind struct {
	span
	snapshot span // includes the moment at which the snapshot was taken
}

// fate says whether some data has an acknowledged write.
type fate int

const (
	either fate = iota // the write has raced with a snapshot, a rewind or the reader
	kept
	dropped
)

// fateOf returns whether the data has a write at some moment of the span at. The rewinds are in the order of time.
//
// After a rewind, the data has the later writes, and those that it had when the snapshot was taken. That can bring back writes which an
// earlier rewind has dropped.
func fateOf(write, at span, rewinds []rewind) fate {
	if len(rewinds) == 0 {
		switch {
		case write.before(at):
			return kept
		case at.before(write):
			return dropped
		}
		return either
	}
	last, earlier := rewinds[len(rewinds)-1], rewinds[:len(rewinds)-1]
	if at.before(last.span) {
		return fateOf(write, at, earlier)
	}
	result := either
	switch {
	case last.before(write):
		result = fateOf(write, at, nil)
	case write.before(last.span):
		result = fateOf(write, last.snapshot, earlier)
	}
	if !last.before(at) && result != fateOf(write, at, earlier) {
		return either
	}
	return result
}

// judgeWrites compares the rows or keys that were read in a span with the acknowledged writes of a user. Each of these must be there,
// unless a rewind has dropped it. Then it must not be there.
func judgeWrites(requests []request, u user, rewinds []rewind, read span, found []string) error {
	has := map[string]bool{}
	for _, id := range found {
		has[id] = true
	}
	var lost, back []request
	for _, r := range requests {
		if r.user != u || !r.succeeded() {
			continue
		}
		switch f := fateOf(r.span, read, rewinds); {
		case f == kept && !has[r.id]:
			lost = append(lost, r)
		case f == dropped && has[r.id]:
			back = append(back, r)
		}
	}
	switch {
	case len(lost) > 0:
		return fmt.Errorf("%d acknowledged writes are lost, from the %v to the %v", len(lost), lost[0], lost[len(lost)-1])
	case len(back) > 0:
		return fmt.Errorf("%d writes are there that the restored snapshot can't have, first the %v", len(back), back[0])
	}
	return nil
}

// judgeRecovery demands that a recovery has chosen a snapshot from which the lost data descends, and no older one than promised.
func judgeRecovery(r rewind, promised span, earlier []rewind) error {
	if r.snapshot.before(promised) {
		return fmt.Errorf("the recovery took the snapshot of %v, although the volume was protected by that of %v", r.snapshot, promised)
	}
	if fateOf(r.snapshot, r.span, earlier) == dropped {
		return fmt.Errorf("the recovery took the snapshot of %v, which a restore had discarded", r.snapshot)
	}
	return nil
}

// glance is one look at the status of a service. There is at most one each second.
type glance struct {
	at    time.Time
	state string
}

// The states about which the judges care.
const (
	healthy = "healthy"
	down    = "down"
)

// stretches returns the spans of count glances in a row that have shown a state. In a longer series, a further span begins after each
// step of glances, unless step is 0.
func stretches(glances []glance, state string, count, step int) (found []span) {
	inRow := 0
	for i, g := range glances {
		inRow++
		if g.state != state {
			inRow = 0
		}
		if inRow == count || step > 0 && inRow > count && (inRow-count)%step == 0 {
			found = append(found, span{glances[i+1-count].at, g.at})
		}
	}
	return found
}

// longLie is the number of glances in a row for which a status must be wrong to count as a lie. The docs allow it about ten seconds.
const longLie = 40

// judgeStatus compares the status of a service with the requests of a user who needs only that service. It must not stay healthy while
// no request is answered. Nor may it stay down while all are, except during a fault, when the leader may not hear of the service.
func judgeStatus(glances []glance, requests []request, u user, faults []span) error {
	count := func(s span) (answered, open, failed int) {
		for _, r := range requests {
			switch {
			case r.user != u || !r.overlaps(s):
			case r.succeeded():
				answered++
			case r.failure != "":
				failed++
			default:
				open++
			}
		}
		return answered, open, failed
	}
	for _, s := range stretches(glances, healthy, longLie, longLie/4) {
		if answered, open, failed := count(s); answered+open == 0 && failed > 0 {
			return fmt.Errorf("the status was healthy from %v, while all %d requests for a %s failed", s, failed, u)
		}
	}
	for _, s := range stretches(glances, down, longLie, longLie/4) {
		if answered, open, failed := count(s); open+failed == 0 && answered > 0 && !slices.ContainsFunc(faults, s.overlaps) {
			return fmt.Errorf("the status was down from %v, while all %d requests for a %s were answered", s, answered, u)
		}
	}
	return nil
}

// notice is a message that a service is down, or up again.
type notice struct {
	at   time.Time
	down bool
}

// longOutage is the number of glances in a row from which an outage must be told. A webhook looks every three seconds.
const longOutage = 15

// judgeNotices returns an error while the chat lacks a message that is due: one for each outage that the status has shown, and one for
// the end of the last. docs/guides/notifications.md delays the end by 15 s, and by four times as much after each further outage.
func judgeNotices(glances []glance, notices []notice) error {
	for _, s := range stretches(glances, down, longOutage, 0) {
		from := 0 // the last notice before the outage counts too, because the chat may still believe in an earlier one
		for i, n := range notices {
			if n.at.Before(s.began) {
				from = i
			}
		}
		if !slices.ContainsFunc(notices[from:], func(n notice) bool { return n.down }) {
			return fmt.Errorf("no message has told of the outage that the status showed from %s", clock(s.began))
		}
	}
	if len(notices) == 0 || !notices[len(notices)-1].down {
		return nil
	}
	told := len(slices.DeleteFunc(slices.Clone(notices), func(n notice) bool { return !n.down }))
	outages := max(told, len(stretches(glances, down, 1, 0)))
	delay := min(15*time.Second<<(2*min(outages-1, 4)), time.Hour)
	wellSince := notices[len(notices)-1].at
	for _, g := range glances {
		if g.state != healthy && g.at.After(wellSince) {
			wellSince = g.at
		}
	}
	if len(glances) > 0 && glances[len(glances)-1].at.Sub(wellSince) > delay {
		return fmt.Errorf("no message has told that the service is healthy since %s", clock(wellSince))
	}
	return nil
}

// job is what a user has seen of an array, a gang or a run of Spark.
type job struct {
	name      string
	parts     int      // elements or ranks, numbered from 0
	want      []string // the right results
	mayFail   bool     // something has happened after which the docs let it fail
	mayRepeat bool     // something has happened after which the docs let a part start again, as a new task

	succeeded bool     // as mezzo reports it
	starts    []start  // as the tasks have reported them
	results   []string // likewise
}

// start says that a task has begun to work on a part of a job.
type start struct {
	part int
	task string
}

// judgeJob demands that each result is right, that a success has all of them, and that nothing has run twice.
func judgeJob(j job) error {
	tasks, parts := map[string]bool{}, map[int]bool{}
	for _, s := range j.starts {
		switch {
		case tasks[s.task]:
			return fmt.Errorf("part %d of %s has run twice in the same task: %v", s.part, j.name, j.starts)
		case !tasks[s.task] && parts[s.part] && !j.mayRepeat:
			return fmt.Errorf("part %d of %s has run twice, in two tasks: %v", s.part, j.name, j.starts)
		}
		tasks[s.task] = true
		parts[s.part] = true
	}
	isIn := func(all, some []string) bool {
		return !slices.ContainsFunc(some, func(r string) bool { return !slices.Contains(all, r) })
	}
	switch {
	case !isIn(j.want, j.results):
		return fmt.Errorf("%s has the results %q, want %q", j.name, j.results, j.want)
	case j.succeeded && (len(parts) != j.parts || !isIn(j.results, j.want)):
		return fmt.Errorf("%s has succeeded, although only %d of %d parts have run, with the results %q", j.name, len(parts), j.parts, j.results)
	case !j.succeeded && !j.mayFail:
		return fmt.Errorf("%s has failed without a reason", j.name)
	}
	return nil
}
