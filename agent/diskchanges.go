package agent

import (
	"maps"
	"slices"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/qos/disk"
	"mezzo/api/mesos/ids"
)

// diskRefreshDelay lets one refresh of the manager's targets cover many changes of containers.
const diskRefreshDelay = 100 * time.Millisecond

// viewer is the part of core.Core from which a diskWatch reads the containers.
type viewer interface {
	LiveView() *core.View
	ViewOf(ids.ContainerID) *core.View
}

// diskTargets is what a diskWatch has last given to the manager, without caches, and what has changed since.
//
// The target of a command task depends only on that task. So the start or the end of such a task describes no other task again.
// Executors, task groups and nested containers depend on each other, and a change of one describes all containers again.
type diskTargets struct {
	targets   []disk.Target
	launching map[ids.ContainerID]bool // see disk.Manager.SetLaunching; nil until all containers have been described

	changedTasks []ids.ContainerID // command tasks, in the order of their changes; a task may be there several times
	changedOther bool
}

// notice schedules a refresh if an event or an effect of the core may change the manager's targets. It must get an event before the core.
func (w *diskWatch) notice(change any) {
	var id ids.ContainerID
	switch change := change.(type) {
	case core.Launch: // The manager need not hurry, but its next list of launches must have this one.
		w.noteChange(change.Container)
		return
	case core.Adopt:
		w.adopted[change.Container] = true
		id = change.Container
	case core.Launched:
		id = change.Container
	case core.LaunchFailed:
		id = change.Container
	case core.Exited:
		id = change.Container
	case core.Destroyed:
		id = change.Container
	case core.Act:
		id = change.Container
	case core.Resize:
		id = change.Container
	default:
		return
	}
	w.noteChange(id)
	if w.due == nil {
		w.due = time.After(diskRefreshDelay)
	}
}

func (w *diskWatch) noteChange(id ids.ContainerID) {
	if f := w.views.ViewOf(id).Frameworks; len(f) == 1 && len(f[0].Tasks) == 1 && f[0].Tasks[0].Parent == "" {
		w.changedTasks = append(w.changedTasks, id)
	} else {
		w.changedOther = true
	}
}

// refreshChanged is like refresh, but describes only the containers that need it.
func (w *diskWatch) refreshChanged() {
	w.describeChanged()
	w.publish()
}

// refresh gives the manager the running custom executors, the running tasks that have no custom executor, and the task groups.
func (w *diskWatch) refresh(v *core.View) {
	w.describeAll(v)
	w.publish()
}

func (w *diskWatch) describeAll(v *core.View) {
	w.diskTargets = diskTargets{launching: make(map[ids.ContainerID]bool)}
	w.describe(v)
}

func (w *diskWatch) describeChanged() {
	stale := make(map[ids.ContainerID]bool)
	for _, id := range w.changedTasks {
		stale[id] = true
	}
	hasNested := false
	w.targets = slices.DeleteFunc(w.targets, func(t disk.Target) bool {
		hasNested = hasNested || stale[t.Container] && len(t.Members) > 1
		return stale[t.Container]
	})
	if w.launching == nil || w.changedOther || hasNested {
		w.describeAll(w.views.LiveView())
		return
	}
	for _, id := range w.changedTasks {
		if stale[id] {
			delete(stale, id)
			delete(w.launching, id)
			w.describe(w.views.ViewOf(id))
		}
	}
	w.changedTasks = nil
}

// publish gives the manager copies, because it keeps them.
func (w *diskWatch) publish() {
	w.due = nil
	w.manager.Set(w.addCaches(slices.Clone(w.targets)))
	w.manager.SetLaunching(maps.Clone(w.launching))
}
