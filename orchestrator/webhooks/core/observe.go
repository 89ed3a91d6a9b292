package core

import (
	"time"

	api "mezzo/api/mezzo/webhooks"
	"mezzo/internal/clock"
	"mezzo/internal/sorted"
)

// The start of an outage is reported at once. Only its end waits, and it waits longer each time. So a service that flaps causes a
// few messages, and then counts as down until it has been up for an hour:
//
//	service    down  up 20 s   down  up 20 s  down  up 20 s  down  up ………
//	messages   down       up   down                                    up (after 1 min)
//
// Likewise, the first failure of a job is reported at once, and each further one after a longer silence.
const (
	firstCalm  = 15 * time.Second // how long a condition must be over before its end is reported
	firstQuiet = time.Minute      // the least time between the first two reports about a job
	maxWait    = time.Hour        // of both
	// memory is how long a subject must have had no report before its waits are short again.
	memory = 2 * time.Hour
	// snapshotsPatience is how long snapshots must be in trouble, because the agent that stores them may only be restarting.
	snapshotsPatience = time.Minute
	// staleAge is the age from which a solved failure is no news.
	staleAge = 24 * time.Hour
	// maxMarks limits the marks of each topic. Further subjects are reported when there is room.
	maxMarks = 1000
)

// Mark records the last report about one subject.
type Mark struct {
	Topic    api.Topic `json:"topic"`
	Reported time.Time `json:"reported"`
	Repeats  int       `json:"repeats,omitempty"` // how many earlier beginnings or failures have come, each within memory of the next
	Open     bool      `json:"open,omitempty"`    // the end of its condition has not been reported
	// Number and Since are those of the alert.
	Number uint64    `json:"number,omitempty"`
	Since  time.Time `json:"since,omitzero"`
}

func keyOf(topic api.Topic, subject string) string { return string(topic) + "/" + subject }

// wait returns first for a subject without repeats, and four times as much for each repeat.
func (m *Mark) wait(first time.Duration) time.Duration {
	return min(first<<(2*min(m.Repeats, 4)), maxWait)
}

// observation is the state of one call of Observe.
type observation struct {
	*Team
	now    time.Time
	before map[string]time.Time // Team.differs of the last call
	marks  map[api.Topic]int    // the number of marks
}

// Observe compares all current alerts of the team with what has been reported, and puts the news into the outboxes. A subject without
// an alert no longer exists. So don't call it if the team's state is unknown. If only one topic is unknown, pass an alert of that
// topic with the verdict Unknown and no subject.
func (t *Team) Observe(now time.Time, alerts []api.Alert) {
	if t.Since.IsZero() {
		return
	}
	o := observation{Team: t, now: now, before: t.differs, marks: map[api.Topic]int{}}
	t.differs = map[string]time.Time{}
	if t.Marks == nil {
		t.Marks = map[string]*Mark{}
	}
	if t.Since.Round(0).After(now) { // Otherwise each failure would seem older than the first hook.
		t.Since, t.unsaved = now, true
	}
	for _, m := range t.Marks {
		clock.Resume(now, &m.Reported)
		o.marks[m.Topic]++
	}
	listed := map[string]bool{}
	for i := range alerts {
		a := &alerts[i]
		key := keyOf(a.Topic, a.Subject)
		if a.Topic.IsCondition() {
			listed[key] = true
			o.condition(key, a)
		} else {
			listed[key] = o.failure(key, a)
		}
	}
	for _, key := range sorted.Keys(t.Marks) {
		switch m := t.Marks[key]; {
		case m.Open && !listed[key] && !listed[keyOf(m.Topic, "")]:
			o.end(key, key[len(m.Topic)+1:]+" no longer exists, or no longer needs attention")
		case m.Open, listed[key] && !m.Topic.IsCondition():
		case now.Sub(m.Reported) >= memory:
			delete(t.Marks, key)
			t.unsaved = true
		}
	}
}

// hasDiffered notes that a condition differs from its mark, and reports whether it has done so for d.
func (o *observation) hasDiffered(key string, d time.Duration) bool {
	since, ok := o.before[key]
	if !ok {
		since = o.now
	}
	if o.now.Sub(since) >= d {
		return true
	}
	o.differs[key] = since
	return false
}

func (o *observation) condition(key string, a *api.Alert) {
	open := o.Marks[key] != nil && o.Marks[key].Open
	switch {
	case a.Verdict == api.Good && open:
		o.end(key, a.Title)
	case a.Verdict != api.Bad || open:
	case a.Topic != api.Snapshots || o.hasDiffered(key, snapshotsPatience):
		o.report(key, a)
	}
}

// end reports the end of a condition, once that has lasted.
func (o *observation) end(key, title string) {
	m := o.Marks[key]
	ended, known := o.before[key]
	if !o.hasDiffered(key, m.wait(firstCalm)) {
		return
	}
	m.Open, m.Reported = false, o.now
	n := Notice{Topic: m.Topic, Ends: true, Title: title}
	if known && m.Topic == api.Outage && ended.After(m.Since) {
		n.Title += ", " + ended.Sub(m.Since).Round(time.Second).String() + " after the outage began"
	}
	o.post(n)
}

// failure handles the alert about a failure, and reports whether its mark must stay.
func (o *observation) failure(key string, a *api.Alert) bool {
	m := o.Marks[key]
	isStale := a.Verdict == api.Good && (a.Since.Before(o.Since) || o.now.Sub(a.Since) >= staleAge)
	switch {
	case isStale:
	case m != nil && m.Number == a.Number && m.Since.Equal(a.Since):
	case m != nil && a.Topic != api.Release && o.now.Sub(m.Reported) < m.wait(firstQuiet):
		return true
	case !o.report(key, a):
		return false
	}
	if a.Subject == api.OneOffs && o.OneOffs != a.Number {
		o.OneOffs, o.unsaved = a.Number, true
	}
	return !isStale
}

// report posts the notice for an alert, and marks its subject. It returns false if there is no room for the mark.
func (o *observation) report(key string, a *api.Alert) bool {
	m := &Mark{Topic: a.Topic, Reported: o.now, Open: a.Topic.IsCondition(), Number: a.Number, Since: a.Since}
	switch last := o.Marks[key]; {
	case last == nil && o.marks[a.Topic] >= maxMarks && a.Subject != api.OneOffs:
		return false
	case last == nil:
		o.marks[a.Topic]++
	case o.now.Sub(last.Reported) < memory:
		m.Repeats = last.Repeats + 1
	}
	o.Marks[key] = m
	o.post(Notice{Topic: a.Topic, Time: a.Since, Title: a.Title, Cause: a.Cause, Next: a.Next})
	return true
}

func (o *observation) post(n Notice) {
	n.ID = o.nextID()
	n.cut()
	for _, h := range o.Hooks {
		if h.getsMessages() {
			h.post(n)
		}
	}
	o.unsaved = true
}
