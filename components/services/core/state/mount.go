package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"mezzo/api/services/spec"
	"mezzo/internal/sorted"
)

// A replica keeps its number for as long as it has its slot, unless package replicas changes it. A volume whose name has
// spec.SlotPlaceholder is one volume for each number: with three replicas, "data-{{.Task.Slot}}" stands for data-1, data-2 and data-3.
// The replica of a global service gets the volume on its agent, whatever its number: see SlotRecord.Numbers.
//
// A version has the names of the file. Slots and tasks have the own names of the volumes that these lead to.

// ForSlot returns the real names of a version's volumes for the replica with a number. For the number 0 it returns
// those that all replicas share. The result must not be changed.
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

// ResolveAll returns the own names of the volumes that some names lead to. The result must not be changed.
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

// Resolve returns the own names of the volumes that the slot gets for some names of a version. It leaves out the per-replica
// volumes for which the slot of a global service has no number yet. The result must not be changed.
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

// SetNumber sets an entry of Numbers, which no task of the slot may depend on.
func (sl *Slot) SetNumber(source string, number int) {
	numbers := map[string]int{}
	maps.Copy(numbers, sl.Numbers)
	numbers[source] = number
	sl.Edit().Numbers = numbers
	sl.indexNumbers()
}

func (sl *Slot) indexNumbers() {
	delete(sl.Service.Store.renumbered, sl)
	for _, number := range sl.Numbers {
		if number != sl.Number {
			sl.Service.Store.renumbered[sl] = true
		}
	}
}

// Unnumbered returns a per-replica volume of a version for which the slot of a global service has no number yet, or "".
func (sl *Slot) Unnumbered(v *Version) string {
	for _, source := range v.Own {
		if sl.Agent != "" && sl.Numbers[source] == 0 {
			return source
		}
	}
	return ""
}

// ForSlots returns the real names of volumes for the replicas from 1 to count. They may repeat.
func ForSlots(names []string, count int) (all []string) {
	for number := 1; number <= count; number++ {
		all = append(all, ForSlot(names, number)...)
	}
	return all
}

// OwnVolumes returns the names of the volumes of which each replica has its own.
func OwnVolumes(s *spec.Service) []string {
	return slices.DeleteFunc(s.Task.Volumes(), func(name string) bool { return !spec.PerReplica(name) })
}

// NumberIn returns the number of the replica that has a volume for itself with a version, or 0.
func (v *Version) NumberIn(vol *Volume) (number int) {
	for _, own := range v.Own {
		for _, name := range vol.Names() {
			number = max(number, spec.SlotOf(own, name))
		}
	}
	return number
}

// Volumes returns the names of the volumes that a task of a version mounts in this slot.
func (sl *Slot) Volumes(v *Version) []string {
	return withKept(sl.Resolve(v.Volumes), sl.Kept(v))
}

// Writes returns those of its volumes that a task of a version can change.
func (sl *Slot) Writes(v *Version) []string {
	return withKept(sl.Resolve(v.Writes), sl.Kept(v))
}

// Volumes returns the names of the volumes that the task mounts.
func (t *Task) Volumes() []string {
	return withKept(t.Slot.Resolve(t.Version.Volumes), strings.Fields(t.Kept))
}

// Writes returns those of its volumes that the task can change.
func (t *Task) Writes() []string {
	return withKept(t.Slot.Resolve(t.Version.Writes), strings.Fields(t.Kept))
}

// VolumesWith returns the real names of the volumes that the service needs with a version. They may repeat.
func (s *Service) VolumesWith(v *Version) []string {
	if len(v.Own)+len(s.AnonymousVolumes()) == 0 {
		return s.Store.ResolveAll(v.Volumes)
	}
	names := slices.Clip(s.Store.ResolveAll(ForSlot(v.Volumes, 0)))
	if v.Spec.Job != nil { // It has no slots between its runs.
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

// wantedSlots returns the slots of a service that is not a job, without those that are retired or surplus. Surplus slots remain
// until the service is reconciled and not halted. No limit covers the volumes that they would have with the current version.
func (s *Service) wantedSlots() []*Slot {
	all := slices.DeleteFunc(slices.Clone(s.Slots), func(sl *Slot) bool { return sl.Retired })
	if s.Current.Spec.Global || len(all) <= s.Replicas {
		return all
	}
	slices.SortFunc(all, func(a, b *Slot) int { return cmp.Compare(a.Number, b.Number) })
	return all[:s.Replicas]
}

// ReplicaSlots returns a slot for each replica that a service has or will have, and at least one.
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

// HasOwnVolumes reports whether some volumes of the service belong to single replicas.
func (s *Service) HasOwnVolumes() bool { return len(s.Current.Own)+len(s.AnonymousVolumes()) > 0 }

// OwnVolumes returns the names of the volumes that only this replica mounts with a version.
func (sl *Slot) OwnVolumes(v *Version) []string {
	return withKept(sl.Resolve(v.Own), sl.Kept(v))
}

// Home returns the registered agent that has a volume of the slot's own, or nil.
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

// WritesToHost reports whether a service keeps data in paths of the host. With start-first, its user allows two writers.
func WritesToHost(s *spec.Service) bool {
	return !s.Global && s.Update.Order == spec.StopFirst && slices.ContainsFunc(s.Task.Mounts, WritesToPath)
}

// SoleShare returns a share to which a service writes without expecting further writers, or "".
func SoleShare(s *spec.Service) string {
	if i := slices.IndexFunc(s.Task.Mounts, WritesToShare); i >= 0 && !s.Global && s.IsAtMostOnce() {
		return s.Task.Mounts[i].Source
	}
	return ""
}

// anonymousIndex has the sorted names of the core's anonymous volumes, which may be aliases, by the stem of their service and by replica.
type anonymousIndex map[string]map[int][]string

// add lists a volume, if it is an anonymous one.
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

// AnonymousVolumes returns the names of the anonymous volumes that have a record, by the number of the service's replica.
func (s *Service) AnonymousVolumes() map[int][]string { return s.Store.anonymous[s.Stem] }

// EachAnonymous calls f for the anonymous volumes of a project's service that are on an agent, by replica.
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

// HasAnonymous reports whether a replica of a service, which need not exist now, has data in an anonymous volume.
func (st *Store) HasAnonymous(project, service string) bool {
	return len(st.anonymous) > 0 && len(st.anonymous[spec.AnonymousStem(project, service)]) > 0
}

// Kept returns the anonymous volumes with data that a task of a version would get in the slot. The result must not be changed.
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

// Declares reports whether a version has a mount at the mount point of an anonymous volume. The volume's Target may be cut or unknown,
// so its name counts too.
func (v *Version) Declares(anonymous *Volume) bool {
	s := v.service
	prefix := spec.AnonymousPrefix(s.Project, s.Name, s.AnonymousNumber(anonymous))
	return slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool {
		return m.Target == anonymous.Target || anonymous.HasName(spec.AnonymousName(prefix, m.Target))
	})
}

// withKept returns the names of some volumes, followed by those of the anonymous ones that are not among them.
func withKept(names, kept []string) []string {
	for _, name := range kept {
		if !slices.Contains(names, name) {
			names = append(slices.Clip(names), name)
		}
	}
	return names
}

// HasAnonymous reports whether the task keeps anonymous volumes, with or without data.
func (t *Task) HasAnonymous() bool { return t.Unwritten || t.Kept != "" }

// SetKept changes which anonymous volumes with data the task mounts.
func (t *Task) SetKept(names []string) {
	store := t.Store()
	for _, name := range t.Volumes() {
		delete(store.Volumes[name].Tasks, t)
	}
	t.Update(func(r *TaskRecord) { r.Kept = strings.Join(names, " ") })
	for _, name := range t.Volumes() {
		store.Volumes[name].Tasks[t] = true
	}
}
