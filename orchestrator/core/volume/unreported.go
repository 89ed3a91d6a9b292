package volume

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// A task may have made its first write to an anonymous volume if its agent is missing, or if it ends without a last report, as in a
// loss of power. That volume gets an ordinary record, which is marked as unreported. So it pins its replica, outlives it, and makes a
// plan ask, like any other. The replica can start on that agent meanwhile. The doubt ends in one of these ways:
//
//	the agent lists the volume, or a task there reports data            the mark goes
//	a user keeps the data under another name, or mounts it by its name  the mark goes
//	a later list of the agent lacks it, or a task there reports none    the record goes
//	the silent task runs on                                             the record goes
//	a move finds no data on the agent                                   the record goes
//	the machine is given up, by an operator or a failover               the record goes
//	a user removes the volume                                           it goes to the trash

// unknownTarget stands for the mount point of an anonymous volume if its agent has reported none.
const unknownTarget = "?"

// unwrittenOf returns the volumes to which a task may have written unseen. Those of a global service don't count, because its replica
// never leaves its machine.
func unwrittenOf(t *state.Task) []labels.Volume {
	if t.Slot.Agent != "" {
		return nil
	}
	return reportedUnwritten(t)
}

// reportedUnwritten returns the anonymous volumes that had no data in the latest status of a task.
func reportedUnwritten(t *state.Task) (all []labels.Volume) {
	if t.Unwritten {
		_ = json.Unmarshal([]byte(t.UnwrittenVolumes), &all) // The core has encoded it.
	}
	return all
}

// MayHaveWritten returns the anonymous volumes to which a task may have written since its latest status. For a task that
// has not been seen running, these are the ones that its spec declares.
func MayHaveWritten(t *state.Task) []labels.Volume {
	all := reportedUnwritten(t)
	if s := t.Service(); len(all) == 0 && t.Running.IsZero() && t.Version.Spec.KeepsVolumes() {
		for _, m := range t.Version.Spec.Task.Mounts {
			if m.Kind == spec.AnonymousMount && !m.ReadOnly {
				name := spec.AnonymousName(spec.AnonymousPrefix(s.Project, s.Name, t.Slot.Number), m.Target)
				all = append(all, labels.Volume{Name: name, Target: m.Target})
			}
		}
	}
	return all
}

func isMissing(t *state.Task) bool { return t.Node.Verdict >= state.Missing }

// NoteSilence adds the unreported volumes of a task if its agent is missing. The task does not count as one that mounts them. It forgets
// them if the task turns out to run on, because that task reports its first write by itself.
func NoteSilence(t *state.Task) {
	// The next leader may have to add those volumes, or to recognize the agent under a new ID, without ever hearing from this one.
	if (t.Unwritten || t.BlocksItsDisk()) && t.Node.Listed {
		t.Update(func(r *state.TaskRecord) { r.Disk, r.Port = t.Node.Disk, t.Node.Port })
	}
	switch {
	case !t.Unwritten || t.Store().Paused() || t.Service().RequeueIfJournalFull():
	case isMissing(t):
		addUnreported(t)
	case t.InContact() && t.Confirmed && t.State == v1.TaskState_TASK_RUNNING:
		for _, v := range unreportedOf(t) {
			ForgetUnreported(t.Store(), v)
		}
	}
}

// MissingWriters returns the tasks for which NoteSilence has added a volume, sorted by ID.
func MissingWriters(store *state.Store, v *state.Volume) (all []*state.Task) {
	if n := store.Cluster.Nodes[v.Agent]; n != nil && v.IsUnreported() {
		for t := range n.Tasks {
			if isMissing(t) && slices.Contains(unreportedOf(t), v) {
				all = append(all, t)
			}
		}
	}
	slices.SortFunc(all, state.CompareTasks)
	return all
}

// unwrittenHolder returns a task on an agent that has a renamed volume under its own name, and has reported no data there, or nil.
func unwrittenHolder(v *state.Volume, n *state.Node) (first *state.Task) {
	if v.Target == "" || len(v.Aliases) == 0 {
		return nil
	}
	for t := range n.Tasks {
		if slices.ContainsFunc(unwrittenOf(t), func(one labels.Volume) bool { return one.Name == v.Name }) {
			first = lowerID(first, t)
		}
	}
	return first
}

// unreportedOf returns the records that addUnreported has added for a task.
func unreportedOf(t *state.Task) (all []*state.Volume) {
	for _, one := range unwrittenOf(t) {
		if v := t.Store().Volumes[one.Name]; v != nil && v.IsUnreported() && v.On(t.Node) {
			all = append(all, v)
		}
	}
	return all
}

// endUnreported handles the end of a task for the volumes that its last status has not reported.
func endUnreported(t *state.Task) {
	givenUp := t.State == v1.TaskState_TASK_GONE_BY_OPERATOR || t.IsFenced() && t.Unknown()
	for _, v := range unreportedOf(t) {
		if givenUp {
			ForgetUnreported(t.Store(), v)
		} else {
			v.SetUnreported()
		}
	}
	if !givenUp {
		addUnreported(t)
	}
}

// addUnreported adds the volumes to which a task may have written unseen, unless they have a record.
func addUnreported(t *state.Task) {
	s := t.Service()
	if !s.Current.Spec.KeepsVolumes() {
		return
	}
	for _, one := range unwrittenOf(t) {
		if s.Store.Lookup(one.Name).HasData() || s.Store.Resolve(one.Name) != one.Name {
			continue
		}
		v := s.Store.EnsureVolume(one.Name, s.Project)
		if v.HasData() && v.Place().Is(t.Place()) { // The inventory has it already.
			v.Edit().Target = cmp.Or(one.Target, unknownTarget)
			continue
		}
		r := v.Edit()
		r.Location = state.Location{Touched: true}
		r.SetPlace(t.Place())
		r.Data, r.Exists, r.Ownership, r.Copies = volumes.Identity{}, false, state.Owned, nil
		r.Target, r.NeedsNoImage = cmp.Or(one.Target, unknownTarget), one.Target == "" || t.Version.Declares(v)
		v.SetUnreported()
	}
}

// dropUnwritten forgets the unreported volumes of a task that its agent has found without data. reported is not empty.
func dropUnwritten(t *state.Task, reported []labels.Volume) {
	for _, name := range t.Service().AnonymousVolumes()[t.Slot.Number] {
		v := t.Store().Lookup(name)
		isEmpty := func(r labels.Volume) bool { return r.Name == name && !r.Written }
		if v.IsUnreported() && v.On(t.Node) && slices.ContainsFunc(reported, isEmpty) {
			ForgetUnreported(t.Store(), v)
		}
	}
}

// ForgetUnreported deletes the record of an unreported volume. If its agent has data after all, that becomes an unclaimed copy.
func ForgetUnreported(store *state.Store, v *state.Volume) {
	for _, t := range slices.SortedFunc(maps.Keys(v.Tasks), state.CompareTasks) {
		t.SetKept(slices.DeleteFunc(strings.Fields(t.Kept), func(name string) bool { return name == v.Name }))
	}
	store.ForgetVolume(v)
	store.DropOrigins(v.Project)
}

// awaitsListing reports whether a list of its agent can end the doubt about an unreported volume now.
func (m *Manager) awaitsListing(v *state.Volume) bool {
	return len(v.Tasks) == 0 && !m.store.Paused() && m.Transfers.Open(v.Name) == nil
}

// WantedListings returns the registered agents whose inventories must be read again, each with the time after which that must begin.
func (m *Manager) WantedListings() (all []event.Listed) {
	for _, v := range m.store.UnreportedVolumes() {
		n := m.store.Cluster.Home(v)
		if n == nil || n.Disk == "" || n.Verdict != state.Present || !m.awaitsListing(v) {
			continue
		}
		if i := slices.IndexFunc(all, func(l event.Listed) bool { return l.Agent.Agent == n.ID }); i >= 0 {
			all[i].Began = state.Latest(all[i].Began, v.Unreported)
		} else {
			all = append(all, event.Listed{Agent: n.Place(), Began: v.Unreported})
		}
	}
	return all
}

// Listed ends the doubt about the unreported volumes of an agent.
func (m *Manager) Listed(ev event.Listed) {
	for _, v := range m.store.UnreportedVolumes() {
		if !v.Place().Is(ev.Agent) || !ev.Began.After(v.Unreported) || !m.awaitsListing(v) {
			continue
		}
		m.Compare(v)
		if v.IsUnreported() {
			ForgetUnreported(m.store, v)
		}
	}
}

// WhyUnreported returns why the core waits for the agent of an unreported volume, and the way out.
func WhyUnreported(store *state.Store, v *state.Volume) string {
	k := &store.Cluster
	if n := k.Home(v); n != nil && n.Verdict == state.Present && n.State != state.Inactive {
		return fmt.Sprintf("%s may have data in its anonymous volume, and has not listed its volumes yet; "+
			"`mezzo volumes rm %s` gives that data up", v.Host, v.CurrentName())
	}
	return v.Host + " may have data in its anonymous volume; " +
		k.NextStep(v, store.RecoveryStep("if that is lost, ask an admin or operator to run `mezzo recover "+v.Host+"`", v))
}
