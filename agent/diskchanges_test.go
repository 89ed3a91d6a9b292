package agent

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/qos/disk"
	"mezzo/api/mesos/ids"
)

// fakeViewer has the tasks of one framework, and counts the views of all of them.
type fakeViewer struct {
	tasks     []core.Task
	nested    []core.Nested
	liveViews int
}

func (f *fakeViewer) LiveView() *core.View {
	f.liveViews++
	return &core.View{Frameworks: []core.Framework{{Tasks: f.tasks}}, Nested: f.nested}
}

func (f *fakeViewer) ViewOf(id ids.ContainerID) *core.View {
	if i := slices.IndexFunc(f.tasks, func(k core.Task) bool { return k.Container == id }); i >= 0 {
		return &core.View{Frameworks: []core.Framework{{Tasks: f.tasks[i : i+1]}}}
	}
	return &core.View{}
}

// TestDiskTargetsFollowChanges checks that the description of only the changed containers gives the same targets as that of all, and
// that the life of a command task describes no other.
func TestDiskTargetsFollowChanges(t *testing.T) {
	views := &fakeViewer{tasks: []core.Task{{Container: "old", Exists: true, State: task.Running, PID: 1}}}
	w := &diskWatch{views: views, workDir: "/work"}
	add := func(k core.Task) func() { return func() { views.tasks = append(views.tasks, k) } }
	set := func(state task.State, pid uint32) func() {
		return func() { views.tasks[1].State, views.tasks[1].PID = state, pid }
	}
	for i, step := range []struct {
		change       any    // an event comes before apply, and an effect after it
		apply        func() // what the core does
		describesAll bool
	}{
		{core.Launched{Container: "old"}, func() {}, true},
		{core.Launch{Container: "a"}, add(core.Task{Container: "a", Exists: true}), false},
		{core.Launched{Container: "a"}, set(task.Running, 2), false},
		{core.Resize{Container: "a"}, func() { views.tasks[1].DiskBytes = 1 << 20 }, false},
		{core.Launched{Container: "debug"}, func() { views.nested = []core.Nested{{Container: "debug", Outermost: "old", PID: 3}} }, true},
		{core.Act{Container: "a"}, set(task.Killing, 2), false},
		{core.Exited{Container: "a"}, set(task.Done, 2), false},
		{core.Destroyed{Container: "a"}, func() { views.tasks = views.tasks[:1] }, false},
		{core.Act{Container: "old"}, func() { views.tasks[0].State = task.Killing }, true},
		{core.Launch{Container: "member"}, add(core.Task{Container: "member", Parent: "group", Exists: true}), true},
	} {
		if _, isEffect := step.change.(core.Effect); isEffect {
			step.apply()
			w.notice(step.change)
		} else {
			w.notice(step.change)
			step.apply()
		}
		views.liveViews = 0
		w.describeChanged()
		if describesAll := views.liveViews > 0; describesAll != step.describesAll {
			t.Errorf("step %d, %T: all containers were described: %t", i, step.change, describesAll)
		}
		all := &diskWatch{workDir: w.workDir}
		all.describeAll(views.LiveView())
		oldFirst := func(a, b disk.Target) int { return strings.Compare(string(b.Container), string(a.Container)) }
		got := slices.SortedFunc(slices.Values(w.targets), oldFirst)
		if !reflect.DeepEqual(got, all.targets) || !reflect.DeepEqual(w.launching, all.launching) {
			t.Errorf("step %d, %T: got %+v and the launches %v, want %+v and %v", i, step.change, got, w.launching, all.targets, all.launching)
		}
	}
}
