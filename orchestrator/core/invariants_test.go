package core

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// The checks of this file hold in every story, whenever the core is at rest. So a verb that passes an event must ask for a
// Flush, as world.handle does.

// checkNothingIsLeft fails if a service has missed a change or a time: to reconcile all of them again must have no effect.
func (w *world) checkNothingIsLeft() {
	w.core.store.EachServiceAndOneOff((*state.Service).MarkDirty)
	fx := w.core.Flush(w.now)
	for _, r := range fx.Save {
		if r.Value == nil && strings.HasPrefix(r.Key, "transfer/") { // An old one expires at any Flush, and asks for none.
			delete(w.records, r.Key)
		}
	}
	fx.Save = slices.DeleteFunc(fx.Save, func(r effect.Record) bool { return bytes.Equal(r.Value, w.records[r.Key]) })
	if len(fx.Save) > 0 {
		w.fatalf("a further pass changes the record %s\nfrom %s\nto   %s", fx.Save[0].Key, w.records[fx.Save[0].Key], fx.Save[0].Value)
	}
	if !fx.Wake.IsZero() && (w.wake.IsZero() || fx.Wake.Before(w.wake)) {
		w.fatalf("a further pass wants a Flush at %v, and not at %v", fx.Wake, w.wake)
	}
	if fx.Save, fx.Wake = nil, (time.Time{}); !reflect.DeepEqual(fx, effect.Effects{}) {
		w.fatalf("a further pass has the effects %+v", fx)
	}
}

// checkModel fails if one of the invariants 1 to 7 of package state is broken. The other checks of this file cover the rest.
func (w *world) checkModel() {
	seen := map[string]bool{}
	w.core.store.EachServiceAndOneOff(func(s *state.Service) {
		holds := func(invariant int, ok bool) {
			if !ok {
				w.fatalf("%s/%s breaks invariant %d of package state", s.Project, s.Name, invariant)
			}
		}
		holds(1, ascends(s.Versions, func(v *state.Version) uint64 { return v.Number }))
		holds(1, s.Versions[len(s.Versions)-1].Number <= s.LastVersion)
		holds(1, s.Current != nil && s.Current == s.Version(s.CurrentNumber))
		holds(1, s.StableNumber == 0 || s.Stable() != nil)
		holds(1, ascends(s.Slots, func(sl *state.Slot) uint64 { return sl.ID }))
		holds(1, ascends(s.Runs, func(r *state.Run) uint64 { return r.Number }))
		numbers := map[[2]uint64]bool{}
		for _, sl := range s.Slots {
			if number := [2]uint64{sl.Run, uint64(sl.Number)}; !sl.Retired {
				holds(3, !numbers[number])
				numbers[number] = true
			}
			holds(4, sl.Want.Kind == state.WantNothing || !sl.Retired && !s.Removed && !s.Stopped())
			holds(7, sl.Turn <= s.Rollout.ID)
			holds(2, slices.IsSortedFunc(sl.Tasks, func(a, b *state.Task) int { return a.Launched.Compare(b.Launched) }))
			for _, t := range sl.Tasks {
				holds(1, t.Version != nil && t.Version == s.Version(t.VersionNumber))
				holds(2, t.Slot == sl && !seen[t.ID] && t.State != v1.TaskState_TASK_FINISHED && t.State != v1.TaskState_TASK_FAILED)
				seen[t.ID] = true
				holds(5, sl.Agent == "" || t.Agent == sl.Agent)
				holds(6, t.Ready.IsZero() || t.State == v1.TaskState_TASK_RUNNING)
			}
		}
	})
}

func ascends[T any](all []T, number func(T) uint64) bool {
	for i := 1; i < len(all); i++ {
		if number(all[i-1]) >= number(all[i]) {
			return false
		}
	}
	return true
}

// checkIndexes fails if the lists and sums of the store disagree with its slots, or keep something that is gone.
func (w *world) checkIndexes() {
	w.checkModel()
	w.checkBacklog()
	st := w.core.store
	expect := func(ok bool, what, of string) {
		if !ok {
			w.fatalf("the store is wrong about the %s of %s", what, of)
		}
	}
	if err := st.CheckIndexes(); err != nil {
		w.fatalf("%v", err)
	}
	exists := func(s *state.Service) bool { return st.Service(s.Project, s.Name) == s }
	tasks, byVersion := map[string]*state.Task{}, map[*state.Version]int{}
	st.EachServiceAndOneOff(func(s *state.Service) {
		for _, t := range s.AllTasks() {
			tasks[t.ID] = t
			byVersion[t.Version]++
			expect(t.Node == st.Cluster.Nodes[t.Agent] && t.Node.Tasks[t], "agent", t.ID)
			for _, name := range t.Volumes() {
				expect(st.Volumes[name].Tasks[t], "volumes", t.ID)
			}
		}
		for _, v := range s.Versions {
			expect(v.Tasks == byVersion[v], "versions in use", s.Name)
		}
		for _, v := range s.Volumes {
			expect(v == st.Volumes[v.Name] && v.Users[s] && v.Services[s] == (s.OneOff == nil), "volumes", s.Name)
		}
		for other := range s.Parent.Waiting {
			expect(exists(other), "dependencies", other.Name)
		}
	})
	expect(maps.Equal(tasks, st.Tasks), "tasks", "the team")
	expect(len(st.Cluster.Sorted()) == len(st.Cluster.Nodes), "agents", "the cluster")
	for _, n := range st.Cluster.Nodes {
		var used resources.Quantities
		for t := range n.Tasks {
			expect(tasks[t.ID] == t, "tasks", n.ID)
			used = used.Add(t.Version.Needs(t.Size))
		}
		expect(used.Contains(n.Used) && n.Used.Contains(used), "used resources", n.ID)
	}
	for _, v := range st.Volumes {
		for t := range v.Tasks {
			expect(tasks[t.ID] == t && slices.Contains(t.Volumes(), v.Name), "tasks", v.Name)
		}
		for _, s := range slices.Concat(state.SortedServices(v.Users), state.SortedServices(v.Services)) {
			expect(exists(s) && slices.Contains(s.Volumes, v), "users", v.Name)
		}
	}
	for s := range st.Wanting {
		expect(exists(s), "wait for offers", s.Name)
	}
	for s := range st.Keeping {
		expect(exists(s), "room", s.Name)
	}
	for t := range st.Cluster.Growing {
		expect(tasks[t.ID] == t && t.Resize != nil && !t.Stopping, "resize", t.ID)
	}
	for id, u := range st.Pulls {
		expect(u.Task != nil && u.Task.ID == id && exists(u.Slot.Service), "pull", id)
	}
}

// checkAllIsSaved fails if the next leader would know more or less than this one.
func (w *world) checkAllIsSaved() {
	next, err := New(w.core.store.Config, w.records)
	if err != nil {
		w.fatalf("%v", err)
	}
	has, loads := lasting(w.core.store), lasting(next.store)
	if !w.core.store.Paused() {
		has["releases"], loads["releases"] = storedReleases(w.core), storedReleases(next)
		has["shelved bytes"], loads["shelved bytes"] = fmt.Sprint(w.core.releases.Footprint()), fmt.Sprint(next.releases.Footprint())
	}
	for _, name := range slices.Concat(sorted.Keys(has), sorted.Keys(loads)) {
		if has[name] != loads[name] {
			w.fatalf("%s is\n%s\nbut the next leader would load\n%s", name, has[name], loads[name])
		}
	}
}

// lasting returns what must outlast a failover. It leaves out what package state changes without a write.
func lasting(st *state.Store) map[string]string {
	all := map[string]string{}
	add := func(name string, facts ...any) { all[name] += string(state.Encode(facts)) }
	add("the list of abandoned tasks", st.Cluster.Abandoned)
	for name, p := range st.Projects {
		add("project "+name, p, st.Origins(name))
	}
	for name, v := range st.Volumes {
		add("volume "+name, &v.VolumeRecord)
	}
	st.EachServiceAndOneOff(func(s *state.Service) {
		r := s.ServiceRecord
		r.Rollout.Progress, r.Profile = time.Time{}, sizing.Profile{}
		add(s.Title(), &r, s.AnonymousVolumes())
		for _, v := range s.Versions {
			add("the versions of "+s.Title(), &v.VersionRecord, v.Spec.Task.Image, st.DigestOfTag(s.Project, v.Spec.Task.Image.Name))
		}
		for _, run := range s.Runs {
			add("the runs of "+s.Title(), &run.RunRecord)
		}
		for _, sl := range s.Slots {
			if len(sl.Tasks) > 0 || sl.Last != nil {
				copied := *sl
				copied.FollowTemplate("", "")
				add("the slots of "+s.Title(), &copied.SlotRecord)
			}
		}
	})
	return all
}
