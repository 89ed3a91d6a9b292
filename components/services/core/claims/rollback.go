package claims

import (
	"slices"

	"mezzo/api/services/spec"
	"mezzo/components/services/core/proposal"
	"mezzo/components/services/core/state"
)

// bringsBackData reports whether the request lets a service write to a volume that no service mounts now.
//
// A rollback that only removes a service is like `mezzo down`: the service keeps its claims, and the next
// `mezzo up` gives it the same data, so no question is needed. But a rollback that also brings back another
// volume may be replacing the data of the removed service. That happens if the release renamed both a database
// and its volume. The rollback then asks about the removed service, as `mezzo up --prune` would.
func (c *Change) bringsBackData() bool {
	isUnused := func(row state.Claim) bool {
		v := c.lookup(row.Name)
		return !row.Mount.ReadOnly && (v == nil || len(v.Services) == 0)
	}
	return slices.ContainsFunc(c.after, func(claims *state.Claims) bool { return slices.ContainsFunc(c.rows(claims), isUnused) })
}

// OtherData returns how a rollback of the service s to the version to would change which data the service gets,
// or "" if it would not. Package release uses it to decide whether a failed update may be rolled back
// automatically; see the package documentation.
//
// The text is the first question that `mezzo rollback` would ask about the service's mounts. OtherData compares
// only the mounts, and not snapshots, writers or constraints. It changes nothing.
func (pl Planner) OtherData(s *state.Service, to *state.Version) string {
	next := *to.Spec
	next.Replicas = s.ReplicasWith(to)
	if sameMounts(s.Claims(), state.ClaimsOf(s.Project, &next, next.Replicas)) {
		return ""
	}
	c := pl.newChange(proposal.New(s.Store, s.Project), Request{Next: []*spec.Service{&next}})
	c.findMounts()
	c.compareMounts()
	if len(c.Plan.Questions) == 0 {
		return ""
	}
	return c.Plan.Questions[0].Text
}
