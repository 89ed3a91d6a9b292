package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
)

// This file translates the volume names in a spec into the volumes that a particular replica mounts.
//
// A name that contains spec.SlotPlaceholder stands for one volume per replica. With three replicas,
// "data-{{.Task.Slot}}" stands for data-1, data-2 and data-3. A replica keeps its number for as long as its slot
// exists, unless package replicas renumbers it. The replica of a global service instead gets the volume that is on
// its agent, whatever number that volume has; see SlotRecord.Numbers.
//
// A Version lists names as the Compose file gives them, so they may contain the placeholder or be aliases. The
// methods of Slot and Task return the volumes' own names (see alias.go), which are the keys of Store.Volumes.

// ForSlot replaces the placeholder in volume names with a replica's number. For the number 0, it returns only the
// names that all replicas share. It does not resolve aliases. The result may be names itself, so the caller must
// not modify it.
func ForSlot(names []string, number int) []string {
	if !slices.ContainsFunc(names, spec.PerReplica) {
		return names
	}
	var filled []string
	for _, name := range names {
		if number > 0 || !spec.PerReplica(name) {
			filled = append(filled, spec.ForSlot(name, number))
		}
	}
	return filled
}

// ResolveAll applies Resolve to each name. The result may be names itself, so the caller must not modify it.
func (st *Store) ResolveAll(names []string) []string {
	if len(st.aliases)+len(st.unusedAliases) == 0 {
		return names
	}
	own := make([]string, len(names))
	for i, name := range names {
		own[i] = st.Resolve(name)
	}
	return own
}

// Resolve returns the own names of the volumes that this slot mounts for sources, which are names from a version's
// spec. For a global service, it omits each per-replica volume for which the slot has no number yet. The caller
// must not modify the result.
func (sl *Slot) Resolve(sources []string) []string {
	if sl.Agent == "" {
		return sl.Service.Store.ResolveAll(ForSlot(sources, sl.Number))
	}
	var names []string
	for _, source := range sources {
		names = append(names, ForSlot([]string{source}, sl.Numbers[source])...)
	}
	return sl.Service.Store.ResolveAll(names)
}

// SetNumber records which number of the per-replica volume source the slot of a global service mounts. No existing
// task of the slot may mount source, because a task's volumes are computed from Numbers.
func (sl *Slot) SetNumber(source string, number int) {
	numbers := map[string]int{}
	maps.Copy(numbers, sl.Numbers)
	numbers[source] = number
	sl.Edit().Numbers = numbers
}

// Unnumbered returns the name of a per-replica volume of v for which the slot of a global service has no number
// yet. It returns "" if there is none, or if the service is not global.
func (sl *Slot) Unnumbered(v *Version) string {
	for _, source := range v.Own {
		if sl.Agent != "" && sl.Numbers[source] == 0 {
			return source
		}
	}
	return ""
}

// ForSlots concatenates the results of ForSlot for the replicas 1 to count. A shared volume appears once for each
// replica.
func ForSlots(names []string, count int) (all []string) {
	for number := 1; number <= count; number++ {
		all = append(all, ForSlot(names, number)...)
	}
	return all
}

// OwnVolumes returns the names of a spec's per-replica volumes, with their placeholder.
func OwnVolumes(s *spec.Service) []string {
	return slices.DeleteFunc(s.Task.Volumes(), func(name string) bool { return !spec.PerReplica(name) })
}

// NumberIn returns the number of the replica that mounts vol as a per-replica volume under this version, or 0 if no
// replica does.
func (v *Version) NumberIn(vol *Volume) (number int) {
	for _, own := range v.Own {
		for _, name := range vol.Names() {
			number = max(number, spec.SlotOf(own, name))
		}
	}
	return number
}

// Volumes returns the own names of the volumes that a task of v would mount in this slot, including the replica's
// anonymous volumes with data.
func (sl *Slot) Volumes(v *Version) []string {
	return withKept(sl.Resolve(v.Volumes), sl.Kept(v))
}

// Writes is like Volumes, but returns only the volumes that the task could write to.
func (sl *Slot) Writes(v *Version) []string {
	return withKept(sl.Resolve(v.Writes), sl.Kept(v))
}

// Volumes returns the own names of the volumes that the task mounts, including its anonymous volumes with data.
func (t *Task) Volumes() []string {
	return withKept(t.Slot.Resolve(t.Version.Volumes), strings.Fields(t.Kept))
}

// Writes is like Volumes, but returns only the volumes that the task can write to.
func (t *Task) Writes() []string {
	return withKept(t.Slot.Resolve(t.Version.Writes), strings.Fields(t.Kept))
}

// VolumesWith returns the own names of the volumes that all the service's replicas together need under the version
// v. The result may contain duplicates.
func (s *Service) VolumesWith(v *Version) []string {
	if len(v.Own)+len(s.AnonymousVolumes()) == 0 {
		return s.Store.ResolveAll(v.Volumes)
	}
	names := slices.Clip(s.Store.ResolveAll(ForSlot(v.Volumes, 0)))
	// A job has no slots between its runs, so count its completions instead.
	if v.Spec.Job != nil {
		return append(names, s.Store.ResolveAll(ForSlots(v.Own, v.Spec.MostNumbers()))...)
	}
	for _, sl := range s.wantedSlots() {
		if v == s.Current || sl.Number*len(v.Own) <= MaxVolumes { // No replica with a higher number can have run an earlier version.
			names = append(names, sl.OwnVolumes(v)...)
		} else {
			names = append(names, sl.Kept(v)...)
		}
	}
	return names
}

// wantedSlots returns the slots of a service that is not a job, leaving out retired slots and the surplus above
// Service.Replicas. Surplus slots exist from a scale-down until the service is next reconciled while it is not
// halted. They are left out because no limit was checked for the volumes that they would need under the current
// version.
func (s *Service) wantedSlots() []*Slot {
	all := slices.DeleteFunc(slices.Clone(s.Slots), func(sl *Slot) bool { return sl.Retired })
	if s.Current.Spec.Global || len(all) <= s.Replicas {
		return all
	}
	slices.SortFunc(all, func(a, b *Slot) int { return cmp.Compare(a.Number, b.Number) })
	return all[:s.Replicas]
}

// ReplicaSlots returns slots that represent the service's replicas, so that the caller can work out which volumes
// they mount. The result is never empty. For a job, and for a service without slots, it consists of temporary slots
// that are not a part of the service and must not be edited.
func (s *Service) ReplicaSlots() (all []*Slot) {
	count := 1
	if v := s.Current; v.Spec.Job == nil {
		all = s.wantedSlots()
	} else if len(v.Own) > 0 {
		count = v.Spec.MostNumbers()
	}
	for number := len(all) + 1; number <= count; number++ {
		all = append(all, &Slot{Service: s, SlotRecord: SlotRecord{Number: number}})
	}
	return all
}

// HasOwnVolumes reports whether the service has per-replica or anonymous volumes, which belong to single replicas.
func (s *Service) HasOwnVolumes() bool { return len(s.Current.Own)+len(s.AnonymousVolumes()) > 0 }

// OwnVolumes returns the own names of the per-replica and anonymous volumes that this slot mounts under the version
// v.
func (sl *Slot) OwnVolumes(v *Version) []string {
	return withKept(sl.Resolve(v.Own), sl.Kept(v))
}

// Home returns the agent that stores the slot's per-replica or anonymous volumes. It returns nil if none of them is
// bound to an agent, or if that agent is not registered.
func (sl *Slot) Home(v *Version) *Node {
	store := sl.Service.Store
	for _, name := range sl.OwnVolumes(v) {
		if vol := store.Volumes[name]; vol != nil && vol.Agent != "" {
			return store.Cluster.Home(vol)
		}
	}
	return nil
}

// WritesToVolume reports whether a mount lets a task change a named volume.
func WritesToVolume(m spec.Mount) bool { return m.Kind == spec.VolumeMount && !m.ReadOnly }

// WritesToPath reports whether a mount lets a task change a path of the host.
func WritesToPath(m spec.Mount) bool { return m.Kind == spec.HostMount && !m.ReadOnly }

// WritesToShare reports whether a mount lets a task change shared storage.
func WritesToShare(m spec.Mount) bool { return m.Kind == spec.ShareMount && !m.ReadOnly }

// WritesToHost reports whether a service counts as the sole writer of data in host paths. A global service does
// not, and neither does a service that updates start-first, because its user thereby accepts two writers at once.
func WritesToHost(s *spec.Service) bool {
	return !s.Global && s.Update.Order == spec.StopFirst && slices.ContainsFunc(s.Task.Mounts, WritesToPath)
}

// SoleShare returns the name of the first share (shared storage) to which a service writes, if the service is not
// global and runs at most once, and so expects no second writer. Otherwise it returns "".
func SoleShare(s *spec.Service) string {
	if i := slices.IndexFunc(s.Task.Mounts, WritesToShare); i >= 0 && !s.Global && s.IsAtMostOnce() {
		return s.Task.Mounts[i].Source
	}
	return ""
}

// anonymousIndex lists the names of anonymous volumes, keyed first by their service's stem (see spec.AnonymousStem)
// and then by replica number. Each list is sorted and never empty, and a name may be an alias.
type anonymousIndex map[string]map[int][]string

// add enters a name into the index. It ignores names that are not those of anonymous volumes.
func (x anonymousIndex) add(name string) {
	stem, number := spec.AnonymousOwner(name)
	if number == 0 || slices.Contains(x[stem][number], name) {
		return
	}
	if x[stem] == nil {
		x[stem] = map[int][]string{}
	}
	x[stem][number] = slices.Sorted(slices.Values(append(slices.Clip(x[stem][number]), name)))
}

func (x anonymousIndex) remove(name string) {
	stem, number := spec.AnonymousOwner(name)
	if rest := slices.DeleteFunc(slices.Clone(x[stem][number]), func(other string) bool { return other == name }); len(rest) > 0 {
		x[stem][number] = rest
	} else {
		delete(x[stem], number)
	}
	if len(x[stem]) == 0 {
		delete(x, stem)
	}
}

// AnonymousVolumes returns the names of the service's anonymous volumes that have a record, by replica number. The
// caller must not modify the result.
func (s *Service) AnonymousVolumes() map[int][]string { return s.Store.anonymous[s.Stem] }

// EachAnonymous calls f for each anonymous volume of the named service that is bound to an agent, in the order of
// the replica numbers. The service need not exist.
func (st *Store) EachAnonymous(project, service string, f func(number int, v *Volume)) {
	if len(st.anonymous) == 0 {
		return
	}
	byReplica := st.anonymous[spec.AnonymousStem(project, service)]
	for _, number := range sorted.Keys(byReplica) {
		for _, name := range byReplica[number] {
			if v := st.Lookup(name); v.Agent != "" {
				f(number, v)
			}
		}
	}
}

// HasAnonymous reports whether any anonymous volume of the named service has a record. The service need not exist.
func (st *Store) HasAnonymous(project, service string) bool {
	return len(st.anonymous) > 0 && len(st.anonymous[spec.AnonymousStem(project, service)]) > 0
}

// Kept returns the own names of the replica's anonymous volumes that a task of v would mount again. It omits the
// volumes that a mount of v hides. The caller must not modify the result.
func (sl *Slot) Kept(v *Version) []string {
	if !v.Spec.KeepsVolumes() {
		return nil
	}
	store := sl.Service.Store
	all := store.ResolveAll(sl.Service.AnonymousVolumes()[sl.Number])
	if hidden := func(name string) bool { return store.Volumes[name].HiddenBy(v.Spec.Task.Mounts) }; slices.ContainsFunc(all, hidden) {
		return slices.DeleteFunc(slices.Clone(all), hidden)
	}
	return all
}

// Declares reports whether the version's spec has a mount at the mount point of an anonymous volume. The volume's
// Target may be truncated or unknown, so Declares also compares the volume's names with the name that each mount
// point would yield.
func (v *Version) Declares(anonymous *Volume) bool {
	s := v.service
	prefix := spec.AnonymousPrefix(s.Project, s.Name, s.AnonymousNumber(anonymous))
	return slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool {
		return m.Target == anonymous.Target || anonymous.HasName(spec.AnonymousName(prefix, m.Target))
	})
}

// maxImageVolumes limits the length of VersionRecord.ImageVolumes.
const maxImageVolumes = 16

// ImageVolumeKey returns the part of an anonymous volume's name that stands for its mount point, and so is the same for
// all replicas.
func ImageVolumeKey(project, service string, replica int, name string) string {
	return fmt.Sprintf("%.64s", strings.TrimPrefix(name, spec.AnonymousPrefix(project, service, replica)))
}

// NoteImageVolume adds an anonymous volume that the task has reported to VersionRecord.ImageVolumes, unless the task's
// spec declares that mount point.
func (t *Task) NoteImageVolume(name, target string) {
	s, v := t.Service(), t.Version
	key := ImageVolumeKey(s.Project, s.Name, t.Slot.Number, name)
	declared := slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool { return m.Target == target })
	if !declared && !slices.Contains(v.ImageVolumes, key) && len(v.ImageVolumes) < maxImageVolumes {
		v.Edit().ImageVolumes = append(slices.Clip(v.ImageVolumes), key)
	}
}

// withKept returns names, followed by the elements of kept that names does not contain. It modifies neither slice.
func withKept(names, kept []string) []string {
	for _, name := range kept {
		if !slices.Contains(names, name) {
			names = append(slices.Clip(names), name)
		}
	}
	return names
}

// HasAnonymous reports whether the task mounts anonymous volumes that belong to its replica, whether or not they
// contain data yet.
func (t *Task) HasAnonymous() bool { return t.Unwritten || t.Kept != "" }

// SetKept sets TaskRecord.Kept to the given anonymous volumes, and updates Volume.Tasks to match. names must be the
// own names of existing volumes.
func (t *Task) SetKept(names []string) {
	store := t.Store()
	for _, name := range t.Volumes() {
		store.Volumes[name].setMounted(t, false)
	}
	t.Update(func(r *TaskRecord) { r.Kept = strings.Join(names, " ") })
	for _, name := range t.Volumes() {
		store.Volumes[name].setMounted(t, true)
	}
}
