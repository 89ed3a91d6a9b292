package core

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/state"
)

// TestDiscard removes a project from the records alone, and resumes the scheduler after each possible number of steps, as after a
// crash. The project's tasks must end, while its volume and the other project stay.
func TestDiscard(t *testing.T) {
	for done, isLast := 0, false; !isLast; done++ {
		w := newWorld(t, time.Unix(1e9, 0))
		w.addAgent("a", "", 8, 8192)
		must(w.up(submission("q", "other")))
		must(w.up(submission("p", "db volume=data", "web replicas=2", "nightly cron=*_*_*_*_* image=exit")))
		w.pass(2 * time.Minute)
		other := w.core.store.Service("q", "other").AllTasks()[0].ID

		d := state.PlanDiscard(w.now, w.records, "p")
		if len(d.Tasks) < 3 || slices.Contains(d.Tasks, other) {
			t.Fatalf("it would kill %v", d.Tasks)
		}
		isLast = done == len(d.Steps)
		for _, r := range slices.Concat(slices.Concat(d.Marks, d.Steps[:done])...) {
			if w.records[r.Key] = r.Value; r.Value == nil {
				delete(w.records, r.Key)
			}
		}
		isLeft := func(key string) bool {
			kind, _, _ := strings.Cut(key, "/")
			return strings.Contains(key+"/", "/p/") && !slices.Contains([]string{"claims", "tag", "jobsize"}, kind)
		}
		if left := slices.Collect(maps.Keys(w.records)); isLast && slices.ContainsFunc(left, isLeft) {
			t.Errorf("some records of the project remain: %v", left)
		}
		w.failover(time.Second)
		w.pass(2 * time.Minute)

		store := w.core.store
		if store.Projects["p"] != nil || !store.Volumes["data"].HasData() || !store.HasDownClaims("p", "db") {
			t.Errorf("after %d steps, the records are %v", done, slices.Sorted(maps.Keys(w.records)))
		}
		if n := len(w.on(w.agents[0])); n != 1 || store.Tasks[other] == nil || len(store.Cluster.Abandoned) > 0 {
			t.Errorf("after %d steps, %d tasks run, and %v are abandoned", done, n, store.Cluster.Abandoned)
		}
	}
}

// TestDiscardJobs removes one-off jobs from the records alone. After that, their tasks must end and never start again.
func TestDiscardJobs(t *testing.T) {
	for id, wantTasks := range map[string]int{"single": 5, "array": 4, "gang": 4, "array.0": 6, api.AnyOneOff: 1} {
		w := newWorld(t, time.Unix(1e9, 0))
		w.t = t
		w.addAgent("a", "", 16, 16384)
		must(w.up(submission("p", "web")))
		for _, job := range []string{"single retries=3 volume=data", "array array=12 parallel=2 retries=3", "gang gang=2", "next after=array"} {
			w.playOneOff("submit", strings.Fields(job))
		}
		w.pass(time.Minute)

		d, ended := batch.PlanDiscard(w.now, w.records, id)
		if killed := len(w.on(w.agents[0])) - wantTasks; len(d.Tasks) != killed {
			t.Fatalf("%s: it would kill %v, want %d tasks", id, d.Tasks, killed)
		}
		for _, r := range slices.Concat(d.Steps...) {
			if w.records[r.Key] = r.Value; r.Value == nil {
				delete(w.records, r.Key)
			}
		}
		w.failover(time.Second)
		w.pass(2 * time.Minute)

		store := w.core.store
		if n := len(w.on(w.agents[0])); n != wantTasks || !store.Volumes["data"].HasData() || len(store.Cluster.Abandoned) > 0 {
			t.Errorf("%s: %d tasks run, want %d; %v are abandoned", id, n, wantTasks, store.Cluster.Abandoned)
		}
		for _, job := range ended {
			w.core.OneOffs().List(w.now, job.ID)
			if got, _ := w.core.OneOffs().Get(job.ID); got.State != "killed" || got.Array.FailedCount != got.Array.Count {
				t.Errorf("%s: the result is %+v", id, got)
			}
			if _, err := w.core.OneOffs().Retry(w.now, api.OneOffRetry{ID: job.ID}, state.Author{}, nil); err == nil && w.core.store.HasDirty() {
				t.Errorf("%s: a retry has started %s", id, job.ID)
			}
		}
		if next, _ := w.core.OneOffs().Get("next"); id == "array" && next.State != "dropped" {
			t.Errorf("the job that needs the array is %s", next.State)
		}
	}
}

// TestDiscardOriginsAndMigrations checks that a project's origins and migrations outlive it only together with its data.
func TestDiscardOriginsAndMigrations(t *testing.T) {
	for _, c := range []struct {
		db, then          string
		origin, migration bool // whether the record stays
	}{
		{"db", "", false, false},
		{"db path=/srv", "", false, false},
		{"db volume=data", "", true, true},
		{"db volume=data", "down db, remove_volume data", true, true},
	} {
		w := newWorld(t, time.Unix(1e9, 0))
		w.addAgent("a", "", 8, 8192)
		sub := submission("p", c.db, "migrate image=exit restart=none")
		sub.Origin = &api.Origin{Dir: "/p"}
		must(w.up(sub))
		w.pass(time.Minute)
		for line := range strings.FieldsFuncSeq(c.then, func(r rune) bool { return r == ',' }) {
			w.play(strings.Fields(line))
			w.pass(time.Minute)
		}
		deletions := slices.Concat(state.PlanDiscard(w.now, w.records, "p").Steps...)
		for key, want := range map[string]bool{"origin/p": c.origin, "migration/p/migrate": c.migration} {
			if w.records[key] == nil {
				t.Fatalf("%+v: there is no record %s", c, key)
			}
			if stays := !slices.ContainsFunc(deletions, func(r effect.Record) bool { return r.Key == key }); stays != want {
				t.Errorf("%+v: %s stays: got %t, want %t", c, key, stays, want)
			}
		}
	}
}
