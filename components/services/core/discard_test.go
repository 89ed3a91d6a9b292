package core

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/components/services/core/state"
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
			return strings.Contains(key+"/", "/p/") && !strings.HasPrefix(key, "claims/") && !strings.HasPrefix(key, "tag/")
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
