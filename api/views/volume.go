package views

import (
	"encoding/json"
	"time"
)

// VolumeState summarizes a volume.
type VolumeState string

// The states of volumes.
const (
	VolumeInUse  VolumeState = "in_use"
	VolumeUnused VolumeState = "unused"
	VolumeLost   VolumeState = "lost" // its agent is unreachable or gone
)

// Volume is an item of GET /views/volumes: a persistent volume, or the volume of a project.
type Volume struct {
	ID        string      `json:"id"` // opaque; ?id= selects it
	Name      string      `json:"name"`
	State     VolumeState `json:"state"`
	Project   string      `json:"project,omitempty"` // empty for a persistent volume, and for one that a run has created
	Team      string      `json:"team,omitempty"`    // empty if it belongs to a framework's login
	Role      string      `json:"role"`
	Principal string      `json:"principal,omitempty"` // of a persistent volume
	Agent     string      `json:"agent,omitempty"`     // the ID; empty until the first task of a project's volume is placed
	Host      string      `json:"host,omitempty"`
	SizeBytes float64     `json:"size_bytes,omitempty"` // reserved for a persistent volume
	UsedBytes *float64    `json:"used_bytes,omitempty"` // on disk; not set if that is unknown
	Measured  time.Time   `json:"measured,omitzero"`    // when UsedBytes was true
	UsedBy    []Ref       `json:"used_by"`              // tasks or services
	// Resource is a persistent volume in the JSON of the v1 API, as DESTROY_VOLUMES needs it.
	Resource json.RawMessage `json:"resource,omitempty"`
	// Unmanaged marks a named volume that only its agent knows. `mezzo volumes` adds those to the list.
	Unmanaged bool `json:"unmanaged,omitempty"`

	Protection VolumeProtection `json:"protection"`
	// Advice explains each Protection but VolumeProtected, and names the fix.
	Advice string `json:"advice,omitempty"`
	// Waived is set if a user has switched the volume's snapshots off, so that nothing warns of it.
	Waived   bool   `json:"waived,omitempty"`
	Schedule string `json:"schedule,omitempty"` // of its snapshots, such as "every 1h, keep 24h,7d"
	// Snapshot is the time of its last good snapshot, and Store is the host or the bucket that has it.
	Snapshot time.Time `json:"snapshot,omitzero"`
	Store    string    `json:"store,omitempty"`
	Error    string    `json:"error,omitempty"` // why the latest work on its snapshots has failed
	// Activity describes a move, a restore or a snapshot that runs now. Moving is set for the first two.
	Activity  string    `json:"activity,omitempty"`
	Moving    bool      `json:"moving,omitempty"`
	Pinned    bool      `json:"pinned,omitempty"`     // it stays on its agent in a drain
	OldCopies []OldCopy `json:"old_copies,omitempty"` // the oldest first
}

// VolumeProtection says whether a volume's data would survive the loss of its machine.
type VolumeProtection string

// The states of protection. Only VolumeProtected is good.
const (
	VolumeProtected   VolumeProtection = "protected"   // a recent, good snapshot is in a bucket or on another machine
	VolumePending     VolumeProtection = "pending"     // its first snapshot is not late yet
	VolumeUnprotected VolumeProtection = "unprotected" // it gets no snapshots
	VolumeOverdue     VolumeProtection = "overdue"     // its last good snapshot is older than its schedule allows
	VolumeOwnMachine  VolumeProtection = "own_machine" // its snapshots are only on its own machine
	VolumeAtRisk      VolumeProtection = "at_risk"     // its snapshots are damaged, or their store is lost
	VolumeUnknown     VolumeProtection = "unknown"     // the scheduler has not reported it
)

// OldCopy is a former copy of a volume, which an agent keeps until a user removes it.
type OldCopy struct {
	Name     string    `json:"name"` // "VOLUME@NUMBER"
	Agent    string    `json:"agent"`
	Host     string    `json:"host"`
	Bytes    float64   `json:"bytes"`
	SetAside time.Time `json:"set_aside"`
	Newer    bool      `json:"newer,omitempty"` // it is from a lost machine, and has writes that the volume lacks
}

// Failing reports whether the volume should have a good snapshot elsewhere, and has none.
func (v *Volume) Failing() bool {
	return v.Protection == VolumeOverdue || v.Protection == VolumeOwnMachine || v.Protection == VolumeAtRisk
}

// Words returns the state for people.
func (p VolumeProtection) Words() string {
	switch p {
	case VolumeOwnMachine:
		return "only on its own machine"
	case VolumeAtRisk:
		return "at risk"
	case "":
		return string(VolumeUnknown)
	default:
		return string(p)
	}
}
