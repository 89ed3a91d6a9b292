// Package adoption brings the records of a restored backup up to date with the tasks and the volumes that the cluster has.
//
// Those records are older than the cluster, so a task that they lack may be wanted. The core is paused (state.Config.Restored). It
// launches nothing and stops only what a user removes or stops, and it adopts each stray as soon as the shell has described it:
//
//	the stray                       the core
//	has the current version         puts it into its slot, and adds a slot if the service was scaled up
//	has another version             does the same with a placeholder for that version
//	belongs to an unknown service   adds the service, with a placeholder as its current version
//
// A placeholder has what the task shows of its version, above all its volumes, so the rules about writers apply to it.
// It is never launched. A task of another version freezes its service at once, because it may end before the pause does.
// At the end of the pause, Review freezes the other services that the backup describes wrongly.
//
//mezzo:pure package
package adoption

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/workload"
)

// Found describes a task of the tenant's framework, as the master lists it.
type Found struct {
	Task, Agent, Host string      // IDs, and the agent's host name
	Project           string      // empty for a one-off job
	Version           uint64      // as the lost masters numbered it
	Slot              int         // the number of its replica
	Run               uint64      // 0 for a service
	Hash              string      // of its spec
	Stopping          bool        // it is being killed
	Size              sizing.Size // what it has reserved, and its limits
	// Spec is what the task shows of its service, with defaults. It has at least the name, the mode and the mounts.
	Spec *spec.Service
	// Volumes are the anonymous volumes that it keeps.
	Volumes []labels.Volume
	// Own are its per-replica volumes, each with Source, its real Name, and the Alias under which the replica has it, if any.
	Own []effect.Volume
	// Inherited are those that it has got through a rename, each with the alias under which it has it. Spec lacks their mounts.
	Inherited []labels.DataClaim
}

func (f *Found) record() state.TaskRecord {
	return state.TaskRecord{ID: f.Task, Agent: f.Agent, Host: f.Host, Size: f.Size, Stopping: f.Stopping}
}

// nameOf returns the name under which the task has a volume of its Spec.
func (f *Found) nameOf(source string) string {
	if i := slices.IndexFunc(f.Own, func(own effect.Volume) bool { return own.Source == source }); i >= 0 {
		return cmp.Or(f.Own[i].Alias.Name, f.Own[i].Name)
	}
	return source
}

// Adopt records the tasks that the records lack, during the pause. It returns how many it has not adopted yet: it waits for
// a status of each, because the list may be older than the task's end.
func Adopt(store *state.Store, queue *batch.Queue, all []Found) (pending int) {
	for _, f := range all {
		switch t := store.Tasks[f.Task]; {
		case !store.Paused() || store.Cluster.Abandoned[f.Task] != "":
		case t != nil:
			if len(f.Volumes) > 0 { // The lost masters have acknowledged the report of its first write.
				volume.RecordAnonymous(t, f.Volumes, true /* live */)
			}
		case !store.Cluster.Strays[f.Agent][f.Task] || store.Journal.Full():
			pending++
		default:
			adopt(store, queue, f)
		}
	}
	return pending
}

// NoteEnded freezes the services that have run a version which is newer than their records, during the pause. The tasks have ended
// while no master ran. A lease or a reboot causes that, and the older version must not open their data.
func NoteEnded(store *state.Store, ended []Found) {
	for _, f := range ended {
		s := store.Service(f.Project, f.Spec.Name)
		if !store.Paused() || !s.Exists() || f.Spec.Job != nil {
			continue
		}
		isNewer := f.Version > s.LastVersion && f.Hash != s.Current.Hash
		submitted := s.Rollout.Started.After(store.Config.Restored) // A user has said what it should be.
		if isNewer && !submitted && s.FreezeReason == "" {
			s.Freeze(rollout.RanNewerVersion)
		}
	}
}

func adopt(store *state.Store, queue *batch.Queue, f Found) {
	store.Cluster.DropStray(effect.TaskRef{Task: f.Task, Agent: f.Agent})
	allNamed := adoptAliases(store, &f)
	if f.Project == "" {
		sl := queue.Adopt(f.record(), f.Spec)
		adoptInto(sl, sl.Service.Current, f)
		return
	}
	var digest string
	f.Spec, digest = splitDigest(f.Spec)
	s, removed := store.Service(f.Project, f.Spec.Name), store.RemovedInPause(f.Project, f.Spec.Name)
	absentInBackup := s == nil || s.Removed && s.RemovedAt.Before(store.Config.Restored)
	if absentInBackup || state.ModeOf(s.Current.Spec) != state.ModeOf(f.Spec) {
		s = addFoundService(store, f)
	}
	if s.Stopped() && s.StoppedAt.Before(store.Config.Restored) { // A user has started it after the backup.
		rollout.EndStop(s)
	}
	v := s.Current
	isOther := f.Hash != v.Hash || !allNamed
	if isOther {
		s.Freeze(rollout.OtherVersion)
	}
	if isOther || v.IsPlaceholder() {
		v = placeholder(s, f)
	}
	adoptDigest(s, v, f, digest)
	adoptInto(slotFor(s, v, f), v, f)
	if removed && !s.Removed { // Its task has still shown where its data is.
		workload.Remove(s)
	}
}

// adoptAliases lets the aliases of a task's per-replica volumes lead to these. If the backup has other data under such a name, f.Spec
// gets the real name instead, and adoptAliases returns false.
func adoptAliases(store *state.Store, f *Found) (all bool) {
	all = true
	for _, own := range f.Own {
		if own.Alias.Name == "" || store.EnsureVolume(own.Name, f.Project).TakeAlias(own.Alias.Name) {
			continue
		}
		literal := *f.Spec
		literal.Task.Mounts = slices.Clone(literal.Task.Mounts)
		for i, m := range literal.Task.Mounts {
			if m.Source == own.Source {
				literal.Task.Mounts[i].Source = own.Name
			}
		}
		f.Spec, all = &literal, false
	}
	return all
}

// adoptInto puts a found task of a version into a slot.
func adoptInto(sl *state.Slot, v *state.Version, f Found) {
	store := sl.Service.Store
	adoptNumbers(sl, v, f)
	t := sl.AddTask(f.record(), v, store.Cluster.EnsureNode(f.Agent, f.Host))
	sl.Edit().Done = ""
	volume.RecordInherited(t, f.Inherited)
	volume.RecordAnonymous(t, f.Volumes, true /* live */)
	for _, name := range t.Volumes() { // The data is where the task is, whatever the backup says.
		vol := store.Volumes[name].Edit()
		vol.Location = state.Location{Touched: true, Constraints: vol.Constraints}
		vol.SetPlace(t.Place())
		vol.Data = volumes.Identity{} // Its agent reports it after the pause.
		vol.Machine = v.Spec.Global
		vol.Former = nil
		vol.Copies = nil
		vol.Mixed = ""
	}
	t.Ask()
	t.Report("is adopted: it was launched after the backup")
}

// adoptNumbers records which per-replica volumes a found task of a global service has.
func adoptNumbers(sl *state.Slot, v *state.Version, f Found) {
	for _, m := range v.Spec.Task.Mounts {
		i := slices.IndexFunc(f.Spec.Task.Mounts, func(found spec.Mount) bool { return found.Target == m.Target })
		if sl.Agent == "" || !spec.PerReplica(m.Source) || len(sl.Tasks) > 0 && sl.Numbers[m.Source] > 0 {
			continue
		}
		number := 0
		if i >= 0 {
			name := f.nameOf(f.Spec.Task.Mounts[i].Source)
			if vol := sl.Service.Store.Lookup(name); vol != nil {
				number = v.NumberIn(vol)
			}
			number = cmp.Or(spec.SlotOf(m.Source, name), number)
		}
		sl.SetNumber(m.Source, cmp.Or(number, f.Slot))
	}
}

// addFoundService adds the service of a task, or replaces the one that had its name at the time of the backup.
func addFoundService(store *state.Store, f Found) *state.Service {
	s := store.Service(f.Project, f.Spec.Name)
	if s == nil {
		s = store.NewService(f.Project, f.Spec.Name)
	}
	store.NextRevision(f.Project)
	s.StartOver(f.Spec)
	v := placeholder(s, f)
	rollout.Begin(s, v, v.Spec.Update)
	rollout.Release(s)
	s.Edit().Replicas = 0
	return s
}

// placeholder returns the version that stands for that of a task, and adds it if needed. The tasks of one version share it, unless
// they show different volumes; see adoptAliases.
func placeholder(s *state.Service, f Found) *state.Version {
	hash := cmp.Or(f.Hash, fmt.Sprint("version-", f.Version))
	var sibling *state.Version
	for _, v := range s.Versions {
		if v.StandsFor != hash || v.Tasks == 0 && v != s.Current {
			continue
		}
		if slices.Equal(v.Spec.Task.Volumes(), f.Spec.Task.Volumes()) {
			return v
		}
		sibling = v
	}
	v := s.AddPlaceholder(hash, f.Version, f.Spec)
	if sibling != nil {
		v.Edit().Template = sibling.Template
	}
	return v
}

// slotFor returns the slot for a found task of a version, and adds one if needed.
func slotFor(s *state.Service, v *state.Version, f Found) *state.Slot {
	var agent string
	if f.Spec.Global {
		agent = f.Agent
	}
	var run uint64
	if f.Run != 0 && !f.Stopping {
		run = runFor(s, v, f).Number
	}
	matches := func(sl *state.Slot) bool { return !sl.Retired && sl.Run == run && sl.Agent == agent }
	same := func(sl *state.Slot) bool { return matches(sl) && (agent != "" || sl.Number == f.Slot) }
	empty := func(sl *state.Slot) bool { return matches(sl) && run == 0 && len(sl.Tasks) == 0 }
	for _, fits := range []func(*state.Slot) bool{same, empty} {
		if i := slices.IndexFunc(s.Slots, fits); i >= 0 && !f.Stopping {
			s.Slots[i].Edit().Number = f.Slot
			return s.Slots[i]
		}
	}
	sl := s.AddSlot(f.Slot, agent)
	record := sl.Edit()
	record.Run, record.Retired = run, f.Stopping
	if f.Run == 0 && agent == "" {
		s.Edit().Replicas = max(s.Replicas, len(slices.DeleteFunc(slices.Clone(s.Slots), func(sl *state.Slot) bool { return sl.Retired })))
	}
	return sl
}

// runFor returns the active run of a found task, and adds it if needed.
func runFor(j *state.Service, v *state.Version, f Found) *state.Run {
	active := j.ActiveRuns()
	var r *state.Run
	if i := slices.IndexFunc(active, func(r *state.Run) bool { return cmp.Or(r.StandsFor, r.Number) == f.Run }); i >= 0 {
		r = active[i]
	} else {
		j.Edit().Job.LastRun = max(j.Job.LastRun, f.Run-1)
		r = j.AddRun(time.Time{})
		record := r.Edit()
		record.Version, record.StandsFor = v.Number, f.Run
	}
	if v.Template == j.Current.Template {
		j.Edit().Job.Template = v.Template // It must not run again.
	}
	r.Edit().Begun = max(r.Begun, f.Slot)
	return r
}

// splitDigest returns the spec of a found task with its image's digest apart, which may be empty.
func splitDigest(found *spec.Service) (_ *spec.Service, digest string) {
	rest := *found
	rest.Task.Image.Name, digest, _ = strings.Cut(found.Task.Image.Name, "@")
	if _, err := uploads.ParseDigest(digest); err != nil {
		return found, ""
	}
	return &rest, digest
}

// adoptDigest records the digest with which a found task was launched. It may be newer than the one in the backup.
func adoptDigest(s *state.Service, v *state.Version, f Found, digest string) {
	outdated := f.Stopping || !v.IsPlaceholder() && v.Number > f.Version
	if image := v.Spec.Task.Image; digest != "" && image.HasTag() && !outdated {
		v.SetDigest(digest)
		s.Store.RememberTag(s.Project, image.Name, digest)
	}
}
