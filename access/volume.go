package access

import (
	"slices"

	v1 "mezzo/api/mesos/v1"
)

// VolumeCreators returns the principals whose persistent volumes a framework may use in these operations; nil if
// it may use all. Volumes without a creator are for everybody in their role.
//
// The creators that the operations name only determine which principals are checked. A framework can name false
// ones, so the master's core compares the result with the creators that it has stored.
func (p *Policy) VolumeCreators(c Caller, operations []*v1.Offer_Operation) map[string]bool {
	if len(operations) == 0 || p.AllowsAll(c, UseVolumes) || c.Level == "" && len(p.rules.lists[UseVolumes]) == 0 {
		return nil // the last: rules that were written for Mesos, which has no such action
	}
	allowed := map[string]bool{"": true, c.Principal: true}
	consider := func(list ...*v1.Resource) {
		for _, r := range list {
			if o := creator(r); !allowed[o.Value] && p.Allows(c, Need{UseVolumes, o}) {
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
