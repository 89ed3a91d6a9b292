package claims

import (
	"cmp"
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// returnsToOtherImage reports whether a rollback gives a service another image than it has now, if any. That image may
// have other VOLUMEs.
func (c *Change) returnsToOtherImage(service string) bool {
	_, returns := c.Returns[service]
	s := c.Store.Service(c.project(), service)
	return returns && (s == nil || !sameImage(s.Current.Spec, c.specs[service]))
}

// returnsToInspected reports whether a rollback returns a service to an image whose VOLUMEs are known.
func (c *Change) returnsToInspected(service string) bool {
	return c.Returns[service].Inspected || isInspected(c.Store.Service(c.project(), service), c.specs[service])
}

// noteUnasked adds the steps that set state.VersionRecord.Unasked for the versions to which a rollback returns.
func (c *Change) noteUnasked() {
	for _, next := range c.Next {
		if _, returns := c.Returns[next.Name]; !returns {
			continue
		}
		// A rollback that keeps the image asks nothing either.
		stillUnasked := !c.returnsToOtherImage(next.Name) && c.Store.Service(c.project(), next.Name).Current.Unasked
		unasked := stillUnasked || !c.returnsToInspected(next.Name)
		c.later = append(c.later, func() {
			if v := c.Store.Service(c.project(), next.Name).Current; v.Unasked != unasked {
				v.Edit().Unasked = unasked
			}
		})
	}
}

// isInspected reports whether a task of the service s has reported the VOLUMEs of a spec's image. s may be nil.
func isInspected(s *state.Service, of *spec.Service) bool {
	return s != nil && slices.ContainsFunc(s.Versions, func(v *state.Version) bool { return v.Inspected && sameImage(v.Spec, of) })
}

// returnsToImageWith reports whether a rollback returns to an image that is known to declare the VOLUME of a row.
func (c *Change) returnsToImageWith(row state.Claim) bool {
	earlier, returns := c.Returns[row.Service]
	key := state.ImageVolumeKey(row.Project, row.Service, row.Replica, row.Name)
	if !returns || slices.Contains(earlier.ImageVolumes, key) {
		return returns
	}
	s := c.Store.Service(c.project(), row.Service) // A version that has only changed a policy has started no task of its own.
	return s != nil && slices.ContainsFunc(s.Versions, func(v *state.Version) bool {
		return sameImage(v.Spec, c.specs[row.Service]) && slices.Contains(v.ImageVolumes, key)
	})
}

// sameImage reports whether two specs have the same image: by their digests, or by their names while one is unknown.
func sameImage(a, b *spec.Service) bool {
	x, y := cmp.Or(a.Task.Image.Digest, a.Task.Image.Resolved), cmp.Or(b.Task.Image.Digest, b.Task.Image.Resolved)
	if x == "" || y == "" {
		return a.Task.Image.Name == b.Task.Image.Name
	}
	return x == y
}

// OtherData returns the questions that `mezzo rollback` would ask about the mounts of the service s, if it returned to
// the version to. Package release uses it to decide whether a failed update may be rolled back automatically; see the
// package documentation. OtherData also asks if the VOLUMEs of that version's image are unknown. It does not compare snapshots,
// writers or constraints. It changes nothing.
func (pl Planner) OtherData(s *state.Service, to *state.Version) []api.DataQuestion {
	next := *to.Spec
	next.Replicas = s.ReplicasWith(to)
	returns := map[string]Earlier{s.Name: {ImageVolumes: to.ImageVolumes, Inspected: true}}
	c := pl.newChange(proposal.New(s.Store, s.Project), Request{Next: []*spec.Service{&next}, Returns: returns})
	hasAnonymous := s.Store.HasAnonymous(s.Project, s.Name) || slices.ContainsFunc(s.AllTasks(), (*state.Task).HasAnonymous)
	if s.Claims().SameMounts(c.after[0]) && !hasAnonymous { // The comparison would read the whole project.
		return nil
	}
	c.findMounts()
	c.compareMounts()
	return c.Plan.Questions
}
