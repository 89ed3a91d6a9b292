// Package incidents decides which failures of tasks, and which losses of machines, the masters store for one team. They are stored
// among the team's events, so they outlast the machine, the leader and the service. See docs/design/observability.md#stored-failures.
//
// A failure is stored twice: at once, together with the end of its task, and again when its agent has delivered the last output.
// Failures that come too fast are not stored one by one. The latest of each service waits for its turn, and replaces those before
// it. Each failure has a number, so a reader sees how many are missing:
//
//	failed   1 2 3 … 10 11 12 13 14          15
//	stored   1 2 3 … 10             14 (a minute later)   15 (two minutes later)
//
// While a failure waits, only the leader's memory has it. So a gap is stored in its place, and remains if the failure is lost.
//
//mezzo:pure package
package incidents

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/wire/history"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
)

// Limits of what is stored.
const (
	MaxOfTeam      = 300 // failures; a team has as many events about machines
	maxOfService   = 20
	maxOutputBytes = 2 << 10
	// quietTime is how long a service must go without a failure for the next one to begin a series.
	quietTime = time.Hour
)

// How fast failures are stored.
var (
	serviceRate = rate{burst: 10, interval: time.Minute}
	teamRate    = rate{burst: 100, interval: 2 * time.Second}
)

// rate allows some actions at once, and then one in each interval. Its user keeps the time until which the past ones count.
type rate struct {
	burst    int
	interval time.Duration
}

// next returns the earliest time of the next action.
func (r rate) next(spent time.Time) time.Time {
	return spent.Add(-time.Duration(r.burst-1) * r.interval)
}

// spend returns the new value of spent after an action.
func (r rate) spend(spent, now time.Time) time.Time { return latest(spent, now).Add(r.interval) }

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Record is the stored value of an event. Only incidents have more than Epoch and Event.
type Record struct {
	Epoch string `json:"epoch"` // names the term that has published it
	api.Event
	Agent     string `json:"agent,omitempty"`     // its ID
	Framework string `json:"framework,omitempty"` // its ID
	Lost      bool   `json:"lost,omitempty"`      // the machine is lost, and not back
	CutOff    bool   `json:"cut_off,omitempty"`   // Lost is set, but the machine was only cut off
	First     bool   `json:"first,omitempty"`     // the failure begins a series, or is the first of its version

	// Complete is set once Output is known. It is as private as the task's log: the rules decide by the users of the next two fields.
	Complete      bool           `json:"complete,omitempty"`
	SandboxUser   string         `json:"sandbox_user,omitempty"`
	FrameworkUser string         `json:"framework_user,omitempty"`
	Output        []history.Line `json:"output,omitempty"`
}

// kind is the middle part of an incident's key, which is NUMBER/incident/PROJECT like that of other events.
const kind = "/incident/"

// IsKey reports whether the key of an event's record, or the name of its variable, is that of an incident.
func IsKey(key string) bool { return strings.Contains(key, kind) }

// entry is a stored Record, without its output.
type entry struct {
	Record
	key   string
	tries int       // how often this Book has asked for the output
	retry time.Time // when it may ask again
}

// series is what the Book knows of the failures of one service.
type series struct {
	last    api.Event // its latest failure
	spent   time.Time // see rate
	waiting *Record   // that failure, if it has yet to be stored
	gapKey  string    // the key of the gap that stands for the waiting failure; empty without one
}

// Book has the incidents of one team. Its methods collect changes of records, which Take returns.
type Book struct {
	epoch string
	hash  func(project string) string // returns the last part of a key

	number   uint64                // of the newest key
	failures []*entry              // the oldest first; with the gaps that earlier Books have left
	machines []*entry              // the oldest first
	services map[api.Scope]*series // those with a stored or a waiting failure
	waiting  []*series             // those with a waiting failure, in the order of their turns
	lost     map[loss]Record       // the machines that are not back, also if their records are gone
	spent    time.Time             // see rate
	asking   time.Time             // until then, the answer to the last request for output may still come
	changes  map[string][]byte     // by key; nil deletes the record
}

// Open returns the Book of a team whose events have these records, by key. It ignores those that it can't read.
func Open(epoch string, records map[string][]byte, hash func(project string) string) *Book {
	b := &Book{epoch: epoch, hash: hash, services: map[api.Scope]*series{}, lost: map[loss]Record{}, changes: map[string][]byte{}}
	for _, key := range sorted.Keys(records) {
		e := &entry{key: key}
		if !IsKey(key) || json.Unmarshal(records[key], &e.Record) != nil {
			continue
		}
		text, _, _ := strings.Cut(key, "/")
		b.number, _ = strconv.ParseUint(text, 16, 64) // add has written it
		e.Output = nil
		if e.Kind == api.MachineEvent {
			b.machines = append(b.machines, e)
			b.noteMachine(e.Record)
			continue
		}
		b.failures = append(b.failures, e)
		b.services[e.Scope] = cmp.Or(b.services[e.Scope], &series{})
		if e.Kind != api.Gap {
			b.services[e.Scope].last = e.Event
		}
	}
	return b
}

// Fail notes the failure of a task, and returns its event with the number. r has no Agent if no agent has seen the task.
func (b *Book) Fail(now time.Time, r Record) api.Event {
	s := cmp.Or(b.services[r.Scope], &series{})
	r.Failure = s.last.Failure + 1
	r.First = r.Version != s.last.Version || r.Time.Sub(s.last.Time) >= quietTime
	r.Complete = r.Agent == ""
	s.last = r.Event
	switch {
	case s.waiting != nil:
		r.First = r.First || s.waiting.First
		s.waiting = &r
	case len(b.waiting) == 0 && !now.Before(b.turn(s)):
		b.store(now, s, r)
	case len(b.waiting) < MaxOfTeam:
		s.waiting = &r
		b.waiting = append(b.waiting, s)
		b.services[r.Scope] = s
		b.storeWaiting(now)
		if s.waiting != nil {
			text := fmt.Sprintf("%s/%s has failed again, but that failure and any that followed soon are not kept", r.Project, r.Service)
			s.gapKey = b.add(Record{Event: api.Event{Time: r.Time, Kind: api.Gap, Scope: r.Scope, Message: text}, Complete: true}).key
		}
	}
	return r.Event
}

// turn returns when the next failure of a service may be stored.
func (b *Book) turn(s *series) time.Time {
	return latest(serviceRate.next(s.spent), teamRate.next(b.spent))
}

// storeWaiting stores the failures whose turn has come.
func (b *Book) storeWaiting(now time.Time) {
	b.waiting = slices.DeleteFunc(b.waiting, func(s *series) bool {
		if now.Before(b.turn(s)) {
			return false
		}
		r := *s.waiting
		if s.gapKey != "" {
			b.changes[s.gapKey] = nil
		}
		s.waiting, s.gapKey = nil, ""
		b.store(now, s, r)
		return true
	})
}

// store stores a failure, and drops older ones if there are too many.
func (b *Book) store(now time.Time, s *series, r Record) {
	s.spent = serviceRate.spend(s.spent, now)
	b.spent = teamRate.spend(b.spent, now)
	b.services[r.Scope] = s
	b.failures = append(b.failures, b.add(r))
	for b.dropExcess() {
	}
}

// dropExcess drops one stored failure or gap if there are too many, and reports whether it has.
func (b *Book) dropExcess() bool {
	byService := map[api.Scope][]*entry{}
	for _, e := range b.failures {
		byService[e.Scope] = append(byService[e.Scope], e)
	}
	most := byService[b.failures[0].Scope]
	for _, e := range b.failures { // so one service's loop can't push out the failures of the others
		if len(byService[e.Scope]) > len(most) {
			most = byService[e.Scope]
		}
	}
	if len(most) <= maxOfService && len(b.failures) <= MaxOfTeam {
		return false
	}
	// The first failure of a series often has the cause, so those in the older half go last.
	dropped := most[max(0, slices.IndexFunc(most[:len(most)/2+1], func(e *entry) bool { return !e.First && e != most[len(most)-1] }))]
	b.failures = slices.DeleteFunc(b.failures, func(e *entry) bool { return e == dropped })
	b.changes[dropped.key] = nil
	if len(most) == 1 && b.services[dropped.Scope].waiting == nil {
		delete(b.services, dropped.Scope)
	}
	return true
}

// add stores a new record.
func (b *Book) add(r Record) *entry {
	b.number++
	r.Epoch = b.epoch
	e := &entry{Record: r, key: fmt.Sprintf("%016x%s%s", b.number, kind, b.hash(r.Project))}
	b.put(e.key, r)
	return e
}

func (b *Book) put(key string, r Record) {
	b.changes[key], _ = json.Marshal(r) // it has nothing that JSON can't encode
}

// Take returns the changes of records since the last call.
func (b *Book) Take(now time.Time) (records []effect.Record) {
	b.storeWaiting(now)
	for _, key := range slices.Sorted(maps.Keys(b.changes)) {
		records = append(records, effect.Record{Key: key, Value: b.changes[key]})
	}
	clear(b.changes)
	return records
}

// Wake returns the earlier of other and the time at which Take has something to do, or Ask if the caller asks. The zero time means
// never. Call it after those.
func (b *Book) Wake(other time.Time, asks bool) time.Time {
	consider := func(at time.Time) {
		if other.IsZero() || at.Before(other) {
			other = at
		}
	}
	for _, s := range b.waiting {
		consider(b.turn(s))
	}
	for _, e := range b.failures {
		if asks && e.wantsOutput() {
			consider(latest(e.retry, b.asking))
		}
	}
	return other
}
