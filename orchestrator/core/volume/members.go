package volume

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// Replicas with volumes of their own are usually the members of a database, which survives only while most of them run. So they
// wait longer for an agent of their own, and an update stops none of them while another one is down. For drains, see quorum.go.

// HasMembers reports whether the file gives each replica of a service a volume of its own.
func HasMembers(s *state.Service) bool {
	return !s.Current.Spec.Global && slices.ContainsFunc(s.Current.Writes, spec.PerReplica)
}

// MembersDown returns how many replicas are down, or 0 unless HasMembers. It leaves out the ones that have failed in this
// rollout, if its policy tolerates failures.
func MembersDown(s *state.Service) (n int) {
	if !HasMembers(s) {
		return 0
	}
	tolerant := s.Rollout.Policy.MaxFailureRatio > 0 || s.Rollout.Policy.OnFailure == spec.Continue
	for _, sl := range s.Slots {
		tolerated := tolerant && sl.FailedIn == s.Rollout.ID
		excused := sl.Retired || sl.Done == api.Succeeded || tolerated
		if !excused && !sl.Available() {
			n++
		}
	}
	return n
}

// MayBeDown returns how many replicas with volumes of their own may be down in an update.
func MayBeDown(s *state.Service) int {
	return max(s.Current.Spec.MaxUnavailable, s.Rollout.Policy.Parallelism)
}

// WhyMembersWait returns why an update stops no further replica, or "" if other replicas are not the reason.
func WhyMembersWait(s *state.Service) string {
	waits := func(sl *state.Slot) bool {
		return sl.Busy && !sl.Retired && slices.ContainsFunc(sl.Tasks, func(t *state.Task) bool {
			return t.Available() && !t.Version.IsCurrent()
		})
	}
	if down := MembersDown(s); down >= MayBeDown(s) && slices.ContainsFunc(s.Slots, waits) {
		return fmt.Sprintf("the update waits with %s down, because each has its own data; x-mezzo.max_unavailable allows more",
			state.ReplicasText(down))
	}
	return ""
}

// NewOwnVolumes returns how many volumes the core may have to add if a service gets a spec and a number of replicas. It refuses
// replicas that would have too many. The stable version counts too, because replicas get that one while an update waits or after
// it has failed. s is the existing service, or nil.
func NewOwnVolumes(p *proposal.Proposal, s *state.Service, next *spec.Service, replicas int) int {
	own, count := state.OwnVolumes(next), p.Store.Cluster.MostNumbers(next)
	var stable []string
	if !next.Global && next.Job == nil {
		count = state.MostReplicas(next, replicas)
		if s.Exists() && s.Stable() != nil {
			stable = s.Stable().Own
		}
		if len(own)*count > spec.MaxVolumes {
			p.Refuse(errs.Exhausted, next.Name, "its replicas would have %d volumes, and the limit is %d", len(own)*count, spec.MaxVolumes)
			return 0
		}
		if len(stable)*count > spec.MaxVolumes {
			p.Refuse(errs.Exhausted, next.Name, "its replicas would have %d volumes after a rollback, and the limit is %d; "+
				"add the replicas after the update has succeeded", len(stable)*count, spec.MaxVolumes)
			return 0
		}
	}
	both := slices.Compact(slices.Sorted(slices.Values(slices.Concat(own, stable))))
	if !p.CheckUses(len(both) * count) {
		return 0
	}
	return len(slices.DeleteFunc(state.ForSlots(both, count), p.Store.HasVolume))
}
