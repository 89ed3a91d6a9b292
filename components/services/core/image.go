package core

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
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

// imageTables has what the core has learned about the images of all projects.
type imageTables struct {
	anonymous anonymousIndex // the anonymous ones among Core.volumes
	tags      map[tagKey]*tag
	scouts    map[tagKey]*task // the task that finds out the digest; an entry may have ended
	pulls     map[string]*task // by ID: the tasks of pulls
}

// rememberTag records the digest of a project's tag. The masters know the tags of uploads themselves.
func rememberTag(c *Core, k tagKey, digest string) {
	if old := c.images.tags[k]; uploads.IsImage(k.Name) || old != nil && old.Digest == digest {
		return
	}
	c.images.tags[k] = &tag{k.Project, k.Name, digest, c.now}
	c.store.put(k.record(), c.images.tags[k])
	if len(c.images.tags) <= maxTags {
		return
	}
	oldest := c.images.tags[k]
	for _, t := range c.images.tags {
		if cmp.Or(t.Since.Compare(oldest.Since), cmp.Compare(t.Project, oldest.Project), cmp.Compare(t.Name, oldest.Name)) < 0 {
			oldest = t
		}
	}
	forgetTag(c, tagKey{oldest.Project, oldest.Name})
}

func forgetTag(c *Core, k tagKey) {
	delete(c.images.tags, k)
	c.store.put(k.record(), nil)
}

// takeDigests returns the digest for each submitted service, which is empty if it is not known. It removes the digests from
// specs, because a version stores its own beside its spec.
func takeDigests(p *proposal, specs []spec.Service) []string {
	c, project := p.core, p.plan.Project
	inUse := map[string]string{} // by the name of the image
	if existing := c.projects[project]; existing != nil {
		for _, s := range existing.sorted() {
			name := s.current.spec.Task.Image.Name
			inUse[name] = cmp.Or(inUse[name], s.current.Digest)
		}
	}
	digests := make([]string, len(specs))
	for i := range specs {
		image := &specs[i].Task.Image
		k, s := tagKey{project, image.Name}, c.service(project, specs[i].Name)
		switch known := c.images.tags[k]; {
		case !image.HasTag():
		case image.Resolved != "":
			digests[i] = image.Resolved
			if known != nil && known.Digest != image.Resolved { // Otherwise the next submission would undo this one.
				p.steps = append(p.steps, func() { forgetTag(c, k) })
			}
		case known != nil:
			digests[i] = known.Digest
		case s != nil && s.current.spec.Task.Image.Name == image.Name:
			digests[i] = s.current.Digest
		default:
			digests[i] = inUse[image.Name]
		}
		image.Resolved = ""
	}
	return digests
}

// withDigest returns a copy of s that has a digest.
func withDigest(s *spec.Service, digest string) *spec.Service {
	resolved := *s
	resolved.Task.Image.Resolved = digest
	return &resolved
}

// digestAfterRestart returns the digest of the version that restarts v. It is empty if the registry must be asked again.
func digestAfterRestart(v *version) string {
	if v.spec.Task.Image.AlwaysPull {
		return ""
	}
	return v.Digest
}

func setDigest(s *service, v *version, digest string) {
	v.Digest = digest
	v.spec = withDigest(v.spec, digest)
	s.saveVersion(v)
	s.unsettle()
}

// mayHave reports whether the tasks of v count as having the image with a digest. A placeholder may lack its own.
func (v *version) mayHave(digest string) bool {
	return v.Digest == digest || v.StandsFor != "" && (v.Digest == "" || digest == "")
}

// unresolved reports whether the next task of a version would be launched with a tag.
func (v *version) unresolved() bool {
	return v.Digest == "" && v.spec.Task.Image.HasTag() && !v.unreported
}

// scoutFor returns the task whose report a version waits for, or nil if it may launch tasks.
func scoutFor(s *service, v *version) *task {
	if s.OneOff != nil || !v.unresolved() {
		return nil
	}
	t := s.core.images.scouts[tagKey{s.Project, v.spec.Task.Image.Name}]
	if t == nil || t.Stopping || t.lost() || t.unknown() || !t.Launched.Add(scoutTime).After(s.core.now) {
		return nil
	}
	return t
}

// awaitsScout reports whether the service must not launch a task of a version yet. It is then settled again in time.
func awaitsScout(s *service, v *version) bool {
	t := scoutFor(s, v)
	if t != nil {
		s.reached(timers.Earliest(t.Launched.Add(scoutTime), s.core.now.Add(unplacedTime))) // The scout's agent may fall silent.
	}
	return t != nil
}

// noteLaunch makes a new task the scout for its tag, if its version has no digest.
func noteLaunch(t *task) {
	if s := t.slot.service; s.OneOff == nil && t.version.unresolved() {
		t.ByTag = true
		s.core.images.scouts[tagKey{s.Project, t.version.spec.Task.Image.Name}] = t
	}
}

// endScouting lets the tasks that wait for t go on.
func endScouting(t *task) {
	s := t.slot.service
	if k := (tagKey{s.Project, t.version.spec.Task.Image.Name}); s.core.images.scouts[k] == t {
		delete(s.core.images.scouts, k)
		for _, other := range s.project.sorted() {
			if other.current.spec.Task.Image.Name == k.Name {
				other.unsettle()
			}
		}
	}
}

// digestIn returns the digest that a status reports, or "".
func digestIn(status *v1.TaskStatus) string {
	text := labels.Value(status.GetLabels(), labels.Image)
	if text == "" {
		return ""
	}
	d, _ := uploads.ParseDigest(text) // empty after an error
	return d.String()
}

// noteImage handles any status of a task that was launched with a tag.
func noteImage(t *task, status *v1.TaskStatus) {
	s, digest := t.slot.service, digestIn(status)
	byAgent := status.Source == nil || status.GetSource() != v1.TaskStatus_SOURCE_MASTER
	if digest == "" && (status.GetState() != v1.TaskState_TASK_RUNNING || !byAgent) {
		return
	}
	t.ByTag = false
	t.slot.save()
	endScouting(t)
	switch {
	case digest == "":
		t.version.unreported = true
	case t.version.Digest == "":
		learnDigest(s, t.version, digest)
	case t.version.Digest != digest && t.slot.Run == 0 && isLive(status.GetState()):
		t.stop("its agent has another image under the same tag")
		s.unsettle()
	}
}

// learnDigest gives a digest to the version from, and to the project's other versions in use that lack one for the same tag.
func learnDigest(s *service, from *version, digest string) {
	image := from.spec.Task.Image
	if k := (tagKey{s.Project, image.Name}); s.core.images.tags[k] == nil || image.AlwaysPull {
		rememberTag(s.core, k, digest)
	}
	for _, other := range s.project.sorted() {
		for _, v := range other.versions {
			wanted := v.spec.Task.Image
			inUse := v == from || v == other.current || v.Number == other.Stable || v.tasks > 0
			// The agent's copy does not satisfy a version that must ask the registry.
			if inUse && v.Digest == "" && wanted.HasTag() && wanted.Name == image.Name && (image.AlwaysPull || !wanted.AlwaysPull) {
				setDigest(other, v, digest)
			}
		}
	}
}

// splitDigest returns the spec of a found task with its image's digest apart, which may be empty.
func splitDigest(found *spec.Service) (_ *spec.Service, digest string) {
	rest := *found
	rest.Task.Image.Name, digest, _ = strings.Cut(found.Task.Image.Name, "@")
	if _, err := uploads.ParseDigest(digest); err != nil {
		return found, ""
	}
	return &rest, digest
}

// adoptDigest records the digest with which a found task was launched. It may be newer than the one in the backup.
func adoptDigest(s *service, v *version, f Found, digest string) {
	outdated := f.Stopping || v.StandsFor == "" && v.Number > f.Version
	if image := v.spec.Task.Image; digest != "" && image.HasTag() && !outdated {
		setDigest(s, v, digest)
		rememberTag(s.core, tagKey{s.Project, image.Name}, digest)
	}
}

// notePull records the result of a one-off job that only pulls its image.
func notePull(o oneOff, status *v1.TaskStatus) {
	r, digest := o.OneOff, digestIn(status)
	if !r.PullOnly || digest == "" {
		return
	}
	r.Shown.ImageDigest = digest
	if image := o.current.spec.Task.Image; r.PullFor != "" && image.HasTag() && image.Resolved == "" {
		rememberTag(o.core, tagKey{r.PullFor, image.Name}, digest)
	}
}

// planPull checks a job that only pulls its image, and gives it its placement and size.
func planPull(p *proposal, pull *api.Pull, job *spec.Service) {
	for _, problem := range spec.CheckPull(pull.Project, &pull.Placement) {
		p.refuse(errs.Invalid, "", "%s", problem)
	}
	if len(job.Task.Mounts) > 0 || job.Task.HostFiles {
		p.refuse(errs.Invalid, "", "pull: the job needs an image, and can't have mounts")
	}
	job.Placement = pull.Placement
	job.Task.Size = spec.Size{CPUMilli: pullSize.CPUMilli, MemMB: pullSize.MemMB, MemLimitMB: pullSize.MemLimitMB}
}
