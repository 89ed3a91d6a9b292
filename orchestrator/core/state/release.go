package state

import (
	"cmp"

	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/onexit"
)

// Releases is what the model and the controllers need from package release. It is an interface because that package
// imports this one. A release is the set of versions that one `mezzo up` deployed for a project.
type Releases interface {
	// Needs reports whether a kept release refers to the version, so that TrimVersions must not delete it.
	Needs(v *Version) bool
	// Covers reports whether a failure of the service's rollout counts as a failure of its project's release.
	Covers(s *Service) bool
	// ServiceDeleted is called after a service was deleted. If it was the last service, its project is gone too.
	ServiceDeleted(s *Service)
	// TaskLaunched is called in the Flush that saves a new task of a project. TaskEnded is called when that task
	// has ended.
	TaskLaunched(t *Task)
	TaskEnded(t *Task, cause onexit.Cause)
	// WhyNoReturn returns why the service must not be rolled back to the given version automatically, so that only
	// a user may do it. It returns "" if an automatic rollback is allowed.
	WhyNoReturn(s *Service, to *Version) string
	// RollbackFlags returns the flags that answer the questions about data in a user's rollback of the service to the
	// given version, or in the rollback of its whole project if Covers is true.
	RollbackFlags(s *Service, to *Version) []string
	// ScaleBefore returns the number of replicas that a user's scale had given to the service before its failing release, or 0.
	ScaleBefore(s *Service) int
}

// noReleases is the default of Store.Releases. It behaves as if no project had a release.
type noReleases struct{}

func (noReleases) Needs(*Version) bool                       { return false }
func (noReleases) Covers(*Service) bool                      { return false }
func (noReleases) ServiceDeleted(*Service)                   {}
func (noReleases) TaskLaunched(*Task)                        {}
func (noReleases) TaskEnded(*Task, onexit.Cause)             {}
func (noReleases) WhyNoReturn(*Service, *Version) string     { return "" }
func (noReleases) RollbackFlags(*Service, *Version) []string { return nil }
func (noReleases) ScaleBefore(*Service) int                  { return 0 }

// SetRelease records the number of the project's current release. 0 means that its releases were deleted.
func (st *Store) SetRelease(p *Project, number uint64) {
	p.Release = number
	if number == 0 {
		p.ReleasesSince = p.Revision
	}
	st.Journal.Put("project/"+p.Name, p)
}

// Release returns the number by which users know the version: that of the release which introduced its spec. It returns 0 if
// that release is unknown, or if v is nil.
func (v *Version) Release() uint64 {
	if v == nil || v.service.OneOff != nil || v.Revision < v.service.Parent.ReleasesSince {
		return 0
	}
	return cmp.Or(v.Introduced, v.inferred)
}

// InferRelease gives a release number to a version that has none yet. The number is not stored.
func (v *Version) InferRelease(number uint64) { v.inferred = cmp.Or(v.inferred, number) }

// RestoreVersion adds a version from the record r, which comes from an earlier, deleted service of the same name.
// The version gets a new number and Template, but keeps its author and grant.
func (s *Service) RestoreVersion(r VersionRecord) *Version {
	r.Number = s.LastVersion + 1
	v := s.addVersion(r, spec.Patterns{})
	v.Family = v.Template
	return v
}
