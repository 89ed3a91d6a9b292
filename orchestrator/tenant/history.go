package tenant

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/eventlog"
	"mezzo/orchestrator/incidents"
)

// The log keeps the events of rollouts, and of changes with their authors. They outlast the project, so that they
// also record its removal. The events of tasks would double the log's writes, and stay in the leader's memory, except for
// the failures that package incidents chooses.
//
// An event's key is NUMBER/KIND/PROJECT, where NUMBER grows and has a fixed width, and PROJECT is a hash of the name.

// maxEventsOfTeam limits the stored events of a team, as eventlog.MaxOfKind does for one kind in one project. The oldest go first.
const maxEventsOfTeam = 4000

// storedEvent is the value of an event's record. Its Epoch is that of the eventlog.Log that has published it.
type storedEvent = incidents.Record

// record notes what c has done. The next flush saves and publishes it. service is empty for the whole project.
func (t *tenant) record(c access.Caller, project, service string, version uint64, message string) {
	t.recorded = append(t.recorded, api.Event{
		Time: time.Now(), Kind: api.ChangeEvent, Scope: api.Scope{Project: project, Service: service},
		User: userName(c), Version: version, Message: message,
	})
	t.dirty = true
}

// recordVolumes is like record for a change of some volumes.
func (t *tenant) recordVolumes(c access.Caller, project, message string, volumes ...string) {
	t.record(c, project, "", 0, message)
	last := &t.recorded[len(t.recorded)-1]
	*last = t.core.AboutVolumes(*last, volumes...)
}

// recordOneOff is like record for a one-off job. These events count as those of one project, so that many runs can't push
// out the changes of services.
func (t *tenant) recordOneOff(c access.Caller, id, message string) {
	t.recorded = append(t.recorded, api.Event{Time: time.Now(), Kind: api.ChangeEvent, Task: id, User: userName(c), Message: message})
	t.dirty = true
}

// recordPlan records the changes of a request that was applied. verb is empty for a submission.
func (t *tenant) recordPlan(c access.Caller, verb api.Verb, p api.Plan) {
	for _, change := range p.Changes {
		if change.Action != api.Unchanged {
			t.record(c, p.Project, change.Service, change.Version, describeChange(verb, change))
		}
	}
}

// describeChange returns a phrase that " by USER" can follow.
func describeChange(verb api.Verb, c api.Change) string {
	switch d := c.Differences; {
	case c.Action == api.Remove:
		return "removed"
	case verb == api.Rollback && c.Release == 0:
		return "rolled back"
	case verb == api.Rollback:
		return fmt.Sprintf("rolled back to release %d", c.Release)
	case c.Action == api.StopTasks:
		return "stopped"
	case c.Action == api.StartTasks:
		return "started"
	case c.Action == api.Create:
		return fmt.Sprintf("created in release %d", c.Release)
	case c.Action == api.Adjust && len(d) == 1 && d[0].Field == "replicas":
		return fmt.Sprintf("scaled from %s to %s", d[0].Old, d[0].New)
	case c.Action == api.Resize:
		return fmt.Sprintf("resized in release %d", c.Release)
	case len(d) > 0:
		return fmt.Sprintf("updated to release %d", c.Release)
	case c.Action == api.Update && c.Release == 0:
		return "restarted"
	case c.Action == api.Update:
		return fmt.Sprintf("restarted in release %d", c.Release)
	case verb == api.RunNow || verb == api.Restart:
		return "run"
	case verb == api.Rebalance:
		return "rebalanced"
	case verb == api.Retry:
		return "tried again"
	case c.Release == 0:
		return "submitted"
	}
	return fmt.Sprintf("submitted in release %d", c.Release)
}

// causesFirst returns the events of one commit: what users have done, and then its effects. A change is recorded after the core
// has handled it, so it gets the time of the first effect. Otherwise a later leader, which sorts by time, would swap them.
func causesFirst(changes, effects []api.Event) []api.Event {
	for i := range changes {
		if len(effects) > 0 && effects[0].Time.Before(changes[i].Time) {
			changes[i].Time = effects[0].Time
		}
	}
	return append(changes, effects...)
}

func hashOf(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:16])
}

// eventRecords returns the changes of the log that store those of events that it keeps, and drop older ones.
func (t *tenant) eventRecords(events []api.Event) (changes []effect.Record) {
	events = slices.DeleteFunc(slices.Clone(events), func(e api.Event) bool { return !eventlog.IsStored(e) })
	if len(events) == 0 {
		return nil
	}
	number, keys := t.records.events.lastNumber(), make([]string, len(events))
	for i, e := range events {
		number++
		keys[i] = fmt.Sprintf("%016x/%s/%s", number, e.Kind, hashOf(e.Project))
	}
	dropped := t.records.events.excessWith(keys)
	for _, key := range sorted.Keys(dropped) {
		changes = append(changes, effect.Record{Key: t.records.event + key})
	}
	for i, key := range keys {
		if !dropped[key] {
			value := encode(storedEvent{Epoch: t.set.deps.Events.Epoch(), Event: eventlog.OfTeam(t.team, events[i])})
			changes = append(changes, effect.Record{Key: t.records.event + key, Value: value})
		}
	}
	return changes
}

// storedEvents returns the stored events of a scope's team and project whose variables have a name that is wanted.
func (set *Set) storedEvents(scope api.Scope, wanted func(name string) bool) iter.Seq[storedEvent] {
	prefix, project := set.cfg.Prefix+eventPrefix, hashOf(scope.Project)
	if scope.Team != api.AllTeams {
		prefix += hashOf(scope.Team) + "/"
	}
	return func(yield func(storedEvent) bool) {
		for _, v := range set.deps.Stored(prefix) {
			var e storedEvent
			if scope.Project != "" && !strings.HasSuffix(v.Name(), project) || !wanted(v.Name()) || json.Unmarshal(v.Value(), &e) != nil {
				continue
			}
			e.ID = strings.TrimPrefix(v.Name(), set.cfg.Prefix)
			e.Severity = cmp.Or(e.Severity, api.SeverityInfo)
			if !yield(e) {
				return
			}
		}
	}
}

// EarlierEvents returns the wanted events of a scope that have left the ring or were never in it, the oldest first. kind is the only
// kind that is wanted, or empty. Only in the latter case does the result show its gaps.
func (set *Set) EarlierEvents(scope api.Scope, kind string, wanted func(api.Event) bool) (all []api.Event) {
	const kept = "of the time before, only the latest changes, rollouts, failures and lost machines are kept"
	forgotten, spared := set.deps.Events.ForgottenUntil(), set.deps.Events.SparedOf(scope.Team)
	var gaps []api.Event
	if len(spared) >= eventlog.MaxOfKind && scope.Team != api.AllTeams {
		gaps = append(gaps, api.Event{ID: "gap/spared", Time: spared[0].Time, Kind: api.Gap, Message: "there were too many events; " + kept})
	}
	all = slices.DeleteFunc(spared, func(e api.Event) bool { return !wanted(e) })
	failures := map[string]bool{} // the IDs of the tasks whose failures are spared, and may be stored too
	for _, e := range all {
		failures[e.Task] = failures[e.Task] || e.Failure != 0
	}
	hasOlder := false
	for e := range set.storedEvents(scope, func(name string) bool { return kind != string(api.ChangeEvent) || !incidents.IsKey(name) }) {
		isOlder, isSpared := e.Epoch != set.deps.Events.Epoch(), e.Failure != 0 && failures[e.Task]
		if (isOlder || !e.Time.After(forgotten)) && !isSpared && wanted(e.Event) {
			all = append(all, e.Event)
			hasOlder = hasOlder || isOlder
		}
	}
	if hasOlder {
		gaps = append(gaps, api.Event{ID: "gap/term", Time: set.began, Kind: api.Gap, Message: "the leader has changed or restarted; " + kept})
	}
	if kind == "" {
		all = append(all, gaps...)
	}
	slices.SortFunc(all, func(a, b api.Event) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID)) })
	if kind == "" {
		return incidents.WithGaps(all)
	}
	return all
}
