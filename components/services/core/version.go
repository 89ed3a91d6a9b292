package core

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"mezzo/api/services/cron"
	"mezzo/api/services/spec"
	"mezzo/components/services/placement"
)

// keptVersions is how many versions a service keeps, besides those that it still needs.
const keptVersions = 10

// version is one description of a service. Its Spec never changes, and lacks Image.Resolved.
type version struct {
	Number   uint64      `json:"number"`
	Revision uint64      `json:"revision"` // of the project, when the version was made
	Created  time.Time   `json:"created"`
	User     string      `json:"user"`           // see Author
	Grant    storedGrant `json:"grant,omitzero"` // see Author; a placeholder has none
	// RolledBack is when the user RolledBackBy last returned to this version.
	RolledBack   time.Time `json:"rolled_back,omitzero"`
	RolledBackBy string    `json:"rolled_back_by,omitempty"`
	// Template is equal for versions whose tasks are interchangeable. A restart makes a new one from the same spec.
	Template string `json:"template"`
	// Family is equal for versions whose tasks differ at most in their size. It is empty for a placeholder.
	Family string          `json:"family,omitempty"`
	Spec   json.RawMessage `json:"spec"`
	Good   bool            `json:"good,omitempty"` // it has been the stable version
	// Digest is that of the image, if the spec names a tag. It is empty until it is known; see image.go.
	Digest string `json:"digest,omitempty"`
	// StandsFor is set for a placeholder, which is never launched: the hash of the version that a backup lacks. See adopt.go.
	StandsFor string `json:"stands_for,omitempty"`

	// The other fields are derived from Spec, except tasks.
	spec        *spec.Service
	hash        string
	patterns    spec.Patterns
	constraints placement.Constraints
	excess      error          // the bound that a stored spec exceeds; see setAside
	schedule    *cron.Schedule // nil unless it is a job with a schedule
	volumes     []string       // the names of its volumes, and of the stand-in for its paths of the host
	writes      []string       // those of them that it mounts writable
	own         []string       // those of them that stand for one volume for each replica; see replica.go
	numbered    bool           // see spec.Task.Numbered
	localPorts  []spec.Port
	unreported  bool  // an agent has run a task of it without reporting the digest, so tasks don't wait for that
	mayRunTwice bool  // see spec.Service.MayRunTwice
	atMostOnce  bool  // its tasks can change their agent, but only when they are known to have ended
	bytes       int64 // about how much memory it takes
	tasks       int   // the number of tasks that were launched with it and have not ended
}

// prepare sets the derived fields. It compiles the patterns of a stored version; a new one has those of its submission.
func (v *version) prepare(s *service) (err error) {
	v.spec = &spec.Service{}
	if err := json.Unmarshal(v.Spec, v.spec); err != nil {
		return err
	}
	v.spec.Task.Image.Resolved = cmp.Or(v.Digest, v.spec.Task.Image.Resolved) // a one-off job has it in its spec
	v.hash = cmp.Or(v.StandsFor, v.spec.Hash())
	if v.patterns.ByText == nil {
		v.patterns = v.spec.Placement.Patterns()
	}
	v.bytes = versionBytes(len(v.Spec), v.patterns) + elementBytes*int64(bytes.Count(v.Spec, []byte(",")))
	v.constraints = placement.Compile(v.spec.Placement.Constraints, v.patterns)
	v.volumes = v.spec.Task.Volumes()
	v.own = ownVolumes(v.spec)
	v.numbered = v.spec.Task.Numbered()
	if project, name := origin(s); v.spec.Task.HostPaths() && !v.spec.Global && project != "" {
		v.volumes = append(v.volumes, project+"/"+name)
		if writesToHost(v.spec) {
			v.writes = append(v.writes, project+"/"+name)
		}
	}
	for _, m := range v.spec.Task.Mounts {
		if m.Kind == spec.VolumeMount && !m.ReadOnly {
			v.writes = append(v.writes, m.Source)
		}
	}
	v.mayRunTwice = v.spec.MayRunTwice()
	v.atMostOnce = v.spec.IsAtMostOnce() && !v.spec.Global && s.OneOff == nil
	for _, p := range v.spec.Task.Ports {
		if p.Local {
			v.localPorts = append(v.localPorts, p)
		}
	}
	if j := v.spec.Job; j != nil && j.Schedule != "" {
		v.schedule, err = cron.Parse(j.Schedule, j.TimeZone)
		v.bytes += zoneBytes
	}
	return err
}

// checked reports whether the spec names a health check. Otherwise the image may have one.
func (v *version) checked() bool {
	h := v.spec.Task.Health
	return h != nil && (len(h.Command) > 0 || h.HTTP != nil || h.TCPPort != 0)
}

// movable reports whether a task of the version can be replaced on another agent.
func (v *version) movable() bool { return len(v.volumes) == 0 && !v.spec.Global && !v.spec.OneShot() }

// version returns the kept version with that number, or nil.
func (s *service) version(number uint64) *version {
	if i := slices.IndexFunc(s.versions, func(v *version) bool { return v.Number == number }); i >= 0 {
		return s.versions[i]
	}
	return nil
}

// addVersion makes the next version from the JSON of a valid spec. Its tasks are interchangeable with those of the
// current or the stable version if it has the same task and digest, unless restart is set.
func (s *service) addVersion(data []byte, digest string, patterns spec.Patterns, restart bool) *version {
	s.LastVersion++
	v := &version{Number: s.LastVersion, Revision: s.project.Revision, Created: s.core.now, Spec: data, patterns: patterns}
	v.Digest = digest
	v.User, v.Grant.grant = s.core.author.Name, s.core.author.Grant
	if s.has(data) { // Any member may restart a service, and that must not change its powers.
		v.Grant = s.current.Grant
	}
	if err := v.prepare(s); err != nil {
		panic("services/core: a checked spec is invalid: " + err.Error())
	}
	v.Template = fmt.Sprintf("%s.%d", v.hash, v.Number)
	v.Family = v.Template
	if !restart && s.resizes(v.spec) {
		v.Family = s.current.Family
	}
	for _, other := range []*version{s.version(s.Stable), s.current, runningPlaceholder(s, v.hash)} {
		if other != nil && other.hash == v.hash && other.mayHave(digest) && !restart && !s.Removed {
			v.Template, v.Family = other.Template, cmp.Or(other.Family, v.Family)
		}
	}
	s.versions = append(s.versions, v)
	s.saveVersion(v)
	return v
}

// resizes reports whether the service's tasks can take the new spec without a restart. A job runs again instead. s may be nil.
func (s *service) resizes(next *spec.Service) bool {
	return s != nil && !s.Removed && s.current != nil && s.current.Family != "" && next.Job == nil &&
		s.current.spec.HashWithoutSize() == next.HashWithoutSize() && s.current.Digest == next.Task.Image.Resolved
}

// has reports whether data is the JSON of the current spec of s, which may be nil.
func (s *service) has(data []byte) bool {
	return s != nil && !s.Removed && s.current != nil && s.current.StandsFor == "" && bytes.Equal(s.current.Spec, data)
}

// runningPlaceholder returns the placeholder for a hash if it has tasks, or nil.
func runningPlaceholder(s *service, hash string) *version {
	if i := slices.IndexFunc(s.versions, func(v *version) bool { return v.StandsFor == hash && v.tasks > 0 }); i >= 0 {
		return s.versions[i]
	}
	return nil
}

// trimVersions forgets the oldest versions that nothing needs.
func (s *service) trimVersions() {
	extra := len(s.versions) - keptVersions
	s.versions = slices.DeleteFunc(s.versions, func(v *version) bool {
		running := slices.ContainsFunc(s.runs, func(r *run) bool { return r.active() && r.Version == v.Number })
		if extra <= 0 || v == s.current || v.Number == s.Stable || v.tasks > 0 || running {
			return false
		}
		extra--
		s.core.store.put(s.key("version", v.Number), nil)
		return true
	})
}

// previous returns the version that a rollback without a number returns to, or nil: the latest one before the
// current one that has worked and has another spec or image. During an update that is the stable version.
func (s *service) previous() *version {
	if stable := s.version(s.Stable); stable != nil && stable.Number < s.Current {
		return stable
	}
	for _, v := range slices.Backward(s.versions) {
		differs := !slices.Equal(v.Spec, s.current.Spec) || v.Digest != s.current.Digest
		if v.Number < s.Current && v.Good && differs && modeOf(v.spec) == modeOf(s.current.spec) {
			return v
		}
	}
	return nil
}

func modeOf(s *spec.Service) string {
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
