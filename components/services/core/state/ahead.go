package state

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"mezzo/api/volumes"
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
	isAhead := func(launched uint64) bool { return launched > s.StableNumber }
	return slices.ContainsFunc(s.Slots, (*Slot).IsAhead) || slices.ContainsFunc(slices.Collect(maps.Values(s.Ahead)), isAhead)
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

// mayBeAhead reports whether a replica whose last launch had a version is ahead, or will be if the stable version loses its trial.
// It is not if the service has returned from that version.
func (s *Service) mayBeAhead(launched uint64) bool {
	earliest := s.StableNumber
	if stable := s.Stable(); stable != nil && stable.Trial.Running(s.Store.Now) {
		earliest = cmp.Or(stable.Trial.Fallback, earliest)
	}
	return earliest < launched && launched <= s.CurrentNumber
}

// saveAhead adds a slot that is about to be retired to ServiceRecord.Ahead, if it has data, and is ahead or may yet turn out to be.
func (sl *Slot) saveAhead() {
	s := sl.Service
	if sl.Retired || s.Removed || s.StableNumber == 0 || !s.mayBeAhead(sl.Launched) {
		return
	}
	if v := s.Version(sl.Launched); v != nil && !v.KeepsData() && !v.Spec.Task.WritesToShare() && len(sl.Kept(v)) == 0 {
		return
	}
	s.putAhead(cmp.Or(sl.Disk, sl.Agent, strconv.Itoa(sl.Number)), sl.Launched)
}

// putAhead adds a replica to ServiceRecord.Ahead, or raises its version there.
func (s *Service) putAhead(key string, launched uint64) {
	r := s.Edit()
	if r.Ahead == nil {
		r.Ahead = map[string]uint64{}
	}
	r.Ahead[key] = max(r.Ahead[key], launched)
}

// restoreAhead gives a new slot the last launch of its replica.
func (sl *Slot) restoreAhead() {
	s, disk := sl.Service, ""
	if n := s.Store.Cluster.Nodes[sl.Agent]; n != nil {
		disk = n.Disk
	}
	launched := uint64(0)
	for _, key := range []string{disk, cmp.Or(sl.Agent, strconv.Itoa(sl.Number))} { // The key is the agent while its disk is unknown.
		if number, ok := s.Ahead[key]; ok {
			launched = max(launched, number)
			delete(s.Edit().Ahead, key)
		}
	}
	if disk != "" && s.CanRollBack() {
		for _, other := range s.Slots { // The slot of the agent's former ID may still wait for its task.
			if other.Disk == disk && other.IsAhead() {
				launched = max(launched, other.Launched)
			}
		}
	}
	if launched != 0 {
		r := sl.Edit()
		r.Launched, r.Disk = launched, disk
	}
}

// CarryAhead tells the global services that mount a volume that its data is about to be on another disk.
func (st *Store) CarryAhead(v *Volume, to volumes.Place) {
	if !v.Machine || v.Agent == "" || v.Place().Is(to) {
		return
	}
	st.EachService(func(s *Service) {
		if s.Removed || !s.Current.Spec.Global {
			return
		}
		if _, mounted := s.Claims().numberOf(v); mounted {
			s.carryAhead(v.Place(), to)
		}
	})
}

func (s *Service) carryAhead(from, to volumes.Place) {
	launched := max(s.Ahead[from.Disk], s.Ahead[from.Agent])
	for _, sl := range s.Slots {
		if !sl.Retired && (sl.Agent == from.Agent || sl.Disk != "" && sl.Disk == from.Disk) {
			launched = max(launched, sl.Launched)
		}
	}
	if !s.mayBeAhead(launched) {
		return
	}
	if i := slices.IndexFunc(s.Slots, func(sl *Slot) bool { return !sl.Retired && sl.Agent == to.Agent }); i >= 0 {
		r := s.Slots[i].Edit()
		r.Launched, r.Disk = max(r.Launched, launched), to.Disk
		return
	}
	s.putAhead(cmp.Or(to.Disk, to.Agent), launched)
}

// TrimAhead forgets the replicas without a slot that can't be ahead any more.
func (s *Service) TrimAhead() {
	for key, launched := range s.Ahead { // The order does not matter.
		if !s.mayBeAhead(launched) {
			delete(s.Edit().Ahead, key)
		}
	}
}
