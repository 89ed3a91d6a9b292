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

// checkIndexes fails if the lists and sums of the store disagree with its slots, or keep something that is gone.
func (w *world) checkIndexes() {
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
			expect(t.Version == s.Version(t.VersionNumber), "version", t.ID)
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
