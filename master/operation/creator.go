package operation

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/resources"
)

// A persistent volume belongs to the principal that created it. The creator is not part of the volume's identity,
// so a caller could name a false one. The functions in this file therefore look the creator up in the agent's
// total resources.

// Creators is the set of principals whose volumes a framework may use. A nil set allows all.
type Creators map[string]bool

// Check returns an error if used contains a volume whose creator is not in c. total is all resources of the agent.
//
// Errors: errs.Invalid.
func (c Creators) Check(used, total resources.Resources) error {
	if c == nil {
		return nil
	}
	for v := range used.Volumes().All() {
		if creator := creatorOf(v, total); !c[creator] {
			return invalid("volume %q belongs to the principal %q: sharing it requires a use_volumes rule", v.PersistenceID(), creator)
		}
	}
	return nil
}

// checkCreators returns an error if op changes a volume and names the wrong creator. This matters because the
// caller was authorized for the creator that it named. A DESTROY may omit the creator, since that requires the
// permission to destroy any volume.
func checkCreators(op *v1.Offer_Operation, changed, total resources.Resources) error {
	for v := range changed.Volumes().All() {
		named, creator := v.Disk().GetPersistence().GetPrincipal(), creatorOf(v, total)
		omittedInDestroy := named == "" && op.GetType() == v1.Offer_Operation_DESTROY
		if named != creator && !omittedInDestroy {
			return invalid("volume %q was created by the principal %q, not by %q", v.PersistenceID(), creator, named)
		}
	}
	return nil
}

// creatorOf returns the creator of volume v according to total, or according to v if total does not have it.
func creatorOf(v resources.Resource, total resources.Resources) string {
	for stored := range total.All() {
		if stored.PersistenceID() == v.PersistenceID() && stored.ReservedTo() == v.ReservedTo() {
			v = stored
			break
		}
	}
	return v.Disk().GetPersistence().GetPrincipal()
}
