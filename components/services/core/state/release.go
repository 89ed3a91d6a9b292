package state

import (
	"mezzo/api/services/spec"
	"mezzo/components/services/core/restart"
)

// Releases is what the model and the controllers need of package release, which is above them.
type Releases interface {
	// Needs reports whether a kept release names a version, so that it must not be forgotten.
	Needs(v *Version) bool
	// Covers reports whether the failure of a service's rollout is that of its project's release.
	Covers(s *Service) bool
	// ServiceDeleted is called after a service has left its project, which may have gone with it.
	ServiceDeleted(s *Service)
	// TaskLaunched is called in the Flush that saves a new task of a project, and TaskEnded when that task has ended.
	TaskLaunched(t *Task)
	TaskEnded(t *Task, cause restart.Cause)
	// WhyNoReturn returns why only a person may return a service to an earlier version, or "".
	WhyNoReturn(s *Service, to *Version) string
}

// noReleases is the Releases of a store that has none.
type noReleases struct{}

func (noReleases) Needs(*Version) bool                   { return false }
func (noReleases) Covers(*Service) bool                  { return false }
func (noReleases) ServiceDeleted(*Service)               {}
func (noReleases) TaskLaunched(*Task)                    {}
func (noReleases) TaskEnded(*Task, restart.Cause)        {}
func (noReleases) WhyNoReturn(*Service, *Version) string { return "" }

// SetRelease records the number of the project's current release.
func (st *Store) SetRelease(p *Project, number uint64) {
	p.Release = number
	st.Journal.Put("project/"+p.Name, p)
}

// RestoreVersion makes the next version from the record of one that an earlier service of this name had. It keeps its author and grant.
func (s *Service) RestoreVersion(r VersionRecord) *Version {
	r.Number, r.Trial = s.LastVersion+1, Trial{}
	v := s.addVersion(r, spec.Patterns{})
	v.Family = v.Template
	return v
}
