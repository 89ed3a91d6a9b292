package core

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// submitAlike submits a job on hold that differs from its peers only in its name, its arguments and its plain variables.
func (l *large) submitAlike(id string, change func(*spec.Task)) {
	sub := &api.OneOffSubmission{ID: id, Terms: api.Terms{Hold: true}, Job: spec.OneOff{Name: id, Task: parseService("a cpus=1").Task}}
	sub.Job.Task.Command, sub.Job.Task.Env = []string{"process", id}, []spec.Variable{{Name: "INPUT", Value: id}}
	if change != nil {
		change(&sub.Job.Task)
	}
	l.OneOffs().Submit(l.now, sub, must(l.OneOffs().Plan(sub)), state.Author{Name: "ann"}, nil)
}

// allocatedBy returns the bytes that f allocates. A scan of the history nearly always sorts or copies it.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestHistoryCostsNothing compares what the shell asks of a core for a job and for a plan, first in a new team, and then beside
// waiting jobs, failed jobs and deleted volumes.
func TestHistoryCostsNothing(t *testing.T) {
	l := newLarge(1)
	l.keepOneAgent()
	sub := submission("p", "db volume=data")
	sub.Project.SetDefaults()
	serial := 0
	cost := func() uint64 {
		var rounds []uint64
		for range 21 { // The median leaves out the growth of maps.
			rounds = append(rounds, allocatedBy(func() {
				serial++
				l.submitAlike(fmt.Sprint("job", serial), nil)
				l.Flush(l.now)
				l.Footprint()
				l.InUse()
				l.Specs()
				if _, _, err := l.Plan(sub); err != nil {
					t.Fatal(err)
				}
			}))
		}
		slices.Sort(rounds)
		return rounds[len(rounds)/2]
	}
	young := cost()
	const each = 1000
	for i := range each {
		l.submitAlike(fmt.Sprint("waiting", i), nil)
		l.submitAlike(fmt.Sprint("killed", i), nil)
		l.Flush(l.now)
		l.OneOffs().Kill(l.now, fmt.Sprint("killed", i), nil)
		v := l.store.EnsureVolume(fmt.Sprint("volume", i), fmt.Sprint("preview", i))
		v.Edit().Agent = "a0"
		l.store.AddDeleted(v, 1)
		l.store.ForgetVolume(v)
	}
	l.now = l.now.Add(time.Minute)
	l.Flush(l.now)
	if retryable := len(slices.Collect(l.OneOffs().Summaries.Retryable())); retryable != each || len(l.store.Trash) != each {
		t.Fatalf("the team has %d failed jobs and %d deleted volumes, want %d of each", retryable, len(l.store.Trash), each)
	}
	if old := cost(); old > young+young/10 {
		t.Errorf("the requests allocate %d bytes in a new team, and %d beside its history", young, old)
	}
}

// TestJobsWithOtherInputsAreListed checks that a job stands only for those with the same inputs, while it waits and after its failure.
// A job that another one hid would lose its secrets and uploads, and the protection of its volumes.
func TestJobsWithOtherInputsAreListed(t *testing.T) {
	l := newLarge(1)
	changes := []func(*spec.Task){
		nil,
		func(t *spec.Task) { t.Image.Name = "other" },
		func(t *spec.Task) { t.Env = []spec.Variable{{Name: "INPUT", Secret: &spec.Secret{Name: "one"}}} },
		func(t *spec.Task) { t.Env = []spec.Variable{{Name: "INPUT", Secret: &spec.Secret{Name: "two"}}} },
		func(t *spec.Task) { t.Mounts = []spec.Mount{{Kind: spec.HostMount, Source: "/etc", Target: "/m"}} },
		func(t *spec.Task) { t.Options = []spec.Option{{Key: "privileged", Value: "true"}} },
	}
	each := func(f func(id string, change func(*spec.Task))) {
		for i, change := range changes {
			f(fmt.Sprint("first", i), change)
			f(fmt.Sprint("second", i), change)
		}
		l.Flush(l.now)
	}
	each(l.submitAlike)
	if n := len(l.InUse()); n != len(changes) {
		t.Errorf("%d versions are in use, want %d", n, len(changes))
	}
	each(func(id string, _ func(*spec.Task)) { l.OneOffs().Kill(l.now, id, nil) })
	if inUse, recipes := len(l.InUse()), len(l.RetrySpecs()); inUse != 0 || recipes != len(changes) {
		t.Errorf("after their ends, %d versions are in use, and %d can be retried, want 0 and %d", inUse, recipes, len(changes))
	}
	summaries := l.OneOffs().Summaries
	summaries.Expose("first1", "a change")
	for id, want := range map[string]string{"first1": "a change", "second1": "a change", "first0": ""} {
		if got := summaries.Get(id).Recipe.ExposedBy; got != want {
			t.Errorf("%s is exposed by %q, want %q", id, got, want)
		}
	}
	l.submitAlike("later", changes[1])
	l.OneOffs().Kill(l.now, "later", nil)
	l.Flush(l.now)
	if !slices.Contains(summaries.Recipes(), summaries.Get("later")) {
		t.Error("an exposed job stands for a later one, which is not exposed")
	}
}
