package access

import (
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// HideReserved returns a copy of an agent's description without the resources that are reserved for hidden roles.
// If there is nothing to hide, it returns the original.
func HideReserved(a *v1.AgentInfo, hidden func(role string) bool) *v1.AgentInfo {
	isHidden := func(r *v1.Resource) bool {
		role := roleOf(r)
		return role != "*" && hidden(role)
	}
	if !slices.ContainsFunc(a.GetResources(), isHidden) {
		return a
	}
	out := proto.CloneOf(a)
	out.Resources = slices.DeleteFunc(out.Resources, isHidden)
	return out
}
