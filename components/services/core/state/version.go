package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"mezzo/api/labels"
	"mezzo/api/services/cron"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/constraint"
)

// KeptVersions is how many versions a service keeps, besides those that it still needs.
const KeptVersions = 10

// VersionRecord is the stored part of a Version. Its SpecJSON never changes, and lacks Image.Resolved.
type VersionRecord struct {
	Number   uint64      `json:"number"`
	Revision uint64      `json:"revision"` // of the project, when the version was made
	Created  time.Time   `json:"created"`
	User     string      `json:"user"`           // see Author
	Granted  storedGrant `json:"grant,omitzero"` // see Author; a placeholder has none
	// RolledBack is when the user RolledBackBy last returned to this version.
	RolledBack   time.Time `json:"rolled_back,omitzero"`
	RolledBackBy string    `json:"rolled_back_by,omitempty"`
	// Template is equal for versions whose tasks are interchangeable. A restart makes a new one from the same spec.
	Template string `json:"template"`
	// Family is equal for versions whose tasks differ at most in their size. It is empty for a placeholder.
	Family   string          `json:"family,omitempty"`
	SpecJSON json.RawMessage `json:"spec"`
	Good     bool            `json:"good,omitempty"` // it has been the stable version
	// Failure says why it has failed, in a rollout or in its Trial. It is empty if it has become the stable version since.
	Failure string `json:"failure,omitempty"`
	Trial   Trial  `json:"trial,omitzero"`
	// Served has the targets of its published TCP ports on which all its ready tasks have listened, when it last had any.
	Served labels.PortList `json:"served,omitempty"`
	// Compared is set once it has had several such tasks. From then on, a single task adds no port to Served.
	Compared bool `json:"compared,omitempty"`
	// Digest is that of the image, if the spec names a tag. It is empty until it is known; see image.go.
	Digest string `json:"digest,omitempty"`
	// Skipped is set if a user has chosen not to run its migration. Its replicas then count as completed.
	Skipped bool `json:"skipped,omitempty"`
	// StandsFor is set for a placeholder, which is never launched: the hash of the version that a backup lacks. See package adoption.
	StandsFor string `json:"stands_for,omitempty"`
}

// Trial is the time after its rollout in which a version still fails if it crashes in a loop. See package rollout.
type Trial struct {
	ID       uint64    `json:"id"`                 // that of the rollout after which it began
	Began    time.Time `json:"began"`              // zero if the version has no trial
	Fallback uint64    `json:"fallback,omitempty"` // the number of the stable version before it, or 0
	// Lost is set if the version has failed in it, and no user has tried it again. It then counts as failed until each of its
	// tasks has been ready for Steady.
	Lost   bool          `json:"lost,omitempty"`
	Steady time.Duration `json:"steady,omitempty"`
}

// TrialTime is how long a Trial lasts.
const TrialTime = 10 * time.Minute

// Running reports whether the trial has neither ended nor been lost.
func (t Trial) Running(now time.Time) bool { return !t.Lost && now.Before(t.Began.Add(TrialTime)) }

// Version is one description of a service.
type Version struct {
	VersionRecord
	service *Service // has it in Versions

	// The other fields are derived from the spec, except Tasks.
	Spec        *spec.Service
	Hash        string
	Patterns    spec.Patterns
	Constraints constraint.Constraints
	Excess      error          // the bound that a stored spec exceeds; see quarantine
	Schedule    *cron.Schedule // nil unless it is a job with a schedule
	Volumes     []string       // the names of its volumes, with HostPaths
	HostPaths   string         // the name of the volume that represents its paths of the host; empty if they don't bind it to an agent
	Writes      []string       // those of them that it mounts writable
	Own         []string       // those of them that stand for one volume for each replica; see mount.go
	Numbered    bool           // see spec.Task.Numbered
	LocalPorts  []spec.Port
	// Interruptible is set if a transfer may stop its tasks. A transfer waits for a command that must not run twice.
	Interruptible bool
	unreported    bool  // an agent has run a task of it without reporting the digest, so tasks don't wait for that
	mayRunTwice   bool  // see spec.Service.MayRunTwice
	atMostOnce    bool  // its tasks can change their agent, but only when they are known to have ended
	bytes         int64 // about how much memory it takes
	Tasks         int   // the number of tasks that were launched with it and have not ended
}

// Edit returns the record for a change. The store saves it, and has the service reconciled.
func (v *Version) Edit() *VersionRecord {
	v.service.changed(v.service.key("version", v.Number), &v.VersionRecord)
	return &v.VersionRecord
}

// Service returns the service that has the version.
func (v *Version) Service() *Service { return v.service }

// Draft returns a version of no service, with which package placement can judge a spec before it is submitted.
func Draft(s *spec.Service) *Version {
	return &Version{Spec: s, Constraints: constraint.Of(&s.Placement)}
}

// prepare sets the derived fields. It compiles the patterns of a stored version; a new one has those of its submission.
func (v *Version) prepare(s *Service) (err error) {
	v.service = s
	v.Spec = &spec.Service{}
	if err := json.Unmarshal(v.SpecJSON, v.Spec); err != nil {
		return err
	}
	v.Spec.Task.Image.Resolved = cmp.Or(v.Digest, v.Spec.Task.Image.Resolved) // a one-off job has it in its spec
	v.Hash = cmp.Or(v.StandsFor, v.Spec.Hash())
	if v.Patterns.ByText == nil {
		v.Patterns = v.Spec.Placement.Patterns()
	}
	v.bytes = SpecBytes(v.SpecJSON, v.Patterns)
	v.Constraints = constraint.Compile(v.Spec.Placement.Constraints, v.Patterns)
	v.Volumes = v.Spec.Task.Volumes()
	v.Own = OwnVolumes(v.Spec)
	v.Numbered = v.Spec.Task.Numbered()
	if project, name := s.Origin(); v.Spec.Task.HostPaths() && !v.Spec.Global && project != "" {
		v.HostPaths = HostPathsName(project, name)
		v.Volumes = append(v.Volumes, v.HostPaths)
		if WritesToHost(v.Spec) {
			v.Writes = append(v.Writes, v.HostPaths)
		}
	}
	for _, m := range v.Spec.Task.Mounts {
		if WritesToVolume(m) {
			v.Writes = append(v.Writes, m.Source)
		}
	}
	v.Interruptible = s.OneOff == nil && !v.Spec.OneShot()
	v.mayRunTwice = v.Spec.MayRunTwice()
	v.atMostOnce = v.Spec.IsAtMostOnce() && !v.Spec.Global && s.OneOff == nil
	for _, p := range v.Spec.Task.Ports {
		if p.Local {
			v.LocalPorts = append(v.LocalPorts, p)
		}
	}
	if j := v.Spec.Job; j != nil && j.Schedule != "" {
		v.Schedule, err = cron.Parse(j.Schedule, j.TimeZone)
		v.bytes += zoneBytes
	}
	return err
}

// Checked reports whether the spec names a health check. Otherwise the image may have one.
func (v *Version) Checked() bool {
	h := v.Spec.Task.Health
	if h == nil {
		return false
	}
	return len(h.Command) > 0 || h.HTTP != nil || h.TCPPort != 0
}

// Movable reports whether a task of the version can be replaced on another agent.
func (v *Version) Movable() bool { return len(v.Volumes) == 0 && !v.Spec.Global && !v.Spec.OneShot() }

// IsPlaceholder reports whether the version only stands for one that a restored backup lacks.
func (v *Version) IsPlaceholder() bool { return v.StandsFor != "" }

// IsCurrent reports whether the tasks of the version are interchangeable with those of its service's current version.
func (v *Version) IsCurrent() bool { return v.Template == v.service.Current.Template }

// MayLaunch reports whether the version may get tasks without a command, unless a trial is lost; see Fallback.
func (v *Version) MayLaunch() bool {
	return v == v.service.Current || v.Number == v.service.StableNumber || v.MayRestart()
}

// Fallback returns the version to which the service returns if the stable one loses its running trial, or nil.
func (s *Service) Fallback() *Version {
	if stable := s.Stable(); stable != nil && stable.Trial.Running(s.Store.Now) {
		return s.Version(stable.Trial.Fallback)
	}
	return nil
}

// Launchable returns the versions for which MayLaunch is true.
func (s *Service) Launchable() []*Version {
	return slices.DeleteFunc(slices.Clone(s.Versions), func(v *Version) bool { return !v.MayLaunch() })
}

// InUse reports whether the version has tasks, or may get some without a command.
func (v *Version) InUse() bool { return v.Tasks > 0 || v.MayLaunch() }

// hasActiveRun reports whether a run of a job can still give the version tasks.
func (v *Version) hasActiveRun() bool {
	return slices.ContainsFunc(v.service.Runs, func(r *Run) bool { return r.Active() && r.Version == v.Number })
}

// command identifies the versions whose tasks run the same command. A resize changes the version of a running task.
func (v *Version) command() string { return cmp.Or(v.Family, v.Template) }

// KeepsData reports whether the tasks of the version write to files that outlive them.
func (v *Version) KeepsData() bool {
	return slices.ContainsFunc(v.Spec.Task.Mounts, WritesToVolume) || slices.ContainsFunc(v.Spec.Task.Mounts, WritesToPath)
}

func scheduleOf(v *Version) string {
	if v.Schedule == nil {
		return ""
	}
	return v.Spec.Job.Schedule + " " + v.Spec.Job.TimeZone
}

// Version returns the kept version with that number, or nil.
func (s *Service) Version(number uint64) *Version {
	if i := slices.IndexFunc(s.Versions, func(v *Version) bool { return v.Number == number }); i >= 0 {
		return s.Versions[i]
	}
	return nil
}

// Stable returns the version that a failed update returns to, or nil.
func (s *Service) Stable() *Version { return s.Version(s.StableNumber) }

// CanRollBack reports whether the stable version is another one than the current.
func (s *Service) CanRollBack() bool { return s.StableNumber != 0 && s.StableNumber != s.CurrentNumber }

// AddVersion makes the next version from the JSON of a valid spec. Its tasks are interchangeable with those of the
// current or the stable version if it has the same task and digest, unless restart is set.
func (s *Service) AddVersion(by Author, data []byte, digest string, patterns spec.Patterns, restart bool) *Version {
	r := VersionRecord{Number: s.LastVersion + 1, SpecJSON: data, Digest: digest, User: by.Name, Granted: storedGrant{by.Grant}}
	if s.Has(data) { // Any member may restart a service, and that must not change its powers.
		r.Granted = s.Current.Granted
	}
	v := s.addVersion(r, patterns)
	v.Family = v.Template
	if restart || s.Removed {
		return v
	}
	if s.Resizes(v.Spec) {
		v.Family = s.Current.Family
	}
	for _, other := range []*Version{s.Stable(), s.Current, s.RunningPlaceholder(v.Hash)} {
		if other != nil && other.Hash == v.Hash && other.mayHave(digest) && (other.IsPlaceholder() || !other.Spec.LacksEditsOf(v.Spec)) {
			v.Template, v.Family = other.Template, cmp.Or(other.Family, v.Family)
			v.Served, v.Compared = other.Served, other.Compared
		}
	}
	return v
}

// AddPlaceholder adds a version that stands for one with a hash and a number. found is what a task shows of its spec.
func (s *Service) AddPlaceholder(hash string, number uint64, found *spec.Service) *Version {
	return s.addVersion(VersionRecord{Number: max(s.LastVersion+1, number), SpecJSON: Encode(found), StandsFor: hash}, spec.Patterns{})
}

func (s *Service) addVersion(r VersionRecord, patterns spec.Patterns) *Version {
	r.Revision, r.Created = s.Parent.Revision, s.Store.Now
	v := &Version{VersionRecord: r, Patterns: patterns}
	if err := v.prepare(s); err != nil {
		panic("services/core: a checked spec is invalid: " + err.Error())
	}
	v.Edit().Template = fmt.Sprintf("%s.%d", v.Hash, v.Number)
	s.Edit().LastVersion = v.Number
	s.Versions = append(s.Versions, v)
	return v
}

// hasSpec reports whether the service exists, and a user has submitted its current version. s may be nil.
func (s *Service) hasSpec() bool { return s.Exists() && s.Current != nil && !s.Current.IsPlaceholder() }

// Resizes reports whether the service's tasks can take the new spec without a restart. A job runs again instead. s may be nil.
func (s *Service) Resizes(next *spec.Service) bool {
	if !s.hasSpec() || s.Current.Family == "" || next.Job != nil || s.Current.Spec.LacksEditsOf(next) {
		return false
	}
	return s.Current.Spec.HashWithoutSize() == next.HashWithoutSize() && s.Current.Digest == next.Task.Image.Resolved
}

// Has reports whether data is the JSON of the current spec of s, which may be nil.
func (s *Service) Has(data []byte) bool { return s.hasSpec() && bytes.Equal(s.Current.SpecJSON, data) }

// RunningPlaceholder returns the placeholder for a hash if it has tasks, or nil.
func (s *Service) RunningPlaceholder(hash string) *Version {
	if i := slices.IndexFunc(s.Versions, func(v *Version) bool { return v.StandsFor == hash && v.Tasks > 0 }); i >= 0 {
		return s.Versions[i]
	}
	return nil
}

// TrimVersions forgets the oldest versions that nothing needs.
func (s *Service) TrimVersions() {
	extra := len(s.Versions) - KeptVersions
	if s.OneOff != nil { // It has no rollback.
		extra = len(s.Versions) - 1
	}
	fallback := s.Fallback()
	s.Versions = slices.DeleteFunc(s.Versions, func(v *Version) bool {
		mayReturn := v == fallback || extra > 0 && s.Store.Releases.Needs(v)
		if extra <= 0 || v.InUse() || v.hasActiveRun() || mayReturn {
			return false
		}
		extra--
		s.Store.Journal.Put(s.key("version", v.Number), nil)
		return true
	})
}

// Previous returns the version that a rollback without a number returns to, or nil: the latest one before the
// current one that has worked and has another spec or image. During an update that is the stable version.
func (s *Service) Previous() *Version {
	if stable := s.Stable(); stable != nil && stable.Number < s.CurrentNumber {
		return stable
	}
	for _, v := range slices.Backward(s.Versions) {
		differs := !slices.Equal(v.SpecJSON, s.Current.SpecJSON) || v.Digest != s.Current.Digest
		hasWorked := v.Number < s.CurrentNumber && v.Good
		if hasWorked && differs && ModeOf(v.Spec) == ModeOf(s.Current.Spec) {
			return v
		}
	}
	return nil
}

// ModeOf returns the kind of a project's service, as users name it.
func ModeOf(s *spec.Service) string {
	switch {
	case s.Job != nil && s.Global:
		return "global-job"
	case s.Job != nil:
		return "job"
	case s.Global:
		return "global"
	}
	return "replicated"
}
