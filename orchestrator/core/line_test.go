package core

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/adoption"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// submitGang submits the largest gang, whose ranks are all jobs. It has a variable of that many bytes.
func (l *large) submitGang(id string, bytes int, terms api.Terms) error {
	terms.Gang = api.MaxGang
	sub := &api.OneOffSubmission{ID: id, Terms: terms, Job: spec.OneOff{Name: "a", Task: parseService("a cpus=8").Task}}
	sub.Job.Task.Env = []spec.Variable{{Name: "DATA", Value: strings.Repeat("x", bytes)}}
	next, err := l.OneOffs().Plan(sub)
	if err == nil {
		l.OneOffs().Submit(l.now, sub, next, state.Author{Name: "ann"}, nil)
	}
	return err
}

// TestLargestGangs checks that the records of each Flush fit into the 8 MiB of a transaction, and that a failure reaches
// all that waits for it, although it ends more jobs than the core keeps results of.
func TestLargestGangs(t *testing.T) {
	testenv.Costly(t)
	l := newLarge(1)
	l.offers = nil
	fits := func(fx effect.Effects) {
		bytes := 0
		for _, r := range fx.Save {
			bytes += len(r.Key) + len(r.Value)
		}
		if bytes > 6<<20 {
			t.Errorf("one flush saves %d bytes", bytes)
		}
	}
	size := 30_000
	for l.submitGang("first", size, api.Terms{}) != nil {
		size -= 100
	}
	fits(l.Flush(l.now))
	for i := range 48 {
		if err := l.submitGang(fmt.Sprint("next", i), 0, api.Terms{After: []api.Prerequisite{{ID: "first"}}}); err != nil {
			t.Fatal(err)
		}
		fits(l.Flush(l.now))
	}
	l.OneOffs().Kill(l.now, "first", nil)
	dropped := 0
	l.run(func(fx effect.Effects) {
		fits(fx)
		for _, job := range fx.OneOffs {
			if strings.Contains(job.Message, "needs first to succeed") {
				dropped++
			}
		}
	})
	if left := len(l.OneOffs().List(l.now, "").Jobs); dropped != 48*(api.MaxGang+1) || left > 0 {
		t.Errorf("%d jobs were dropped for their prerequisite, and the queue still has %d entries", dropped, left)
	}
}

// BenchmarkQueue measures the end of a job and the launch of the next one, while 10,000 wait.
func BenchmarkQueue(b *testing.B) {
	l := newLarge(1)
	l.offers = l.offers[:1]
	for n := 0; b.Loop(); {
		for len(l.store.OneOffs.Services) < 10_000 {
			n++
			sub := &api.OneOffSubmission{ID: fmt.Sprint("a", n), Job: spec.OneOff{Name: "a", Task: parseService("a cpus=8").Task}}
			l.OneOffs().Submit(l.now, sub, must(l.OneOffs().Plan(sub)), state.Author{Name: "ann"}, nil)
		}
		l.Flush(l.now)
		l.now = l.now.Add(time.Millisecond)
		l.Handle(l.now, event.Offers{Offers: l.offers})
		a := l.Flush(l.now).Accept[0]
		l.Handle(l.now, event.Status{Status: statusOf(a.Launches[0].Task, a.Agent, v1.TaskState_TASK_FINISHED)})
	}
}

// TestWaitingJobsAreCheap checks that the list of waiting jobs costs the same for each job, also if all share a new volume.
func TestWaitingJobsAreCheap(t *testing.T) {
	l := newLarge(1)
	sub := &api.OneOffSubmission{ID: "a", Job: spec.OneOff{Name: "a", Task: parseService("a volume=data").Task}}
	sub.Job.Task.Command = []string{"true"}
	const jobs = 1000
	for i := range jobs { // They are no array, so each is examined by itself.
		sub.ID = fmt.Sprint("a", i)
		next, _ := sub.Job.AsService(nil)
		l.OneOffs().Submit(l.now, sub, next, state.Author{}, nil)
	}
	l.Flush(l.now)
	if bytes := testenv.AllocatedBy(func() { l.Waiting(l.now) }); bytes > jobs*4000 {
		t.Errorf("the list allocates %d bytes for each job", bytes/jobs)
	}
}

// TestResumeWithManyJobs checks that the jobs of a backup end in transactions that fit, and that they push out no other result.
func TestResumeWithManyJobs(t *testing.T) {
	testenv.Costly(t)
	l, records := newLarge(1), map[string][]byte{}
	plain := &api.OneOffSubmission{ID: "plain", Job: spec.OneOff{Name: "a", Task: parseService("a").Task}}
	l.OneOffs().Submit(l.now, plain, must(l.OneOffs().Plan(plain)), state.Author{}, nil)
	for i := range 44 {
		if err := l.submitGang(fmt.Sprint("z", i), 0, api.Terms{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range l.Flush(l.now).Save {
		if records[r.Key] = r.Value; strings.Contains(string(r.Value), `"gang":{`) {
			records[r.Key] = withoutFields(r.Value, "gang") // an array that was stored without a table
		}
	}
	c := must(New(state.Config{Restored: l.now.Add(time.Second)}, records))
	c.Handle(l.now, event.Subscribed{})
	c.Review(l.now, adoption.Inventory{}, true /* final */)
	for more := true; more; {
		more = c.OneOffs().EndJobsOfBackup()
		if n := len(c.Flush(l.now).Save); n > state.MaxChangedSlots+10 {
			t.Errorf("one flush saves %d records", n)
		}
	}
	c.Flush(l.now)
	if job, _ := c.OneOffs().Get("plain"); job.State != "unknown" || len(c.store.OneOffs.Services) > 0 {
		t.Errorf("the first job is %q, and %d jobs still wait", job.State, len(c.store.OneOffs.Services))
	}
}

// An offer that is too small costs the same behind 100 single jobs as behind 5,000, although each job has its own name and command.
func TestOfferSkipsWaitingJobs(t *testing.T) {
	for _, options := range []string{"cpus=3 mem=100", "cpus=1 mem=100 one_gpu=yes", "cpus=3"} {
		allocations := func(jobs int) float64 {
			w := crowd(t, 1)
			for i := range jobs {
				command := fmt.Sprintf(`{"job":{"task":{"command":["%d"]}}}`, i)
				w.submitOneOff(fmt.Sprint("j", i), append(strings.Fields(options), command, fmt.Sprint("user=u", i%2)))
			}
			for range 20 {
				w.flushLater(time.Millisecond)
			}
			if got := len(w.core.store.Wanting); got != jobs {
				t.Fatalf("%d of %d jobs wait for an offer: %.300q", got, jobs, w.log)
			}
			small := w.agents[0].total.Minus(resources.Quantities{{Name: "cpus", Amount: 2000}})
			return testing.AllocsPerRun(5, func() {
				w.core.Handle(w.now, event.Offers{Offers: []*v1.Offer{w.offer(w.agents[0], small)}})
				w.core.Flush(w.now)
			})
		}
		if few, many := allocations(100), allocations(5000); many > 1.2*few {
			t.Errorf("%s: an offer takes %v allocations behind 100 jobs, and %v behind 5,000", options, few, many)
		}
	}
}
