package access

import (
	"slices"

	v1 "mezzo/api/mesos/v1"
)

// VolumeCreators returns the set of principals whose persistent volumes caller c may use in the
// operations of an ACCEPT call, or nil if there is no restriction. The set always includes "",
// because any framework in a volume's role may use a volume that has no creator.
//
// The creators named in the operations only determine which principals are checked. A framework can
// lie about them, so the master's core compares the result with the creators that it has stored.
func (p *Policy) VolumeCreators(c Caller, operations []*v1.Offer_Operation) map[string]bool {
	// Mesos has no UseVolumes action. To keep its ACL files working, even non-permissive ones, the
	// action is enforced only if the caller has an access level or there are rules for it.
	enforced := c.Level != "" || len(p.rules.lists[UseVolumes]) > 0
	if !enforced || len(operations) == 0 || p.AllowsAllObjects(c, UseVolumes) {
		return nil
	}
	allowed := map[string]bool{"": true, c.Principal: true}
	consider := func(list ...*v1.Resource) {
		for _, r := range list {
			if o := creator(r); !allowed[o.Value] && p.Allows(c, Need{Action: UseVolumes, Object: o}) {
				allowed[o.Value] = true
			}
		}
	}
	for _, op := range operations {
		consider(op.GetGrowVolume().GetVolume(), op.GetShrinkVolume().GetVolume())
		consider(op.GetLaunchGroup().GetExecutor().GetResources()...)
		for _, t := range slices.Concat(op.GetLaunch().GetTaskInfos(), op.GetLaunchGroup().GetTaskGroup().GetTasks()) {
			consider(t.GetResources()...)
			consider(t.GetExecutor().GetResources()...)
		}
	}
	return allowed
}
