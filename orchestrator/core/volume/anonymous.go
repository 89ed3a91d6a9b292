package volume

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/lazy"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// A replica's anonymous volumes, with the VOLUMEs of its image, are named volumes whose names follow from its number (see
// spec.AnonymousName). Only the agent knows which ones a task has, and reports them in the task's statuses:
//
//	unwritten   the core has no record, and the replica can move. But the task may write at any moment, so it stops before
//	            its replacement starts. Its last status then says whether it has. Without that status, see unreported.go.
//	written     the core adds an ordinary volume, which pins the replica. It outlives the replica, like any other.

// DisposableKey is how a user declares the anonymous volumes of a service disposable.
const DisposableKey = "x-mezzo.disposable_volumes"

// SlotWithout returns the replica that would get an anonymous volume of which the core has no record, or nil.
func SlotWithout(store *state.Store, name string) (found *state.Slot) {
	stem, number := spec.AnonymousOwner(name)
	if number == 0 || store.HasVolume(name) {
		return nil
	}
	store.EachService(func(s *state.Service) {
		if s.Stem != stem || s.Removed || !s.Current.Spec.KeepsVolumes() {
			return
		}
		if i := slices.IndexFunc(s.Slots, func(sl *state.Slot) bool { return !sl.Retired && sl.Number == number }); i >= 0 {
			found = s.Slots[i]
		}
	})
	return found
}

// NoteAnonymous handles any status of a task, for what it reports about anonymous volumes.
func NoteAnonymous(t *state.Task, status *v1.TaskStatus) {
	reported := labels.VolumesOf(status.GetLabels())
	if v := t.Version; !v.Inspected && v.Spec.KeepsVolumes() && status.GetState() == v1.TaskState_TASK_RUNNING {
		v.Edit().Inspected = true
	}
	if len(reported) > 0 || t.Kept != "" && state.RunsOnAgent(status) {
		RecordAnonymous(t, reported, state.IsLive(status.GetState()))
	}
}

// RecordAnonymous records the anonymous volumes of a task, which has ended unless live is set.
func RecordAnonymous(t *state.Task, reported []labels.Volume, live bool) {
	s := t.Service()
	if !t.Version.Spec.KeepsVolumes() {
		return
	}
	// The agent knows a volume that has kept its data under a new name as an ordinary one, and does not report it.
	kept := slices.DeleteFunc(strings.Fields(t.Kept), func(name string) bool {
		return slices.Contains(s.AnonymousVolumes()[t.Slot.Number], name)
	})
	var unwritten []labels.Volume
	for _, r := range reported {
		t.NoteImageVolume(r.Name, r.Target)
		switch stem, _ := spec.AnonymousOwner(r.Name); {
		case stem != s.Stem || !validName().MatchString(r.Name):
		case !r.Written:
			unwritten = append(unwritten, labels.Volume{Name: r.Name, Target: readable.Cut(r.Target, state.MaxMessageBytes)})
		case pin(t, r):
			kept = append(kept, r.Name)
		default:
			v := s.Store.Lookup(r.Name)
			if !t.Stopping || !live {
				s.Report(api.VolumeEvent, "%s has a second copy on %s, which is not used; the replica keeps the one on %s", v.Title(), t.Host, v.Host)
			}
			if live {
				t.Stop("its replica has its data on " + v.Host)
			}
		}
	}
	noteOrigins(t, kept, live)
	t.SetKept(kept)
	if len(reported) > 0 {
		dropUnwritten(t, reported)
	}
	t.Update(func(r *state.TaskRecord) {
		r.Unwritten, r.UnwrittenVolumes = len(unwritten) > 0 && live, ""
		if r.Unwritten {
			r.UnwrittenVolumes = string(state.Encode(unwritten))
		}
	})
}

// RecordInherited records the anonymous volumes that an adopted task has got through a rename, which the backup may lack.
func RecordInherited(t *state.Task, inherited []labels.DataClaim) {
	store, kept := t.Store(), strings.Fields(t.Kept)
	for _, c := range inherited {
		v := store.EnsureVolume(c.Name, t.Service().Project)
		v.Edit().Target = c.Alias.Target
		v.TakeAlias(c.Alias.Name)
		if !slices.Contains(kept, v.Name) {
			kept = append(kept, v.Name)
		}
	}
	if len(inherited) > 0 {
		t.SetKept(kept)
		t.Service().ClaimVolumes()
	}
}

// noteOrigins updates Volume.NeedsNoImage for the volumes that a task has reported, and for those that it runs without.
func noteOrigins(t *state.Task, kept []string, live bool) {
	for _, name := range slices.Concat(kept, strings.Fields(t.Kept)) {
		v, reported := t.Store().Volumes[name], slices.Contains(kept, name)
		if !slices.Contains(t.Service().AnonymousVolumes()[t.Slot.Number], name) || !reported && !live {
			continue
		}
		if needless := !reported || t.Version.Declares(v); needless != v.NeedsNoImage {
			v.Edit().NeedsNoImage = needless
		}
	}
}

// neededVolume returns effect.Volume.InImage for an anonymous volume that a task gets under a name. A version that has worked needs
// none unless it is Unasked: a rollback to it has asked about the VOLUMEs that it lacks, and must not fail for them.
func neededVolume(t *state.Task, v *state.Volume, name string) string {
	if v.NeedsNoImage || t.Version.Good && !t.Version.Unasked || t.Version.Declares(v) {
		return ""
	}
	return name
}

// pin records that the task's agent has an anonymous volume with data. It returns false if the volume is on another agent already.
func pin(t *state.Task, r labels.Volume) bool {
	s := t.Service()
	store := s.Store
	isKnown := store.HasVolume(r.Name)
	v := store.EnsureVolume(r.Name, s.Project)
	elsewhere := isKnown && v.Agent != "" && !v.On(t.Node) && !store.Paused() // After a restore, the task is newer than the record.
	if elsewhere || v.Name != r.Name {
		return false
	}
	if v.Target != "" && v.Agent == t.Agent && v.Exists {
		return true
	}
	isNew, wasUnreported := v.Target == "" || v.IsUnreported(), v.IsUnreported()
	v.ClearUnreported()
	record := v.Edit()
	record.Target = cmp.Or(readable.Cut(r.Target, state.MaxMessageBytes), unknownTarget)
	if !isKnown || !v.Exists || !v.On(t.Node) {
		record.Data, record.Ownership, record.Copies = volumes.Identity{}, state.Owned, nil
		if (!isKnown || wasUnreported) && !store.Paused() && validID().MatchString(r.ID) { // Only the inventory shows a generation.
			c, _ := store.Inventory.Live(r.Name, t.Place())
			record.Data = volumes.Identity{ID: r.ID, Generation: c.Data.Generation}
		}
	}
	v.NoteMove(t.Place())
	record.Location = state.Location{Agent: t.Agent, Disk: t.Node.Disk, Host: t.Host, Port: cmp.Or(t.Node.Port, v.Port), Touched: true}
	record.Exists, record.Machine = true, t.Version.Spec.Global
	if t.Node.Leaving(store.Now) {
		store.VolumeMayLeave.Notify()
	}
	if isNew {
		t.Edit().Creates = true
		s.Report(api.VolumeEvent, "replica %d has data in %s, so it stays on %s", t.Slot.Number, v.Target, v.Host)
	}
	// The core may have replaced the task while its agent was silent, or after a scale down and up.
	for _, sl := range s.Slots {
		for _, other := range sl.Tasks {
			lacksData := other.Kept == "" && len(sl.Kept(other.Version)) > 0
			if sl.Number == t.Slot.Number && other.Node != t.Node && lacksData {
				other.Stop("its replica has its data on " + v.Host)
			}
		}
	}
	s.MarkDirty()
	store.ReviveOffers()
	return true
}

// DescribeAnonymous adds to the changes of a plan what anonymous volumes mean for them. specs has the new spec of each service.
func DescribeAnonymous(p *proposal.Proposal, specs []spec.Service) {
	byName := map[string]*spec.Service{}
	for i := range specs {
		byName[specs[i].Name] = &specs[i]
	}
	for i := range p.Plan.Changes {
		change := &p.Plan.Changes[i]
		s, next := p.Store.Service(p.Plan.Project, change.Service), byName[change.Service]
		if next == nil || !next.KeepsVolumes() {
			continue
		}
		var targets []string
		p.Store.EachAnonymous(p.Plan.Project, next.Name, func(number int, v *state.Volume) {
			if (next.Global || number <= next.MostNumbers()) && !v.HiddenBy(next.Task.Mounts) {
				targets = append(targets, cmp.Or(v.Target, v.CurrentName()))
			}
		})
		slices.Sort(targets)
		where := readable.Cut(strings.Join(slices.Compact(targets), ", "), state.MaxMessageBytes)
		unwritten := func(t *state.Task) bool { return t.Unwritten }
		if change.Action == api.Adjust && next.SnapshotHook != nil && slices.ContainsFunc(s.LiveTasks(), unwritten) {
			p.Warn("%s has an anonymous volume without data, for which its snapshot_hook does not run; "+
				"`mezzo restart %s` changes that", next.Name, s.Title())
		}
		if change.Action == api.Create && where != "" {
			change.Notes = append(change.Notes, "gets its earlier data in "+where+"; `mezzo down --volumes` deletes that")
		}
	}
}

// ShowAnonymous returns api.Service.AnonymousVolumes, and a sentence about them.
func ShowAnonymous(s *state.Service) (all []api.AnonymousVolume, text string) {
	pinned, wouldWait := 0, false
	onlyReason := func(t *state.Task) bool { return t.MayHaveData() && len(t.Version.Volumes) == 0 && !t.AtMostOnce() }
	for _, sl := range s.Slots {
		wouldWait = wouldWait || slices.ContainsFunc(sl.Tasks, onlyReason)
		isUnreported := func(name string) bool { return s.Store.Volumes[name].IsUnreported() }
		kept := slices.DeleteFunc(slices.Clone(sl.Kept(s.Current)), isUnreported)
		if sl.Retired || len(kept) == 0 {
			continue
		}
		pinned++
		for _, name := range kept {
			v := s.Store.Volumes[name]
			all = append(all, api.AnonymousVolume{Name: v.CurrentName(), Slot: sl.Number, Target: v.Target, Host: v.Host})
		}
	}
	slices.SortStableFunc(all, func(a, b api.AnonymousVolume) int { return cmp.Compare(a.Slot, b.Slot) })
	switch {
	case pinned == 1 && all[0].Host != "":
		text = fmt.Sprintf("%s.%d stays on %s: it has data in %s", s.Name, all[0].Slot, all[0].Host, cmp.Or(all[0].Target, all[0].Name))
	case pinned > 1:
		text = fmt.Sprintf("%s stay on their agents: they have data in %s", state.ReplicasText(pinned), cmp.Or(all[0].Target, all[0].Name))
	case wouldWait:
		text = "it has an anonymous volume, so it would wait for a lost machine; " + DisposableKey + " avoids that"
	}
	return all, text
}

// validName matches the names that the core accepts from an agent.
var validName = lazy.Regexp(`^[\w.-]+$`)

// validID matches the IDs of data that the core accepts from an agent.
var validID = lazy.Regexp(fmt.Sprintf(`^[a-zA-Z0-9]{1,%d}$`, volumes.MaxIDBytes))
