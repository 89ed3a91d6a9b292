package release

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// record is one release. It is stored as JSON, under release/PROJECT/NUMBER.
type record struct {
	Number     uint64     `json:"number"`
	Created    time.Time  `json:"created"`
	User       string     `json:"user"`
	Source     api.Source `json:"source,omitzero"`
	Submission string     `json:"submission,omitempty"` // its ID, if it had one
	// Base is the kept release that it follows, or 0. After a rollback, that is not the one with the next lower number.
	Base    uint64   `json:"base,omitempty"`
	Members []member `json:"members"`           // all services of the project, sorted by name
	Changes []change `json:"changes,omitempty"` // sorted by service
	// Policies is set if its submission has changed a policy for snapshots.
	Policies bool `json:"policies,omitempty"`
	// AcceptsMigrations is set if its file allows an automatic rollback after a migration that has completed, and all files
	// since then have too. Old records lack it.
	AcceptsMigrations bool `json:"accepts_migrations,omitempty"`
	// Unsure is set if something may have started since Base that Changes lacks: a release between them is no longer kept, or
	// the records come from a backup.
	Unsure bool `json:"unsure,omitempty"`

	Outcome api.Outcome         `json:"outcome"`
	Failure *api.ReleaseFailure `json:"failure,omitempty"` // without Running and Next; set if and only if it has failed
	// Consent has the flags that a user's rollback needs, if the release has failed and was not rolled back automatically.
	Consent []string `json:"consent,omitempty"`
	// Answered is set if a user has rolled the project back since the failure.
	Answered     bool      `json:"answered,omitempty"`
	RolledBack   time.Time `json:"rolled_back,omitzero"` // see api.Release
	RolledBackBy string    `json:"rolled_back_by,omitempty"`
}

// versionID identifies a version of a service for as long as its project exists. The number alone does not: it begins again at
// 1 if the service is removed and added. The zero value stands for no version.
type versionID struct {
	Version  uint64 `json:"version,omitempty"`
	Revision uint64 `json:"revision,omitempty"` // see state.VersionRecord
}

func idOf(r *state.VersionRecord) versionID { return versionID{r.Number, r.Revision} }

// member is the version that a release gives to one service.
type member struct {
	Service string `json:"service"`
	versionID
	// Rollout is the ID of the service's rollout whose result counts for the release, or 0.
	Rollout uint64 `json:"rollout,omitempty"`
}

// risk is a kind of change that starting the old version does not undo.
type risk string

// The values of risk.
const (
	migration risk = "migration" // a command that is or may be one; see spec.Kind
	newImage  risk = "new_image" // another program on existing data
	newPath   risk = "new_path"  // a host path or a share in place of other data
)

// change is what a release has done to one service. The service is a member unless the release has removed it.
type change struct {
	Service string `json:"service"`
	Added   bool   `json:"added,omitempty"`
	// Empty is set if it is added, and all its volumes are new. No earlier service needs its data then.
	Empty bool `json:"empty,omitempty"`
	// Before is the last version that had worked. It is zero if the service is added, or had none.
	Before versionID `json:"before,omitzero"`
	// Scaled is the number of replicas that a user's scale had given it. It is nil without one, and after a later one.
	Scaled *int `json:"scaled,omitempty"`
	Risk   risk `json:"risk,omitempty"`
	// OnData is newImage, newPath or empty. It is the same as Risk, unless the service is or may be a migration too.
	OnData risk `json:"on_data,omitempty"`
	// Started is set once a task that has the Risk may have run. Task is its ID, for as long as it is the only one.
	Started bool   `json:"started,omitempty"`
	Task    string `json:"task,omitempty"`
	// Completed is set if the change is a migration whose latest run has succeeded.
	Completed bool `json:"completed,omitempty"`
	// Undone is set while a user has rolled back only this service, to a version from before the change.
	Undone bool `json:"undone,omitempty"`
}

// StoredBytes estimates the size of the lists in the log, for state.Journal.
func (r *record) StoredBytes() int {
	const entryBytes = 150
	return entryBytes * (len(r.Members) + len(r.Changes))
}

func (r *record) hasFailed() bool { return r.Failure != nil }

// member returns the release's member for a service, or nil.
func (r *record) member(service string) *member {
	if i, ok := slices.BinarySearchFunc(r.Members, service, func(m member, name string) int { return cmp.Compare(m.Service, name) }); ok {
		return &r.Members[i]
	}
	return nil
}

// change returns the release's change of a service, or nil.
func (r *record) change(service string) *change {
	if i, ok := slices.BinarySearchFunc(r.Changes, service, func(c change, name string) int { return cmp.Compare(c.Service, name) }); ok {
		return &r.Changes[i]
	}
	return nil
}

// Kept is a version that a release names.
type Kept struct {
	*state.VersionRecord
	Spec *spec.Service
	// Version is nil if its service has been deleted since. The record is then on the shelf, under shelf/PROJECT/SERVICE/REVISION.
	Version *state.Version
	// Unnamed is the result of state.Store.CountUnnamed for its claims, from when its service was deleted. It is 0 before that.
	Unnamed int
}

// shelved is the JSON of a version on the shelf.
type shelved struct {
	*state.VersionRecord
	Unnamed int `json:"unnamed,omitempty"`
}

// Keep describes a version that its service still has.
func Keep(v *state.Version) *Kept {
	return &Kept{VersionRecord: &v.VersionRecord, Spec: v.Spec, Version: v}
}

// matches reports whether a version has the same spec and image, as it has after a restart. k and v may be nil.
func (k *Kept) matches(v *state.Version) bool {
	return k != nil && v != nil && k.equals(&v.VersionRecord)
}

func (k *Kept) equals(other *state.VersionRecord) bool {
	if k.VersionRecord == other {
		return true
	}
	return k.Digest == other.Digest && bytes.Equal(k.SpecJSON, other.SpecJSON) && reflect.DeepEqual(k.IsPreemptible, other.IsPreemptible)
}
