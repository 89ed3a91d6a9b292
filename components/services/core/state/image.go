package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/services/spec"
	"mezzo/api/uploads"
	"mezzo/internal/timers"
)

// A version stores the digest of its image, so that all replicas and every rollback run the same bytes. Only agents talk to
// registries, with the team's login and within its rules. So the core learns a digest from the status of a task.
//
// Each project remembers the digest of its tags, as Docker's store of images does on one machine. A new version takes its
// digest from there. If the project has none yet, one task starts with the tag, as a scout, and the others wait for its report.
// A one-off job with api.Pull replaces the remembered digest, which the next submission then rolls out.

const (
	// maxTags limits the tags that a tenant's projects remember. Beyond that the oldest is forgotten, which matters only after a `down`.
	maxTags = 2000
	// scoutTime is how long other tasks wait for a scout. A service's task that then gets another image is replaced.
	scoutTime = 2 * time.Minute
)

// tagKey names a tag of a project.
type tagKey struct{ Project, Name string }

// tag is the digest that a project has for a tag in a registry. It is stored as JSON, and outlives the project.
type tag struct {
	Project string    `json:"project"`
	Name    string    `json:"name"`
	Digest  string    `json:"digest"`
	Since   time.Time `json:"since"`
}

func (k tagKey) record() string {
	return fmt.Sprintf("tag/%s/%x", k.Project, sha256.Sum256([]byte(k.Name)))
}

// DigestOfTag returns the digest that a project remembers for the name of an image, or "".
func (st *Store) DigestOfTag(project, image string) string {
	if known := st.tags[tagKey{project, image}]; known != nil {
		return known.Digest
	}
	return ""
}

// RememberTag records the digest of a project's tag. The masters know the tags of uploads themselves.
func (st *Store) RememberTag(project, image, digest string) {
	k := tagKey{project, image}
	if old := st.tags[k]; uploads.IsImage(k.Name) || old != nil && old.Digest == digest {
		return
	}
	st.tags[k] = &tag{k.Project, k.Name, digest, st.Now}
	st.Journal.Put(k.record(), st.tags[k])
	if len(st.tags) <= maxTags {
		return
	}
	oldest := st.tags[k]
	for _, t := range st.tags {
		if cmp.Or(t.Since.Compare(oldest.Since), cmp.Compare(t.Project, oldest.Project), cmp.Compare(t.Name, oldest.Name)) < 0 {
			oldest = t
		}
	}
	st.ForgetTag(oldest.Project, oldest.Name)
}

// ForgetTag forgets the digest of a project's tag.
func (st *Store) ForgetTag(project, image string) {
	k := tagKey{project, image}
	delete(st.tags, k)
	st.Journal.Put(k.record(), nil)
}

// SetDigest records the digest of the version's image.
func (v *Version) SetDigest(digest string) {
	v.Edit().Digest = digest
	resolved := *v.Spec // Launches share the old spec.
	resolved.Task.Image.Resolved = digest
	v.Spec = &resolved
}

// mayHave reports whether the tasks of v count as having the image with a digest. A placeholder may lack its own.
func (v *Version) mayHave(digest string) bool {
	unknown := v.Digest == "" || digest == ""
	return v.Digest == digest || v.IsPlaceholder() && unknown
}

// Unresolved reports whether the next task of a version would be launched with a tag.
func (v *Version) Unresolved() bool {
	return v.Digest == "" && v.Spec.Task.Image.HasTag() && !v.unreported
}

// ScoutFor returns the task whose report a version waits for, or nil if it may launch tasks.
func (s *Service) ScoutFor(v *Version) *Task {
	if s.OneOff != nil || !v.Unresolved() {
		return nil
	}
	t := s.Store.scouts[tagKey{s.Project, v.Spec.Task.Image.Name}]
	if t == nil || !t.mayReportSoon() {
		return nil
	}
	return t
}

// awaitsScout reports whether the service must not launch a task of a version yet. It is then reconciled again in time.
func (s *Service) awaitsScout(v *Version) bool {
	t := s.ScoutFor(v)
	if t != nil {
		s.RequeueAt(timers.Earliest(t.Launched.Add(scoutTime), s.Store.Now.Add(UnplacedTime))) // The scout's agent may fall silent.
	}
	return t != nil
}

// StartScouting makes a new task the scout for its tag, if its version has no digest.
func (t *Task) StartScouting() {
	if s := t.Service(); s.OneOff == nil && t.Version.Unresolved() {
		t.Edit().ByTag = true
		s.Store.scouts[tagKey{s.Project, t.Version.Spec.Task.Image.Name}] = t
	}
}

// endScouting lets the tasks that wait for t go on.
func (t *Task) endScouting() {
	s := t.Service()
	if k := (tagKey{s.Project, t.Version.Spec.Task.Image.Name}); s.Store.scouts[k] == t {
		delete(s.Store.scouts, k)
		for _, other := range s.Parent.Sorted() {
			if other.Current.Spec.Task.Image.Name == k.Name {
				other.MarkDirty()
			}
		}
	}
}

// DigestIn returns the digest that a status reports, or "".
func DigestIn(status *v1.TaskStatus) string {
	text := labels.Value(status.GetLabels(), labels.Image)
	if text == "" {
		return ""
	}
	d, _ := uploads.ParseDigest(text) // empty after an error
	return d.String()
}

// mayReportSoon reports whether a scout is worth waiting for.
func (t *Task) mayReportSoon() bool {
	return !t.Stopping && t.InContact() && t.Launched.Add(scoutTime).After(t.Store().Now)
}

// ImageReported records the digest that a task launched with a tag has got. It is empty if the agent reports none.
func (t *Task) ImageReported(digest string) {
	t.endScouting()
	if digest == "" {
		t.Version.unreported = true
	} else if t.Version.Digest == "" {
		t.Version.LearnDigest(digest)
	}
	t.Edit().ByTag = false
}

// LearnDigest gives a digest to the version, and to the project's other versions in use that lack one for the same tag.
func (v *Version) LearnDigest(digest string) {
	s, image := v.service, v.Spec.Task.Image
	if s.Store.DigestOfTag(s.Project, image.Name) == "" || image.AlwaysPull {
		s.Store.RememberTag(s.Project, image.Name, digest)
	}
	for _, peer := range s.Parent.Sorted() {
		for _, other := range peer.Versions {
			if (other == v || other.InUse()) && other.acceptsDigestOf(image) {
				other.SetDigest(digest)
			}
		}
	}
}

// acceptsDigestOf reports whether the version lacks a digest, and can take the one that an agent has found for an image.
func (v *Version) acceptsDigestOf(found spec.Image) bool {
	own := v.Spec.Task.Image
	freshEnough := found.AlwaysPull || !own.AlwaysPull // The agent's copy does not satisfy a version that must ask the registry.
	return v.Digest == "" && own.Name == found.Name && freshEnough
}
