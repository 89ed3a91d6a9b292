package repository

import (
	"slices"
	"time"
)

// The paths of the leading master.
const (
	Path = "/repository" // GET returns a Status; POST takes a Change from an admin, and returns a Status
	// KeyPath takes a KeyRequest with a POST, and returns Keys.
	KeyPath = "/repository/key"
	// ComparePath takes a Setting with a POST from an admin, and returns a Comparison. It saves nothing, but refuses a Setting that
	// a Change would refuse.
	ComparePath = "/repository/compare"
)

// Status says where snapshots go. It has no secrets.
type Status struct {
	// Bucket gets all new snapshots. Without it, they go to other agents.
	Bucket *Bucket `json:"bucket,omitempty"`
	// Earlier has the buckets that are only used for the snapshots that they have.
	Earlier []Bucket `json:"earlier,omitempty"`
	// Keys describes the cluster's keys, the current one first. It is empty until a key is needed.
	Keys []KeyStatus `json:"keys,omitempty"`
	// Backups, Earlier and the endpoint are only for callers that may see the flags of the masters.
	Backups *Backups `json:"backups,omitempty"`
	// Local is true in `mezzo local`. Such a cluster is meant to have one machine, so that does not need attention.
	Local bool `json:"local,omitempty"`
	// Warnings has what an admin should put right.
	Warnings []Warning `json:"warnings,omitempty"`
}

// HasWarning reports whether s has a warning of this kind. s may be nil.
func (s *Status) HasWarning(kind string) bool {
	return s != nil && slices.ContainsFunc(s.Warnings, func(w Warning) bool { return w.Kind == kind })
}

// Warning describes a risk for the cluster's data.
type Warning struct {
	Kind    string `json:"kind"` // KeyWarning, BackupWarning or OneMachineWarning
	Message string `json:"message"`
	Fix     string `json:"fix"`
}

// The kinds of warnings.
const (
	KeyWarning    = "key"
	BackupWarning = "backup"
	// OneMachineWarning says that neither backups nor snapshots have a place outside the cluster's only machine.
	OneMachineWarning = "one_machine"
)

// KeyNotKept returns the warning for a key that no admin has saved.
func KeyNotKept() Warning {
	return Warning{
		Kind: KeyWarning, Message: "nobody has exported the recovery key, so all backups and snapshots would be lost with the masters",
		Fix: "an admin must run `mezzo admin repository key`, and keep the key outside the cluster",
	}
}

// String returns the message with its fix.
func (w Warning) String() string { return w.Message + ": " + w.Fix }

// Bucket is a place on an S3 server.
type Bucket struct {
	URL      string `json:"url"`                // as in s3://BUCKET or s3://BUCKET/PREFIX
	Endpoint string `json:"endpoint,omitempty"` // "https://HOST[:PORT]", or with http
	Region   string `json:"region,omitempty"`
	CA       string `json:"ca,omitempty"` // as in Setting
}

// Comparison says whether new snapshots go where a Setting says.
type Comparison struct {
	Same bool `json:"same"` // the current bucket has this very setting, including its credentials
}

// KeyStatus describes a key of the cluster.
type KeyStatus struct {
	Fingerprint string `json:"fingerprint"` // the first 12 characters of the SHA-256 of its text
	// Kept is when an admin first confirmed or imported the key. If it is absent, only the masters may have the key.
	Kept time.Time `json:"kept,omitzero"`
}

// Backups describes the scheduled backups of the masters.
type Backups struct {
	Schedule
	// Default says that no admin has chosen the schedule.
	Default bool `json:"default,omitempty"`
	// Waiting is why the default schedule takes no backup now, such as the lack of a second machine.
	Waiting string   `json:"waiting,omitempty"`
	Stored  []Backup `json:"stored,omitempty"` // the newest first
	// Error is why the last attempt failed, at the time Failed. It is empty after a success.
	Error  string    `json:"error,omitempty"`
	Failed time.Time `json:"failed,omitzero"`
}

// Schedule says how often the masters are backed up.
type Schedule struct {
	EverySeconds int64 `json:"every_seconds,omitempty"` // 0: never
	Keep         int   `json:"keep,omitempty"`          // how many backups stay; in a Change, 0 means as before
}

// The schedule of a cluster whose admins have chosen none.
const (
	DefaultEverySeconds = 6 * 60 * 60
	DefaultKeep         = 8
)

// BackupTime is the layout of the time with which the name of a scheduled backup begins.
const BackupTime = "20060102T150405Z"

// Backup describes one stored backup of the masters. It was read back and checked.
type Backup struct {
	Taken time.Time `json:"taken"`
	Bytes int64     `json:"bytes"`
	// Where is "s3://BUCKET/PREFIX/masters/NAME", or "HOST:WORK_DIR/repositories/masters/NAME.f".
	Where string `json:"where"`
	Key   string `json:"key"` // the fingerprint of the key that opens it
}

// Change changes where snapshots go. Exactly one field is set.
type Change struct {
	Set     *Setting  `json:"set,omitempty"`     // sends new snapshots to a bucket
	Unset   bool      `json:"unset,omitempty"`   // sends them to other agents again
	Forget  string    `json:"forget,omitempty"`  // the URL of an earlier bucket, whose credentials the masters delete
	Import  string    `json:"import,omitempty"`  // a cluster's key, which becomes the current one
	Kept    string    `json:"kept,omitempty"`    // the fingerprint of a key that the caller has saved; ends the warning about it
	Backups *Schedule `json:"backups,omitempty"` // replaces the schedule
}

// Setting has all that is needed to use a bucket.
type Setting struct {
	URL       string `json:"url"`      // as in s3://BUCKET or s3://BUCKET/PREFIX
	Endpoint  string `json:"endpoint"` // "https://HOST[:PORT]", or with http
	Region    string `json:"region,omitempty"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	CA        string `json:"ca,omitempty"` // certificates in PEM that replace those of each machine
	// Moved allows another endpoint for a URL that the masters know. The operator has copied the objects there.
	Moved bool `json:"moved,omitempty"`
}

// KeyRequest asks for keys. The first request creates the cluster's key. A key counts as kept only after a Change says so.
type KeyRequest struct {
	Team string `json:"team,omitempty"` // a member may name its team; without it, an admin gets the cluster's key
	All  bool   `json:"all,omitempty"`  // also the keys from before an import
}

// Keys has secret keys, the current one first.
type Keys struct {
	Keys []string `json:"keys"`
	// Omitted counts the keys from before an import that the answer lacks. Older repositories and backups need those.
	Omitted int `json:"omitted,omitempty"`
}
