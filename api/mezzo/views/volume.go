package views

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// VolumeState summarizes a volume.
type VolumeState string

// The states of volumes.
const (
	VolumeInUse  VolumeState = "in_use"
	VolumeUnused VolumeState = "unused"
	VolumeLost   VolumeState = "lost" // its agent is unreachable or gone
	// The item is no volume, but a copy whose name no volume has: see Volume.Copy.
	VolumeDeleted   VolumeState = "deleted"
	VolumeUnclaimed VolumeState = "unclaimed"
)

// Volume is an item of GET /views/volumes: a persistent volume, the volume of a project, or a copy that no volume has.
type Volume struct {
	ID        string      `json:"id"` // opaque; ?id= selects it
	Name      string      `json:"name"`
	State     VolumeState `json:"state"`
	Project   string      `json:"project,omitempty"` // empty for a persistent volume, and for one that a run has created
	Team      string      `json:"team,omitempty"`    // empty if it belongs to a framework's account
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
	// ByDefault is set if nobody has given it a policy, so that it gets default snapshots.
	ByDefault bool   `json:"by_default,omitempty"`
	Schedule  string `json:"schedule,omitempty"` // of its snapshots, such as "every 1h, keep 24h,7d"
	// Snapshot is the time up to which its last good snapshot has its data, and Store is the host or the bucket that has it.
	Snapshot time.Time `json:"snapshot,omitzero"`
	Store    string    `json:"store,omitempty"`
	Error    string    `json:"error,omitempty"` // why the latest work on its snapshots has failed
	// Activity describes a move, a restore or a snapshot that runs now. Moving is set for the first two.
	Activity  string    `json:"activity,omitempty"`
	Moving    bool      `json:"moving,omitempty"`
	Pinned    bool      `json:"pinned,omitempty"`     // it stays on its agent in a drain
	OldCopies []OldCopy `json:"old_copies,omitempty"` // the oldest first
	// Copy is set if the item is only a copy. It then has no snapshots, and no users.
	Copy *OldCopy `json:"copy,omitempty"`

	Data       VolumeData    `json:"data,omitzero"`
	Aliases    []string      `json:"aliases,omitempty"`     // its former names
	StoredName string        `json:"stored_name,omitempty"` // the name on its agent's disk; only set if it has been renamed
	Directory  string        `json:"directory,omitempty"`   // the relative directory that it stands for, such as "./data"
	Claims     []VolumeClaim `json:"claims,omitempty"`
	Writers    []string      `json:"writers,omitempty"` // the services that may write to it together, as PROJECT/SERVICE
}

// VolumeData says which data a volume or a copy has.
type VolumeData struct {
	ID         string `json:"id,omitempty"`         // the same for all copies of the data; empty if it is unknown
	Generation int64  `json:"generation,omitempty"` // tells these copies apart
}

// VolumeClaim is a mount that gets the data of a volume.
type VolumeClaim struct {
	Project string `json:"project"`
	Service string `json:"service"`
	Target  string `json:"target"`            // the mount point
	Replica int    `json:"replica,omitempty"` // set if the volume is for only that replica
	Machine bool   `json:"machine,omitempty"` // the volume is for the replica of a global service on its agent
	Writes  bool   `json:"writes,omitempty"`
	Down    bool   `json:"down,omitempty"` // the service is removed, and gets the data again with the next `mezzo up`
}

// VolumeProtection says whether a volume's data would survive the loss of its machine.
type VolumeProtection string

// The states of protection.
const (
	VolumeProtected  VolumeProtection = "protected"   // a recent, good snapshot is in a bucket or on another machine
	VolumePending    VolumeProtection = "pending"     // its first snapshot is not late yet
	VolumeOff        VolumeProtection = "off"         // it gets no snapshots
	VolumeOverdue    VolumeProtection = "overdue"     // its last good snapshot is older than its schedule allows
	VolumeOwnMachine VolumeProtection = "own_machine" // its snapshots are only on its own machine
	VolumeAtRisk     VolumeProtection = "at_risk"     // its snapshots are damaged, or their store is lost
	VolumeUnknown    VolumeProtection = "unknown"     // the scheduler has not reported it

	// Only volumes with default snapshots have the following states.

	VolumeSaved     VolumeProtection = "saved"      // it has a recent snapshot elsewhere, but a recovery would first need a user's step
	VolumeNoMachine VolumeProtection = "no_machine" // no bucket and no other machine can store its snapshots
	VolumeNoSpace   VolumeProtection = "no_space"   // its snapshots would take disk space that is not theirs
	VolumeNoFreezer VolumeProtection = "no_freezer" // its agent can't pause its writers
)

// CopyKind says why no service gets a copy of a volume.
type CopyKind string

// The kinds of copies.
const (
	CopyReplaced  CopyKind = "replaced"  // a move, a restore or a recovery has set it aside
	CopyDeleted   CopyKind = "deleted"   // a user has removed its volume
	CopyUnclaimed CopyKind = "unclaimed" // its agent reports it, and the masters' records lack it
)

// OldCopy is a copy of a volume that no service gets. An agent keeps it until a user removes it, or until it Expires.
type OldCopy struct {
	Name     string     `json:"name"` // "VOLUME@NUMBER"; an unclaimed copy may have the name of its volume
	Kind     CopyKind   `json:"kind,omitempty"`
	Agent    string     `json:"agent"`
	Host     string     `json:"host"`
	Data     VolumeData `json:"data,omitzero"`
	Bytes    float64    `json:"bytes"`            // 0 if its agent has not measured it
	Written  time.Time  `json:"written,omitzero"` // the newest change of any of its files
	SetAside time.Time  `json:"set_aside,omitzero"`
	Expires  time.Time  `json:"expires,omitzero"` // when the disk space of a deleted copy is freed
	Newer    bool       `json:"newer,omitempty"`  // it is from a lost machine, and has writes that the volume lacks
	// StoredName is the name on its agent's disk. It is only set if its volume has been renamed.
	StoredName string `json:"stored_name,omitempty"`
}

// Words returns the kind of a copy for people. hasVolume is set for one of Volume.OldCopies.
func (c *OldCopy) Words(hasVolume bool) string {
	switch {
	case c.Kind == CopyDeleted:
		return "deleted"
	case c.Kind == CopyUnclaimed && hasVolume:
		return "second copy"
	case c.Kind == CopyUnclaimed:
		return "unclaimed"
	}
	return "old copy"
}

// Failing reports whether the volume should have a good snapshot elsewhere, and has none.
func (v *Volume) Failing() bool { return slices.Contains(failingStates, v.Protection) }

var failingStates = []VolumeProtection{VolumeNoSpace, VolumeNoFreezer, VolumeOverdue, VolumeAtRisk, VolumeOwnMachine, VolumeNoMachine}

// DefaultGap lists the volumes that default snapshots fail to protect for one reason.
type DefaultGap struct {
	Volumes []*Volume `json:"volumes"` // not empty; all have the same Protection
}

// DefaultGaps groups the failing volumes that get default snapshots and match. One cause usually hits many volumes, and needs
// attention only once.
func DefaultGaps(all []Volume, match func(*Volume) bool) (gaps []DefaultGap) {
	byState := map[VolumeProtection][]*Volume{}
	for i := range all {
		if v := &all[i]; v.ByDefault && v.Failing() && match(v) {
			byState[v.Protection] = append(byState[v.Protection], v)
		}
	}
	for _, state := range failingStates {
		if len(byState[state]) > 0 {
			gaps = append(gaps, DefaultGap{byState[state]})
		}
	}
	return gaps
}

// Title returns a text such as "shop_data and 2 more volumes lack snapshots: no disk space".
func (g DefaultGap) Title() string {
	subject := g.Volumes[0].Name + " lacks"
	if more := len(g.Volumes) - 1; more == 1 {
		subject = g.Volumes[0].Name + " and 1 more volume lack"
	} else if more > 1 {
		subject = fmt.Sprintf("%s and %d more volumes lack", g.Volumes[0].Name, more)
	}
	return subject + " snapshots: " + g.Volumes[0].Protection.Words()
}

// Words returns the state for people.
func (p VolumeProtection) Words() string {
	switch p {
	case VolumeOwnMachine:
		return "only on its own machine"
	case VolumeAtRisk:
		return "at risk"
	case VolumeNoMachine:
		return "no second machine"
	case VolumeNoSpace:
		return "no disk space"
	case VolumeNoFreezer:
		return "no freezer"
	case "":
		return string(VolumeUnknown)
	default:
		return string(p)
	}
}
