package core

import (
	"cmp"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/sizing"
	"mezzo/internal/liveness/backoff"
)

const (
	// The first restart is immediate. Later ones wait from minBackoff to maxBackoff, until a task has run for goodRun.
	minBackoff = time.Second
	maxBackoff = 5 * time.Minute
	goodRun    = time.Minute

	// unplacedTime is how long a slot waits for an offer before the core assumes that there is no room.
	unplacedTime = 5 * time.Second
	// surgeTime is how long an update waits for room beside the old task before it stops that task first.
	surgeTime = 30 * time.Second
)

// slotRecord is the stored part of a slot.
type slotRecord struct {
	ID     uint64 `json:"id"`              // unique among the service's slots
	Number int    `json:"number"`          // of the replica; a retired slot may have the same
	Agent  string `json:"agent,omitempty"` // the only agent that it may use; set for global services
	Run    uint64 `json:"run,omitempty"`   // the number of its run; set for jobs
	// Retired slots only wait for their tasks to end.
	Retired bool        `json:"retired,omitempty"`
	Tasks   []*task     `json:"tasks,omitempty"` // the oldest first; replaced, never changed in place
	Last    *taskRecord `json:"last,omitempty"`  // a copy of the last task that ended, unless the core stopped it
	// Left is the ID of the agent on which the slot has lost a task, until the replicas have spread again.
	Left string `json:"left,omitempty"`
	// Reserved is the size of its latest task.
	Reserved sizing.Size `json:"reserved,omitzero"`

	// Failures, NotBefore, Done, Probation and Crashes apply to tasks with this Template.
	Template  string      `json:"template,omitempty"`
	Failures  int         `json:"failures,omitempty"` // in a row
	NotBefore time.Time   `json:"not_before,omitzero"`
	Done      api.Outcome `json:"done,omitempty"` // set if the restart policy starts no further task
	Restarts  int         `json:"restarts,omitempty"`
	// Probation is how long a task must be ready before the replica is healthy again; 0 unless it has crashed. See crashloop.go.
	Probation time.Duration `json:"probation,omitempty"`
	Crashes   int           `json:"crashes,omitempty"` // since the probation began, or since a user has asked for a retry

	// Ran has the end of each command that no rollback may repeat, by version.family. It is InProgress if the core has
	// stopped the task. See oneshot.go.
	Ran map[string]api.Outcome `json:"ran,omitempty"`

	// Turn is the ID of the last rollout that let it change to the current version, and FailedIn that of the last one
	// in which it failed. Busy is set from the turn of a slot that had a ready task until its new task is proven.
	Turn     uint64 `json:"turn,omitempty"`
	FailedIn uint64 `json:"failed_in,omitempty"`
	Busy     bool   `json:"busy,omitempty"`
}

// slot is the place of one replica, or of one completion of a job.
type slot struct {
	slotRecord
	service *service
	key     string // of its record
	stored  bool   // it has a record
	drops   int    // launches in a row whose offers were no longer valid

	pull  *pull     // nil unless its old task waits for one
	want  want      // what it needs an offer for
	since time.Time // since when it has wanted a task of that version
	// searchedIn is the latest round of groupTurns in which it has had its turn. Rounds count from 1.
	searchedIn int
	// awaitedNumber is the number that the slot needs in order to mount the volume on its agent. It is 0 unless the slot waits for
	// matchNumbers to give it that number.
	awaitedNumber int
}

// wantKind is the reason why a slot needs an offer. Lower kinds are served first.
type wantKind int

const (
	nothing wantKind = iota
	resume           // it has stopped its task in order to replace it
	fill             // it has no task
	surge            // it starts a task beside the old one
	fetch            // it pulls the new image before it stops the old task
	probe            // it stops the old task as soon as an offer shows that the new one has room
)

// want describes the task that a slot waits for.
type want struct {
	kind      wantKind
	version   *version
	size      sizing.Size
	old       *task // the task to replace; set for surge, fetch and probe
	move      bool  // old must leave its agent
	elsewhere bool  // for fetch: another agent than that of old will do
	withData  bool  // for probe: a transfer brings the volumes, so their agent does not matter
}

func (sl *slot) save() {
	sl.stored = true
	sl.service.core.store.put(sl.key, &sl.slotRecord)
}

func (sl *slot) retire() {
	sl.Retired = true
	sl.want = want{}
	sl.dropPull()
	if sl.stored {
		sl.save()
	}
	for _, t := range sl.Tasks {
		t.stop("it is no longer needed")
	}
}

// retry ends the slot's back-off, and lets it start again if it has given up.
func (sl *slot) retry() {
	if sl.Done == api.GaveUp || sl.Done == "" && sl.Failures > 0 {
		sl.Failures, sl.NotBefore, sl.Done = 0, time.Time{}, ""
		sl.Crashes = 0
		sl.save()
	}
}

// setWant records what the slot waits for. A replica with an automatic size that finds no room for it makes do with
// the size of its last task.
func (sl *slot) setWant(w want) {
	s := sl.service
	if s.blocked() != "" || w.kind != nothing && w.version.StandsFor != "" {
		w = want{}
	}
	if w.kind != nothing && w.kind != fetch && awaitsScout(s, w.version) {
		w = want{}
	}
	if w.kind != nothing {
		if sl.want.kind == nothing || sl.want.version.Template != w.version.Template || (sl.want.old == nil) != (w.old == nil) {
			sl.since = s.core.now
			s.patience = time.Time{}
		}
		if least := sl.leastSize(w.version, w.size); least != w.size && s.reached(sl.since.Add(unplacedTime)) {
			w.size = least
		}
		s.core.stale = s.core.stale || w != sl.want
	}
	sl.want = w
}

// unplaced reports whether the slot has no task, and has waited so long that there seems to be no room.
func (sl *slot) unplaced() bool {
	return sl.want.kind == fill && sl.service.reached(sl.since.Add(unplacedTime))
}

// delay makes the slot wait before its next task, the longer the more tasks have failed in a row.
func (sl *slot) delay(failures int, first time.Duration) {
	var wait time.Duration
	if first > 0 {
		wait = backoff.Policy{Min: first, Max: max(first, maxBackoff)}.Ceiling(failures)
	} else if failures > 1 {
		wait = backoff.Policy{Min: minBackoff, Max: maxBackoff}.Ceiling(failures - 1)
	}
	sl.NotBefore = sl.service.core.now.Add(wait)
}

// restart applies the restart policy to a task of a service that has ended by itself. grows is set if the task ran
// out of memory, and the next one gets more.
func (sl *slot) restart(t *task, how ending, grows bool) {
	s := sl.service
	own := policyOf(t)
	final := own.OneShot() && endOneShot(t, how)
	if how == succeeded && own.Restart.Condition != spec.Always {
		remember(t, api.Succeeded)
	}
	switch {
	case final && (how == vanished || how == taken):
		how = killed // It is not replaced, but its version is not to blame.
	case how == vanished:
		how = taken
	}
	if how == dropped || how == taken && t.Running.IsZero() {
		sl.drops++
		sl.delay(sl.drops, 0)
	}
	if how == dropped || how == taken || t.version.Template != sl.Template {
		return
	}
	policy := s.current.spec.Restart
	if !t.Running.IsZero() && t.Ended.Sub(t.Running) >= cmp.Or(policy.Window.D(), goodRun) {
		sl.Failures = 0
	}
	sl.Failures++
	sl.delay(sl.Failures, policy.Delay.D())
	if how != killed && !grows {
		sl.beginProbation(t)
	}
	usedUp := policy.MaxAttempts > 0 && sl.Failures > policy.MaxAttempts
	switch {
	case how == succeeded && (policy.Condition != spec.Always || usedUp):
		sl.Done = api.Succeeded
		return
	case final, usedUp && !grows:
		sl.Done = api.GaveUp
	}
	if sl.Done == "" {
		sl.Restarts++
	}
	if how != killed && (!grows || final) && t.version.Template == s.current.Template {
		sl.FailedIn = s.Rollout.ID
	}
}
