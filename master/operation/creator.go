package operation

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
)

// A persistent volume belongs to the principal that created it. Comparisons of resources ignore the creator,
// so a caller could name a false one. The functions in this file therefore look the creator up in the agent's
// total resources.

// Creators is the set of principals whose volumes a framework may use. A nil set allows all.
type Creators map[string]bool

// Check returns an error if the used resources contain a volume whose creator is not in c. total holds all resources
// of the agent.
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

// checkCreators returns an error if a volume among the resources that op changes names the wrong
// creator. The ACLs were checked against the named creator, so a false name would bypass them. A
// DESTROY may name no creator, because the ACLs then require the permission to destroy everyone's
// volumes.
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

// creatorOf returns the creator of volume v as recorded in the agent's total resources. If the
// volume is not among them, it returns the creator that v itself names.
func creatorOf(v resources.Resource, total resources.Resources) string {
	for stored := range total.All() {
		if stored.PersistenceID() == v.PersistenceID() && stored.ReservedTo() == v.ReservedTo() {
			v = stored
			break
		}
	}
	return v.Disk().GetPersistence().GetPrincipal()
}
