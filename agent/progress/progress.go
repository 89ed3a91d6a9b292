// Package progress keeps the two facts by which a cluster notices that a disk has been put back to an older state.
//
//   - The mark says how far the masters' history had advanced when the agent last acted on it. The leader checks it; see package
//     master/history.
//   - The serial says how far the agent's own disk has advanced. The masters remember it, and the agent checks it in each Welcome.
//
// Both are in one record, which joins the commits that the agent makes anyway. docs/design/masters.md#old-disks gives the reasons.
//
//mezzo:pure package
package progress

import (
	"encoding/json"
	"time"

	"mezzo/api/wire/link"
)

// Key is the key of the record in the agent's checkpoint. The record belongs to the disk, so it outlives the agent's ID.
const Key = "progress"

const (
	// raiseInterval is how often the serial of a disk with volumes rises although the agent changes nothing. Tasks write to volumes anyway.
	raiseInterval = time.Minute
	// noticeTime is how long the agent reports that its disk was reverted.
	noticeTime = 7 * 24 * time.Hour
)

// record is stored as JSON.
type record struct {
	Mark   *link.Mark `json:"mark,omitempty"`
	Serial uint64     `json:"serial"`
	// Reverted is as in link.Disk, and Reported is for how long the agent has reported it. No step of the wall clock changes that.
	Reverted int64         `json:"reverted,omitempty"`
	Reported time.Duration `json:"reported,omitempty"`
}

// Tracker holds the record, and decides when it is saved. The zero value is that of a new disk.
type Tracker struct {
	record
	// checked is set while the agent has a leader that remembers serials. The serial rises only then, so that a restored disk can't
	// grow past the number that the masters know before the agent has compared the two.
	checked bool
	unsaved bool      // the record differs from the one on disk
	due     bool      // the record must be saved even if nothing else has changed
	raised  time.Time // when Tick last raised the serial, or when the agent attached
	ticked  time.Time // the time of the last Tick, likewise
}

// Load returns the Tracker for a saved record. A value that is empty or unreadable gives that of a new disk.
func Load(value []byte) (t Tracker) {
	if json.Unmarshal(value, &t.record) != nil {
		return Tracker{}
	}
	return t
}

// ForHello returns the value of link.Hello.Mark.
func (t *Tracker) ForHello() *link.Mark {
	if t.Mark == nil {
		return &link.Mark{}
	}
	return t.Mark
}

// Attached compares the serial with the one in a Welcome, and reports whether the disk is older than it was.
func (t *Tracker) Attached(now time.Time, known uint64) (reverted bool) {
	t.raised, t.ticked = now, now
	if known <= t.Serial {
		return false
	}
	t.Serial, t.Reverted, t.Reported = known, max(now.Unix(), 1), 0
	t.unsaved, t.due = true, true
	return true
}

// Detached notes that the agent has lost its leader.
func (t *Tracker) Detached() { t.checked = false }

// Marked takes a mark of the leader. The first one of a stream is saved at once, and later ones with the next commit or Tick.
func (t *Tracker) Marked(m *link.Mark) {
	t.Mark, t.unsaved = m, true
	if !t.checked {
		t.checked, t.due = true, true
		t.Serial++
	}
}

// Tick must be called for each Ping of the leader. hasVolumes says whether the disk has named volumes.
func (t *Tracker) Tick(now time.Time, hasVolumes bool) {
	if t.Reverted != 0 {
		t.Reported, t.unsaved = t.Reported+now.Sub(t.ticked), true
	}
	if t.Reported >= noticeTime {
		t.Reverted, t.Reported = 0, 0
	}
	if t.checked && hasVolumes && now.Sub(t.raised) >= raiseInterval {
		t.Serial++
		t.raised, t.unsaved = now, true
	}
	t.ticked, t.due = now, t.unsaved
}

// Value returns the record to write, or nil if there is no need. hasChanges says whether the commit has other records. The caller
// calls Saved if the write succeeds. After a failure, the record waits for the next commit or Tick.
func (t *Tracker) Value(hasChanges bool) []byte {
	if hasChanges && t.checked {
		t.Serial++
		t.unsaved = true
	}
	wanted := t.unsaved && (hasChanges || t.due)
	if t.due = false; !wanted {
		return nil
	}
	value, _ := json.Marshal(t.record) // numbers and bytes can't fail
	return value
}

// Saved notes that the last Value is on disk.
func (t *Tracker) Saved() { t.unsaved = false }
