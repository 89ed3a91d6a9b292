package access

import (
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// HideReserved returns a copy of an agent's description without the resources that are reserved for
// hidden roles, that is, roles that the recipient of a response may not view. If there is nothing to
// hide, it returns the original.
func HideReserved(a *v1.AgentInfo, hidden func(role string) bool) *v1.AgentInfo {
	isHidden := reservedFor(hidden)
	if !slices.ContainsFunc(a.GetResources(), isHidden) {
		return a
	}
	out := proto.CloneOf(a)
	out.Resources = slices.DeleteFunc(out.Resources, isHidden)
	return out
}

// RevealsRole reports whether an operator's operation, or one of its statuses, contains resources that are reserved
// for a hidden role.
func RevealsRole(op *v1.Offer_Operation, statuses []*v1.OperationStatus, hidden func(role string) bool) bool {
	all := slices.Concat(
		op.GetReserve().GetSource(), op.GetReserve().GetResources(), op.GetUnreserve().GetResources(),
		op.GetCreate().GetVolumes(), op.GetDestroy().GetVolumes(),
		[]*v1.Resource{op.GetGrowVolume().GetVolume(), op.GetShrinkVolume().GetVolume()},
	)
	for _, s := range statuses {
		all = append(all, s.GetConvertedResources()...)
	}
	return slices.ContainsFunc(all, reservedFor(hidden))
}

// reservedFor returns a predicate that is true for resources reserved for a hidden role. Unreserved
// resources, whose role is "*", are never hidden.
func reservedFor(hidden func(role string) bool) func(*v1.Resource) bool {
	return func(r *v1.Resource) bool {
		role := roleOf(r)
		return role != "*" && hidden(role)
	}
}
