package services

import (
	"time"

	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
)

// Protection says how well a volume's data would survive the loss of its machine.
type Protection struct {
	State ProtectionState `json:"state"`
	// Message explains each state but Protected, and names the fix.
	Message string `json:"message,omitempty"`

	Policy *spec.SnapshotPolicy `json:"policy,omitempty"` // the one in force; nil if there is none
	Source PolicySource         `json:"source,omitempty"` // of Policy
	// Last is the newest good snapshot of this volume. One that would survive the volume's machine is preferred.
	Last *Snapshot `json:"last,omitempty"`
	Next time.Time `json:"next,omitzero"` // when the next snapshot is due

	Count   int `json:"count,omitempty"`   // the snapshots in the catalogue
	Damaged int `json:"damaged,omitempty"` // of those, the damaged ones
	// Error says why the latest snapshot, or else the latest verification or deletion, has failed. A success clears it.
	Error    string          `json:"error,omitempty"`
	Failure  volumes.Failure `json:"failure,omitempty"`
	Failed   time.Time       `json:"failed,omitzero"`
	Activity *Activity       `json:"activity,omitempty"` // the step that runs now
}

// ProtectionState summarizes a Protection.
type ProtectionState string

// The states of protection.
const (
	Protected ProtectionState = "protected" // a recent, good snapshot is elsewhere, and a dry run of a recovery succeeds
	Pending   ProtectionState = "pending"   // it has a policy, and its first snapshot is not late yet
	Off       ProtectionState = "off"       // a user has turned its snapshots off, or has removed the volume; it may have older snapshots
	Overdue   ProtectionState = "overdue"   // the last good snapshot is older than the policy allows
	AtRisk    ProtectionState = "at_risk"   // its snapshots are on its own machine, lost or damaged, or a recovery would fail

	// Only volumes with default snapshots have the following states.

	Saved     ProtectionState = "saved"      // a recent, good snapshot is elsewhere, but a recovery would first need the step in Message
	NoMachine ProtectionState = "no_machine" // no bucket and no other machine can store its snapshots
	NoSpace   ProtectionState = "no_space"   // its snapshots would take disk space that is not theirs
	NoFreezer ProtectionState = "no_freezer" // its agent can't pause its writers
)

// PolicySource says where a volume's policy comes from.
type PolicySource string

// The sources of a policy. The first one that has a policy wins.
const (
	FromCommand PolicySource = "command" // `mezzo volumes protect VOLUME`, or unprotect
	FromFile    PolicySource = "file"    // the project's file
	FromTeam    PolicySource = "team"    // `mezzo volumes protect --all`
	FromTask    PolicySource = "task"    // another volume of the same task, because all of them are one point in time
	FromDefault PolicySource = "default" // nobody has set a policy
)

// Activity is the progress of a step.
type Activity struct {
	Step       string    `json:"step"`            // "snapshot", "verify", "delete", "move" or "scan"
	Phase      string    `json:"phase,omitempty"` // such as "uploading"
	Started    time.Time `json:"started"`
	DoneBytes  int64     `json:"done_bytes,omitempty"`
	TotalBytes int64     `json:"total_bytes,omitempty"` // 0 while it is unknown
}

// Snapshot is one entry of the catalogue.
type Snapshot struct {
	volumes.Snapshot
	Volume string        `json:"volume"`
	Store  volumes.Store `json:"store"`
	Where  string        `json:"where"` // the host of Store, or "s3://BUCKET/PREFIX"
	State  SnapshotState `json:"state"`
	// Verified is when all of it was last read back.
	Verified time.Time `json:"verified,omitzero"`
	Error    string    `json:"error,omitempty"` // what is damaged
	// Confirmed is when the volume was last found to equal this snapshot, so that no new one was needed.
	Confirmed time.Time `json:"confirmed,omitzero"`
	// Expires is set for a default snapshot of a deleted volume. The snapshot goes then, or when the volume is purged.
	Expires time.Time `json:"expires,omitzero"`
	// Manual is set if a user has asked for it. Former is set if it is of an earlier volume with the same name, or lacks the ID
	// that would tell. Spared is set if the policy may not be meant for it, as after a restore of the masters, until a user sets
	// the policy again. Retention deletes none of these kinds.
	Manual bool `json:"manual,omitempty"`
	Former bool `json:"former,omitempty"`
	Spared bool `json:"spared,omitempty"`
	// Unproven is set if it has no data ID, so that only its name ties it to the volume. Retention keeps it, too.
	Unproven bool `json:"unproven,omitempty"`
	// Discarded is set if a restore has returned to an earlier snapshot. A recovery never chooses it.
	Discarded bool `json:"discarded,omitempty"`
	// Unreachable is set if its store is lost. SameMachine is set if it is on the volume's own machine. It is no protection then.
	Unreachable bool `json:"unreachable,omitempty"`
	SameMachine bool `json:"same_machine,omitempty"`
}

// AsOf returns the latest time at which the volume is known to have had the data of the snapshot.
func (s *Snapshot) AsOf() time.Time {
	if s.Confirmed.After(s.Time) {
		return s.Confirmed
	}
	return s.Time
}

// SnapshotState says whether a snapshot can be restored.
type SnapshotState string

// The states of a snapshot.
const (
	Good       SnapshotState = "good"       // it was read back
	Unverified SnapshotState = "unverified" // a scan has found it, or its repository has damage; it will be read back soon
	Damaged    SnapshotState = "damaged"
	Deleting   SnapshotState = "deleting"
)

// Catalogue has the snapshots of a team.
type Catalogue struct {
	Team string `json:"team"`
	// Default is the policy of the team's volumes that have no other. Without one, they get default snapshots.
	Default *spec.SnapshotPolicy `json:"default,omitempty"`
	Volumes []VolumeSnapshots    `json:"volumes"` // sorted by name
	// OtherTeams is set in the answer to a scan for all volumes. It has the teams that the bucket also has snapshots of, as far as
	// the caller may see them.
	OtherTeams []string `json:"other_teams,omitempty"`
	// Warnings names stores and repositories that could not be listed, so that Volumes may lack their snapshots. In the answer
	// to a command for policies, it names the volumes whose files will undo the command.
	Warnings []string `json:"warnings,omitempty"`
	// Risks is set in the answer to a dry run, as in a Plan.
	Risks []string `json:"risks,omitempty"`
}

// VolumeSnapshots is the part of a Catalogue for one volume.
type VolumeSnapshots struct {
	Name       string     `json:"name"`
	Removed    bool       `json:"removed,omitempty"` // the volume no longer exists
	Protection Protection `json:"protection"`
	Snapshots  []Snapshot `json:"snapshots"` // the newest first
	// Scanning is set while the masters look for further snapshots of it.
	Scanning bool `json:"scanning,omitempty"`
	// Requests has the latest commands that need an agent, the oldest first.
	Requests []SnapshotRequest `json:"requests,omitempty"`
}

// SnapshotRequest is the state of a SnapshotCommand that needs an agent.
type SnapshotRequest struct {
	ID    string       `json:"id"` // SnapshotCommand.ID
	Verb  SnapshotVerb `json:"verb"`
	Ended bool         `json:"ended,omitempty"`
	Error string       `json:"error,omitempty"` // why it has failed
	Point string       `json:"point,omitempty"` // of the snapshots that TakeSnapshot makes, once it has begun
}

// SnapshotVerb is what a SnapshotCommand does.
type SnapshotVerb string

// The verbs. The first three take effect at once. The others add a SnapshotRequest to their one volume.
const (
	Protect         SnapshotVerb = "protect"   // sets the policy of the volumes, or with All the team's default
	Unprotect       SnapshotVerb = "unprotect" // ends the schedule of the volumes, or with All the team's default; snapshots stay
	ResetPolicy     SnapshotVerb = "reset"     // undoes Protect and Unprotect, so that the file or the default applies again
	TakeSnapshot    SnapshotVerb = "snapshot"  // takes a snapshot of the volume, and of the other volumes of its tasks
	VerifySnapshots SnapshotVerb = "verify"    // reads snapshots back: the named ones, all, or else the newest
	RemoveSnapshots SnapshotVerb = "remove"    // deletes the named snapshots, or all
	ScanSnapshots   SnapshotVerb = "scan"      // rebuilds the volume's catalogue from the bucket and the agents; with All, finds all volumes
)

// SnapshotCommand changes the policies or the snapshots of a team's volumes.
type SnapshotCommand struct {
	Team string       `json:"team,omitempty"` // as in Scope
	Verb SnapshotVerb `json:"verb"`
	// ID names the request, and makes the command safe to repeat. The client chooses it at random.
	ID      string   `json:"id,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
	All     bool     `json:"all,omitempty"`
	// Policy is for Protect. Its empty fields get their defaults.
	Policy *spec.SnapshotPolicy `json:"policy,omitempty"`
	// Snapshots has IDs, or their beginnings.
	Snapshots []string `json:"snapshots,omitempty"`
	// Host limits ScanSnapshots to the agents with that host name.
	Host string `json:"host,omitempty"`
	// Force lets RemoveSnapshots forget snapshots whose store can't be reached or opened. Their data stays there.
	Force bool `json:"force,omitempty"`
	// DryRun makes a command for policies change nothing. Its answer has only Catalogue.Team and Catalogue.Risks.
	DryRun bool `json:"dry_run,omitempty"`
}
