package state

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
)

// A replica is ahead if its last launch had a later version than the stable one. That version may have converted the replica's data,
// so the fact must last as long as the data. A slot does not: a reboot ends that of a global service. Slot.Launched has the fact while
// the replica has a slot, and ServiceRecord.Ahead has it meanwhile.

// aheadBytes is the size of an entry of ServiceRecord.Ahead, at most.
const aheadBytes = 80

// IsAhead reports whether the last launch of an active slot had a later version than the stable one.
func (sl *Slot) IsAhead() bool { return !sl.Retired && sl.Launched > sl.Service.StableNumber }

// AheadVersion returns the version of the slot's last launch if the slot is ahead, or nil.
func (sl *Slot) AheadVersion() *Version {
	if !sl.IsAhead() {
		return nil
	}
	return sl.Service.Version(sl.Launched)
}

// HasReplicaAhead reports whether a replica is ahead, with or without a slot.
func (s *Service) HasReplicaAhead() bool {
	return len(s.Ahead) > 0 || slices.ContainsFunc(s.Slots, (*Slot).IsAhead)
}

// MayRestart reports whether the version is a former current one, with which a replica that is ahead may start again.
func (v *Version) MayRestart() bool {
	s := v.service
	if !s.CanRollBack() || v.Number <= s.StableNumber || v.Number >= s.CurrentNumber {
		return false
	}
	hasHad := func(sl *Slot) bool { return sl.IsAhead() && sl.Launched == v.Number }
	return slices.ContainsFunc(s.Slots, hasHad) || slices.Contains(slices.Collect(maps.Values(s.Ahead)), v.Number)
}

// NoteLaunch records the launch of a task of a service.
func (sl *Slot) NoteLaunch(t *Task) {
	r := sl.Edit()
	r.Launched = t.VersionNumber
	if sl.Agent != "" {
		r.Disk = t.Node.Disk
	}
}

// saveAhead adds a slot that is about to be retired to ServiceRecord.Ahead, if it is ahead and has data.
func (sl *Slot) saveAhead() {
	s, v := sl.Service, sl.AheadVersion()
	if v == nil || !s.CanRollBack() || len(sl.Writes(v)) == 0 && !v.Spec.Task.HostPaths() {
		return
	}
	ahead := map[string]uint64{}
	maps.Copy(ahead, s.Ahead)
	ahead[cmp.Or(sl.Disk, sl.Agent, strconv.Itoa(sl.Number))] = sl.Launched
	s.Edit().Ahead = ahead
}

// restoreAhead moves the entry of a new slot's replica from ServiceRecord.Ahead to the slot.
func (sl *Slot) restoreAhead() {
	s, disk := sl.Service, ""
	if n := s.Store.Cluster.Nodes[sl.Agent]; n != nil {
		disk = n.Disk
	}
	for _, key := range []string{disk, cmp.Or(sl.Agent, strconv.Itoa(sl.Number))} { // An agent of 0.1.0 has had no disk ID.
		if launched, ok := s.Ahead[key]; ok {
			r := sl.Edit()
			r.Launched, r.Disk = launched, disk
			s.deleteAhead(func(other string, _ uint64) bool { return other == key })
		}
	}
}

// TrimAhead forgets the replicas without a slot that are no longer ahead, or from whose version the service has returned.
func (s *Service) TrimAhead() {
	s.deleteAhead(func(_ string, launched uint64) bool {
		return !s.CanRollBack() || launched <= s.StableNumber || launched > s.CurrentNumber
	})
}

func (s *Service) deleteAhead(selected func(key string, launched uint64) bool) {
	ahead := maps.Clone(s.Ahead)
	if maps.DeleteFunc(ahead, selected); len(ahead) != len(s.Ahead) {
		s.Edit().Ahead = ahead
	}
}
