package volume

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/mesos/labels"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/state"
)

// TaskLaunched binds the volumes of a new task to its agent, and returns the data that the task must get there.
func TaskLaunched(t *state.Task) (all []effect.Volume) {
	store, sl, writes := t.Store(), t.Slot, t.Writes()
	add := func(name string, mount effect.Volume) {
		v := store.Volumes[name]
		if former := leftBehind(v, sl, t.Version); former != nil && former.On(t.Node) {
			return
		}
		bindFirst(v, t)
		if !v.Exists && t.Version.Spec.Job == nil && slices.Contains(writes, name) {
			t.Edit().Creates = true
		}
		if v.IsHostPaths() {
			return
		}
		mount.Existing = v.Exists || mayHaveLostData(v, t)
		mount.DataClaim = labels.DataClaim{Name: name, Data: v.Data, Alias: v.LatestAlias(), Create: !mount.Existing}
		if slices.Contains(writes, name) {
			mount.Writers = listWriters(t, v)
		}
		all = append(all, mount)
	}
	for _, source := range t.Version.Volumes {
		for _, name := range sl.Resolve([]string{source}) {
			v := store.Volumes[name]
			v.ClearUnreported()
			if !v.Machine && t.Version.Spec.Global && slices.Contains(t.Version.Own, source) { // A user has removed the slot's earlier one.
				v.Edit().Machine = true
			}
			add(name, effect.Volume{Source: source})
		}
	}
	if t.Kept == "" {
		return all
	}
	for _, name := range sl.Service.AnonymousVolumes()[sl.Number] {
		switch v := store.Lookup(name); {
		case slices.ContainsFunc(all, func(mount effect.Volume) bool { return mount.Name == v.Name }):
		case v.HiddenBy(t.Version.Spec.Task.Mounts):
		case v.Name == name:
			add(name, effect.Volume{InImage: neededVolume(t, v, name)})
		default:
			add(v.Name, effect.Volume{Target: v.Target, InImage: neededVolume(t, v, name)})
		}
	}
	return all
}

// bindFirst gives a volume that no task has had the agent of a task, and the ID with which that agent creates it.
func bindFirst(v *state.Volume, t *state.Task) {
	store := t.Store()
	if v.Agent == "" {
		v.Edit().SetPlace(t.Place())
		store.Report(api.Event{Kind: api.VolumeEvent, Scope: t.Service().Scope(), Message: fmt.Sprintf("%s is on %s", v.Title(), v.Host)})
		store.ReviveOffers() // The other services of its group need that agent now.
	}
	if isNew := v.Stage() == state.DataAbsent && len(v.Tasks) == 1 && !v.IsHostPaths(); isNew && v.Data.ID == "" {
		v.Edit().Data = volumes.Identity{ID: store.NewDataID()}
	}
}

// mayHaveLostData reports whether a task may have run unseen with a volume, on another disk than that of t. An unreported volume
// does not count: its agent removes it if it has no data, so its absence proves no loss.
func mayHaveLostData(v *state.Volume, t *state.Task) bool {
	if v.Disk != "" && v.Disk == t.Node.Disk || v.IsUnreported() {
		return false
	}
	unseen := v.Touched && v.Agent != t.Agent // With the same ID, the agent still has the same work_dir.
	for other := range v.Tasks {
		unseen = unseen || other.Agent != t.Agent
	}
	return unseen
}

// TaskRuns records that a task runs, which proves that its volumes are on its agent.
func TaskRuns(t *state.Task) {
	store := t.Store()
	for _, name := range t.Volumes() {
		v := store.Volumes[name]
		if movedAway(v, t) || v.IsUnreported() { // The task reports whether that one has data.
			continue
		}
		v.NoteMove(t.Place())
		r := v.Edit()
		r.Agent, r.Disk, r.Host, r.Port = t.Agent, cmp.Or(t.Node.Disk, r.Disk), t.Host, cmp.Or(t.Node.Port, r.Port)
		r.Touched, r.Exists = true, true
		// Lost tasks of the agent's earlier ID have ended: an agent kills them before it takes a new one.
		var earlier []*state.Task
		for other := range v.Tasks {
			if other.Lost() && other.Agent != t.Agent {
				earlier = append(earlier, other)
			}
		}
		slices.SortFunc(earlier, state.CompareTasks)
		for _, other := range earlier {
			other.Forget()
		}
	}
}

// TaskEnded frees the volumes of an ended task from its agent, if it is certain that they have no data. It keeps the
// replica there if the task may have written to an anonymous volume unseen.
func TaskEnded(t *state.Task, cause onexit.Cause) {
	store := t.Store()
	endUnreported(t)
	for _, name := range t.Volumes() {
		v := store.Volumes[name]
		switch {
		case v.IsUnreported():
			v.SetUnreported() // An earlier list of the agent says nothing about this task.
		case v.Touched || movedAway(v, t):
		case !cause.NoContainer():
			v.Edit().Touched = true
		case len(v.Tasks) == 0:
			if !v.Machine {
				v.Edit().SetPlace(volumes.Place{})
			}
			store.VolumeEmpty(v)
		}
	}
}

// Bind records that an agent has some data of a named volume. No task will create that volume.
func Bind(store *state.Store, name string, at volumes.Place, data volumes.Identity) *state.Volume {
	isNew := store.Volumes[name] == nil
	v := store.EnsureVolume(name, "")
	r := v.Edit()
	if isNew {
		r.Unclaimed, r.Ownership = true, state.Foreign
	}
	if v.Agent != at.Agent {
		e := api.Event{Kind: api.VolumeEvent, Scope: api.Scope{Project: v.Project}, Message: fmt.Sprintf("%s is on %s", v.Title(), at.Host)}
		store.Report(store.AboutVolumes(e, name))
	}
	store.CarryAhead(v, at)
	if store.LeavesMachine(v, at) {
		r.Machine = false
	}
	isRuledOut := func(generation int64) bool { return generation <= data.Generation || !v.Place().Is(at) }
	r.Unconfirmed = slices.DeleteFunc(slices.Clone(v.Unconfirmed), isRuledOut)
	v.NoteMove(at)
	v.ClearUnreported()
	r.Location = state.Location{Touched: true}
	r.SetPlace(at)
	r.Exists, r.Copies, r.Data = true, nil, data
	v.RetryUsers()
	store.ReviveOffers()
	return v
}

// MovesWithData reports whether the core moves a task off a draining agent together with its volumes, if there is a target.
func MovesWithData(t *state.Task) bool {
	named := func(name string) bool { return !t.Store().Volumes[name].IsHostPaths() }
	return t.Version.Interruptible && !t.Version.Spec.Global && slices.ContainsFunc(t.Volumes(), named)
}
