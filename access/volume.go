package access

import (
	"slices"

	v1 "mezzo/api/mesos/v1"
)

// VolumeCreators decides whose persistent volumes caller c may use in the operations of an ACCEPT
// call. It returns the set of allowed creators, or nil if there is no restriction. The set contains:
//
//   - the caller's own principal;
//   - "", because any framework in a volume's role may use a volume that has no creator;
//   - each creator named in the operations whose volumes the policy lets c use.
//
// A framework gains nothing by naming a false creator, because the master's core looks up each
// volume's real creator and requires that one to be in the set.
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

// VolumeArchive returns what a caller needs to export or import a volume. Its files may hold secrets and code of its owner,
// so the caller must be allowed to act for that principal, as operators are not.
func VolumeArchive(role, principal string) []Need {
	return []Need{
		{Action: ManageServices, Object: Services(principal)}, {Action: UseVolumes, Object: createdBy(principal)},
		{Action: RegisterFrameworks, Object: Object{Value: role}},
	}
}
