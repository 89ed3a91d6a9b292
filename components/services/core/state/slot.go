package state

import (
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/components/services/core/restart"
	"mezzo/components/services/core/sizing"
)

// SlotRecord is the stored part of a slot.
type SlotRecord struct {
	ID     uint64 `json:"id"`              // unique among the service's slots
	Number int    `json:"number"`          // of the replica; a retired slot may have the same
	Agent  string `json:"agent,omitempty"` // the only agent that it may use; set for global services
	Run    uint64 `json:"run,omitempty"`   // the number of its run; set for jobs
	// Numbers has the number of each per-replica volume of a global service on Agent, by the name with the placeholder.
	// It is replaced, never changed in place.
	Numbers map[string]int `json:"numbers,omitempty"`
	// Retired slots only wait for their tasks to end.
	Retired bool        `json:"retired,omitempty"`
	Tasks   []*Task     `json:"tasks,omitempty"` // the oldest first; replaced, never changed in place
	Last    *TaskRecord `json:"last,omitempty"`  // a copy of the last task that ended, unless the core stopped it
	// Left is the ID of the agent on which the slot has lost a task, until the replicas have spread again.
	Left string `json:"left,omitempty"`
	// Interruption is set from the loss of a task with its machine until the slot's next task runs, if the service has dependencies.
	Interruption Interruption `json:"interruption,omitzero"`
	// Reserved is the size of its latest task.
	Reserved sizing.Size `json:"reserved,omitzero"`

	// Failures, NotBefore, Done, Probation and Crashes apply to tasks with this Template.
	Template  string      `json:"template,omitempty"`
	Failures  int         `json:"failures,omitempty"` // in a row
	NotBefore time.Time   `json:"not_before,omitzero"`
	Done      api.Outcome `json:"done,omitempty"` // set if the restart policy starts no further task
	Restarts  int         `json:"restarts,omitempty"`
	// Probation is how long a task must be ready before the replica is healthy again; 0 unless it has crashed. See package replicas.
	Probation time.Duration `json:"probation,omitempty"`
	Crashes   int           `json:"crashes,omitempty"` // since the probation began, or since a user has asked for a retry
	// Strikes counts its crashes in the trial of a version.
	Strikes Strikes `json:"strikes,omitzero"`

	// Ran has the end of each command that no rollback may repeat, by Version.command. It is InProgress if the core has
	// stopped the task. See oneshot.go.
	Ran map[string]api.Outcome `json:"ran,omitempty"`

	// Turn is the ID of the last rollout that let it change to the current version, and FailedIn that of the last one
	// in which it failed. Busy is set from the turn of a slot that had a ready task until its new task is proven.
	Turn     uint64 `json:"turn,omitempty"`
	FailedIn uint64 `json:"failed_in,omitempty"`
	Busy     bool   `json:"busy,omitempty"`
	// Room is set while it is Busy, if it has stopped its task first. It is replaced, never changed in place. See room.go.
	Room *Room `json:"room,omitempty"`
	// Launched is the number of the version of its last launch, or 0 if the service has returned from that version.
	Launched uint64 `json:"launched,omitempty"`
	// Disk is that of Agent at the last launch. See ahead.go.
	Disk string `json:"disk,omitempty"`
}

// Strikes counts the crashes of one replica in a Trial.
type Strikes struct {
	Trial  uint64    `json:"trial"` // its ID
	Count  int       `json:"count"`
	First  time.Time `json:"first"`            // when the first of them happened
	Looped bool      `json:"looped,omitempty"` // they amount to a crash loop
}

// Interruption says where and when a slot has lost its task. See package recovery.
type Interruption struct {
	Agent string    `json:"agent"`
	At    time.Time `json:"at"`
}

// Slot is the place of one replica, or of one completion of a job.
type Slot struct {
	SlotRecord
	Service *Service

	Want  Want      // what it needs an offer for
	Since time.Time // since when it has wanted a task of that version
	Pull  *Pull     // nil unless its old task waits for one
	Drops int       // launches in a row that have started nothing
	// SearchedIn is the latest round in which package placement has searched for its group. Rounds count from 1.
	SearchedIn int

	key        string // of its record
	stored     bool   // it has a record
	awaitsData bool   // see SetAwaitsData
}

// AddSlot appends a slot that has no task yet. agent is empty unless the slot may use only that one. The slot is not stored before
// its first change, because the controller would add it again.
func (s *Service) AddSlot(number int, agent string) *Slot {
	s.lastSlot++
	sl := &Slot{SlotRecord: SlotRecord{ID: s.lastSlot, Number: number, Agent: agent}, Service: s, key: s.key("slot", s.lastSlot)}
	s.Slots = append(s.Slots, sl)
	sl.restoreAhead()
	return sl
}

// Edit returns the record for a change. The store saves it, and has the service reconciled.
func (sl *Slot) Edit() *SlotRecord {
	sl.stored = true
	sl.Service.changed(sl.key, &sl.SlotRecord)
	return &sl.SlotRecord
}

func (sl *Slot) deleteRecord() {
	delete(sl.Service.Store.renumbered, sl)
	if sl.stored {
		sl.Service.Store.Journal.Put(sl.key, nil)
	}
}

// MayChange reports whether the slot may change to the current version. In a rollout that is held, only the slots that
// have had their turn do. All have had it if the version has failed after its rollout.
func (sl *Slot) MayChange() bool {
	s := sl.Service
	return !s.Rollout.Held() || sl.Turn == s.Rollout.ID || s.Rollout.Phase == Paused && s.Current.Trial.Lost
}

// Retire gives up the slot, and stops its tasks.
func (sl *Slot) Retire() {
	sl.saveAhead()
	sl.Retired = true
	if sl.stored {
		sl.Edit()
	}
	sl.ClearWant()
	sl.DropPull()
	for _, t := range sl.Tasks {
		t.Stop("it is no longer needed")
	}
}

// RetireSlots gives up the slots that selected returns true for.
func (s *Service) RetireSlots(selected func(*Slot) bool) {
	for _, sl := range s.Slots {
		if !sl.Retired && selected(sl) && !s.Postponed() {
			sl.Retire()
		}
	}
}

// SweepSlots deletes the retired slots whose tasks have ended. A lost task matters only if it is binding.
func (s *Service) SweepSlots() {
	before := len(s.Slots)
	s.Slots = slices.DeleteFunc(s.Slots, func(sl *Slot) bool {
		if !sl.Retired || s.Postponed() {
			return false
		}
		for _, t := range sl.Tasks {
			t.AskIfSilent()
			if t.Lost() && !t.Binding() {
				t.GiveUp()
			}
		}
		if len(sl.Tasks) == 0 {
			sl.deleteRecord()
		}
		return len(sl.Tasks) == 0
	})
	s.Store.Compaction.Removed(before - len(s.Slots))
}

// FollowTemplate forgets the failures of the slot's earlier template, and sets Done. It costs no write, because a new leader
// comes to the same result.
func (sl *Slot) FollowTemplate(template string, done api.Outcome) {
	sl.Template, sl.Done = template, done
	sl.Failures, sl.NotBefore, sl.Probation = 0, time.Time{}, 0
}

// BackOff makes the slot wait before its next task. The arguments are those of restart.Backoff.
func (sl *Slot) BackOff(failures int, first time.Duration) {
	sl.Edit().NotBefore = sl.Service.Store.Now.Add(restart.Backoff(failures, first))
}

// BackOffLaunch counts a launch that has started nothing, and makes the slot wait if that keeps happening.
func (sl *Slot) BackOffLaunch() {
	sl.Drops++
	sl.BackOff(sl.Drops, 0)
}

// Retry ends the slot's back-off, and lets it start again if it has given up.
func (sl *Slot) Retry() {
	if sl.Done == api.GaveUp || sl.Done == "" && sl.Failures > 0 {
		r := sl.Edit()
		r.Failures, r.Crashes, r.NotBefore, r.Done = 0, 0, time.Time{}, ""
	}
}

// GaveUp reports whether the slot is wanted, but its restart policy starts no further task after a failure.
func (sl *Slot) GaveUp() bool { return !sl.Retired && sl.Done == api.GaveUp }

// HasReachableTask reports whether the slot has a task that is not lost.
func (sl *Slot) HasReachableTask() bool {
	return slices.ContainsFunc(sl.Tasks, func(t *Task) bool { return !t.Lost() })
}

// Available reports whether the slot has a task that is known to be ready.
func (sl *Slot) Available() bool { return slices.ContainsFunc(sl.Tasks, (*Task).Available) }

// Staying returns the newest task of the slot that is neither stopping nor lost, or nil.
func (sl *Slot) Staying() *Task {
	for _, t := range slices.Backward(sl.Tasks) {
		if t.Stays() {
			return t
		}
	}
	return nil
}

// Stranded reports whether the slot has tasks, and all of them are on missing agents.
func (sl *Slot) Stranded() bool {
	return len(sl.Tasks) > 0 && !slices.ContainsFunc(sl.Tasks, func(t *Task) bool { return t.Node.Verdict < Missing })
}

// Twin returns the task that the slot's next task would duplicate, if the service forbids a second copy or that task MayHaveData.
// Otherwise it returns nil. That task is lost, or it still stops after the service was scaled down, renamed or given another mode.
func (sl *Slot) Twin() *Task {
	for _, t := range sl.Service.Binders {
		otherMode := (t.Slot.Agent == "") != (sl.Agent == "")
		sameReplica := sl.Agent == "" && (t.Slot.Number == sl.Number || sl.Run != 0)
		precedes := t.Slot.Retired && (otherMode || sameReplica)
		if t.Slot == sl || t.Service() != sl.Service || precedes {
			return t
		}
	}
	return nil
}
