package state

import (
	"cmp"
	"slices"

	"mezzo/api/reasons"
	"mezzo/api/reasons/oldpeer"
	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// upgrade adds the facts that a record of 0.1.0 has only in its texts.
func (r *ServiceRecord) upgrade() {
	if code, detail := oldpeer.Service(r.Frozen); code == reasons.SetAside {
		r.Quarantine = cmp.Or(r.Quarantine, detail)
	}
	if o := r.OneOff; o != nil && o.Killed != "" && o.KilledBy == "" {
		o.KilledBy = ByScheduler
		if oldpeer.KilledByUser(o.Killed) {
			o.KilledBy = ByUser
		}
	}
	if o, self := r.OneOff, (api.Prerequisite{ID: r.Name}); o != nil && slices.Contains(o.Entry.After, self) { // See withOldHold.
		o.Entry.After = slices.DeleteFunc(o.Entry.After, func(p api.Prerequisite) bool { return p == self })
		if len(o.Entry.After) == 0 {
			o.Entry.After = nil
		}
		o.Entry.OnHoldBy = cmp.Or(o.Entry.OnHoldBy, "a user")
	}
}

// withOldHold returns the record to store. Release 0.1.0 knows no hold, so a job on hold is also stored as its own prerequisite.
// A leader of that release then neither starts the job nor loses the hold. upgrade removes that prerequisite again.
func (r *ServiceRecord) withOldHold() *ServiceRecord {
	if r.OneOff == nil || r.OneOff.Entry.OnHoldBy == "" {
		return r
	}
	stored, job := *r, *r.OneOff
	job.Entry.After = append(slices.Clip(job.Entry.After), api.Prerequisite{ID: r.Name})
	stored.OneOff = &job
	return &stored
}

// volumeFormat marks the record of a volume that has the facts of docs/design/085-data.md. Release 0.1.0 drops the mark and those
// facts when it rewrites a record, so the migration runs again after a master of that release has led.
const volumeFormat = 1

// upgradeVolumes migrates the records of 0.1.0. The services that write to a volume become its writers, and the volumes of global
// services belong to their machines. The identity and the disk stay unknown until the agent reports them; see package volume.
func (st *Store) upgradeVolumes() {
	ofMachines := st.onlyVolumesOfMachines()
	for _, name := range sorted.Keys(st.Volumes) {
		v := st.Volumes[name]
		if v.Format >= volumeFormat {
			continue
		}
		r := v.Edit()
		r.Format, r.Foreign = volumeFormat, r.Unclaimed
		r.Machine = ofMachines[v]
		for _, s := range SortedServices(v.Services) {
			if s.WritesTo(v) && !v.IsHostPaths() {
				r.Writers = append(r.Writers, s.Title())
			}
			r.Machine = r.Machine || s.Current.Spec.Global
			r.NeedsNoImage = r.NeedsNoImage || s.needsNoImageFor(v)
		}
		slices.Sort(r.Writers)
	}
}

// onlyVolumesOfMachines returns the records of 0.1.0 that a global service mounts, on the machines where all of those have one number.
// The service is no user of such a volume while its agent is drained or away. With several numbers, 0.1.0 has misplaced one.
func (st *Store) onlyVolumesOfMachines() map[*Volume]bool {
	var old []*Volume
	for _, v := range st.Volumes { // The order does not matter.
		if v.Format < volumeFormat {
			old = append(old, v)
		}
	}
	found := map[*Volume]bool{}
	st.EachService(func(s *Service) {
		if !s.Current.Spec.Global {
			return
		}
		numberOf := func(v *Volume) int { return max(s.Current.NumberIn(v), s.AnonymousNumber(v)) }
		byMachine := map[volumes.Store][]*Volume{}
		for _, v := range old {
			if numberOf(v) > 0 {
				byMachine[v.Place().Store()] = append(byMachine[v.Place().Store()], v)
			}
		}
		for _, all := range byMachine {
			if !slices.ContainsFunc(all, func(v *Volume) bool { return numberOf(v) != numberOf(all[0]) }) {
				for _, v := range all {
					found[v] = true
				}
			}
		}
	})
	return found
}

// needsNoImageFor returns VolumeRecord.NeedsNoImage, as far as the records of 0.1.0 show it.
func (s *Service) needsNoImageFor(v *Volume) bool {
	number := s.AnonymousNumber(v)
	runsWithout := func(t *Task) bool {
		return t.Slot.Number == number && !t.Running.IsZero() && !v.Tasks[t] && !v.HiddenBy(t.Version.Spec.Task.Mounts)
	}
	return number > 0 && (s.Current.Declares(v) || slices.ContainsFunc(s.LiveTasks(), runsWithout))
}

// upgrade adds the numbers of the volumes of a global service's task, which in 0.1.0 were that of its slot.
func (sl *Slot) upgrade(v *Version) {
	for _, source := range v.Own {
		if sl.Agent != "" && sl.Numbers[source] == 0 {
			sl.SetNumber(source, sl.Number)
		}
	}
}

// upgrade adds the kind, which a record of 0.1.0 has only in its name.
func (r *VolumeRecord) upgrade() {
	if r.Kind == "" {
		r.Kind = Named
		if oldpeer.IsHostPaths(r.Name) {
			r.Kind = HostPaths
		}
	}
}

// upgrade adds the code that a record of 0.1.0 lacks.
func (r *TaskRecord) upgrade() {
	r.PortReason = cmp.Or(r.PortReason, oldpeer.ClosedPort(r.NotListening))
}
