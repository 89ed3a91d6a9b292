package backup

import "time"

// The paths of the leading master.
const (
	Path       = "/backup"        // POST returns a backup
	StatusPath = "/backup/status" // GET returns a Status without Review
	// ResumePath ends the pause after a restore with a POST, and returns a Status. The pause goes on if the review has
	// obstacles, unless the parameter force is "true". It always goes on with dry_run=true, and in the first seconds of a term.
	//
	// With let_in=true, it also unlocks all Status.Accounts, even if the pause is over already. Without that, it unlocks only the
	// caller's account, and the pause goes on while one of the others has a framework.
	ResumePath = "/backup/resume"
)

// Manifest describes a backup.
type Manifest struct {
	Taken    time.Time `json:"taken"`
	Release  string    `json:"release"`  // of the master that wrote it
	Masters  []string  `json:"masters"`  // "host:port" of the voters
	Position uint64    `json:"position"` // no variable has a higher version
	// Authority is the SHA-256 of the root certificate that signed at that time; empty without certificates.
	Authority string `json:"authority,omitempty"`

	Variables   int   `json:"variables"`
	Uploads     int   `json:"uploads"`
	UploadBytes int64 `json:"upload_bytes"`
	// MissingUploads has the digests of the blobs that no master could supply.
	MissingUploads []string `json:"missing_uploads,omitempty"`
}

// Restore describes a restore. The masters keep it until the pause ends.
type Restore struct {
	Taken    time.Time `json:"taken,omitzero"` // when the backup was taken; zero if Witness is set
	Restored time.Time `json:"restored"`
	// Witness is set if nobody has restored a backup, but the masters' disks are older than they were. It is the host name of the agent
	// that has shown this, and Restored is when it did.
	Witness string   `json:"witness,omitempty"`
	Notes   []string `json:"notes,omitempty"` // what the restore has changed, each with the command that undoes it
}

// Time returns r.Restored, or the zero time if r is nil.
func (r *Restore) Time() time.Time {
	if r == nil {
		return time.Time{}
	}
	return r.Restored
}

// Cause returns why the cluster is paused, as a clause. r may be nil.
func (r *Restore) Cause() string {
	if r == nil || r.Witness == "" {
		return "the masters were restored from a backup"
	}
	return "the masters' state is older than what agent " + r.Witness + " has acted on, as after a restore of their disks from a snapshot"
}

// NextStep says what to do during the pause.
const NextStep = "an admin checks `mezzo admin backup status`, and then runs `mezzo admin backup resume`"

// Status says whether the cluster is paused after a restore.
type Status struct {
	Paused  bool     `json:"paused"`
	Restore *Restore `json:"restore,omitempty"` // nil unless the cluster was paused when the request arrived
	Review  *Review  `json:"review,omitempty"`
	// Accounts are locked since a restore, because they may have been removed after the backup. Only ResumePath lists them.
	Accounts []Account `json:"accounts,omitempty"`
}

// Account is an account that a restore has brought back, and on which no admin has decided yet.
type Account struct {
	Name   string   `json:"name"`
	Access string   `json:"access,omitempty"` // its access level; empty for a person who uses single sign-on
	Teams  []string `json:"teams,omitempty"`
	// Frameworks names its frameworks. They lose their tasks if the account is still locked when their failover timeouts end.
	Frameworks []string `json:"frameworks,omitempty"`
}

// Review compares the running cluster with the backup.
type Review struct {
	// Obstacles are the reasons why the comparison is incomplete, such as an agent that has not returned.
	Obstacles []string  `json:"obstacles,omitempty"`
	Findings  []Finding `json:"findings,omitempty"`
}

// Finding is a service or a volume that differs from the backup.
type Finding struct {
	Team    string `json:"team"`
	Name    string `json:"name"`    // "PROJECT/SERVICE", or "volume NAME"
	Message string `json:"message"` // the difference, and what the end of the pause does about it
}
