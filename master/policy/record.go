package policy

import (
	"maps"
	"slices"

	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
	pb "mezzo/api/wire/registry"
	"mezzo/master/registry"
)

// TakeChanges returns the registry records of the roles whose quota or weight may have changed since
// the last call. The caller must save them.
func (p *Policy) TakeChanges() []registry.Change {
	if len(p.changed) == 0 {
		return nil
	}
	changes := p.records(slices.Sorted(maps.Keys(p.changed)))
	clear(p.changed)
	return changes
}

// Records returns the records of all roles that have quota or a weight.
func (p *Policy) Records() []registry.Change {
	roles := slices.AppendSeq(slices.Collect(maps.Keys(p.quotas)), maps.Keys(p.weights))
	slices.Sort(roles)
	return p.records(slices.Compact(roles))
}

// records returns one registry change per role. For a role with neither quota nor weight, the change
// deletes the record.
func (p *Policy) records(roles []string) []registry.Change {
	out := make([]registry.Change, 0, len(roles))
	for _, role := range roles {
		q, hasQuota := p.quotas[role]
		w, hasWeight := p.weights[role]
		if !hasQuota && !hasWeight {
			out = append(out, registry.Role(role, nil))
			continue
		}
		out = append(out, registry.Role(role, &pb.Role{
			Weight: uint32(w), Quota: hasQuota, Guarantee: toRecord(q.Guarantee), Limit: toRecord(q.Limit),
		}))
	}
	return out
}

// Restore adds the records of an earlier master. They are not checked against the allowed
// roles, which may have changed since.
func (p *Policy) Restore(records map[string]*pb.Role) {
	for role, r := range records {
		if r.GetQuota() {
			p.quotas[role] = quota.Quota{Guarantee: fromRecord(r.GetGuarantee()), Limit: fromRecord(r.GetLimit())}
		}
		if r.GetWeight() != 0 { // 0 stands for the default weight
			p.weights[role] = Weight(r.GetWeight())
		}
	}
}

func toRecord(amounts resources.Quantities) (out []*pb.Quantity) {
	for _, q := range amounts {
		out = append(out, &pb.Quantity{Name: q.Name, Milli: int64(q.Amount)})
	}
	return out
}

func fromRecord(amounts []*pb.Quantity) (out resources.Quantities) {
	for _, q := range amounts {
		out = append(out, resources.Quantity{Name: q.GetName(), Amount: resources.Scalar(q.GetMilli())})
	}
	return out
}
