package volume

import (
	"slices"

	"mezzo/orchestrator/core/state"
)

// memberSteps is the cost of sorting one service of a group, and of adding up its resources.
const memberSteps = 20

// Group returns the services that must share an agent with a task of a version in the slot, whose service is the first.
// anchor is a volume of the group that is on an agent already, one of the task's own if possible, or nil.
// Both are nil if the group has other services, and mayGrow is false. See state.WorkBudget.
func Group(sl *state.Slot, v *state.Version, mayGrow bool) (members []*state.Service, anchor *state.Volume) {
	s, store := sl.Service, sl.Service.Store
	members = []*state.Service{s}
	seen := map[*state.Service]bool{s: true}
	var todo NameQueue
	todo.Add(sl.Volumes(v)...)
	for name := range todo.All {
		vol := store.EnsureMounted(v, name, s.Project)
		if former := leftBehind(vol, sl, v); former != nil && sl.Run == 0 {
			return members, former
		}
		if vol.Agent != "" {
			return members, vol
		}
		known := len(members)
		for other := range vol.Services {
			if seen[other] {
				continue
			}
			if !mayGrow {
				return nil, nil
			}
			seen[other] = true
			members = append(members, other)
		}
		slices.SortFunc(members[known:], state.CompareServices)
		store.Budget.Add(len(vol.Services))
		for _, other := range members[known:] {
			store.Budget.Add(memberSteps + len(other.Current.Volumes))
			number := other.Current.NumberIn(vol)
			todo.Add(store.ResolveAll(state.ForSlot(other.Current.Volumes, number))...)
			todo.Add(placedOwnVolumes(other, max(number, 1))...) // If all replicas mount vol, the first stands for them.
		}
	}
	return members, nil
}

// placedOwnVolumes returns the per-replica and anonymous volumes of one replica that are on an agent already. The replica need not
// have a slot yet. The result is empty for a global service, whose replicas don't follow their volumes.
func placedOwnVolumes(s *state.Service, number int) []string {
	if s.Current.Spec.Global || !s.HasOwnVolumes() {
		return nil
	}
	sl := &state.Slot{Service: s, SlotRecord: state.SlotRecord{Number: number}}
	return slices.DeleteFunc(slices.Clone(sl.OwnVolumes(s.Current)), func(name string) bool {
		v := s.Store.Volumes[name]
		return v == nil || v.Agent == ""
	})
}

// NameQueue has the volumes that a search has found, each once. The zero value is empty.
type NameQueue struct {
	names []string
	seen  map[string]bool
}

// Add appends the names that the queue has not had yet.
func (q *NameQueue) Add(names ...string) {
	if q.seen == nil {
		q.seen = map[string]bool{}
	}
	for _, name := range names {
		if !q.seen[name] {
			q.seen[name] = true
			q.names = append(q.names, name)
		}
	}
}

// All yields the names in their order, also those that are added meanwhile.
func (q *NameQueue) All(yield func(string) bool) {
	for i := 0; i < len(q.names); i++ {
		if !yield(q.names[i]) {
			return
		}
	}
}
