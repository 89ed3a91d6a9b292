package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/queue"
	"mezzo/orchestrator/core/state"
)

// These verbs concern arrays:
//
//	job_ends ID      shows the api.ArrayEnds
//	job_jobs         lists the one-off jobs that are services
//	job_untable ID   a new leader finds the gang ID as an array without a table, the form of old records
//	job_tables       lists the records of the arrays' tables
func init() {
	addVerbs(map[string]verb{
		"job_ends": func(w *world, args []string) {
			all, err := w.core.OneOffs().Ends(args[0], 0)
			if err != nil {
				w.print("refused: %v", err)
				return
			}
			for _, e := range all.Ends {
				w.print("ends: %v %s, attempt %d on %q", e.Indexes, strings.TrimSpace(e.State+" "+e.Reason), e.Retried+1, e.Host)
			}
			w.print("running: [%v], waiting: [%v]", all.Running, all.Waiting)
		},
		"job_jobs": func(w *world, _ []string) { w.print("jobs: %v", sorted.Keys(w.core.store.OneOffs.Services)) },
		"job_untable": func(w *world, args []string) {
			w.pass(0)
			for key, record := range w.records {
				if strings.HasSuffix(key, "/"+args[0]) {
					w.records[key] = withoutFields(record, "gang")
				}
			}
			w.failover(0)
		},
		"job_tables": func(w *world, _ []string) {
			keys := slices.DeleteFunc(sorted.Keys(w.records), func(key string) bool { return !strings.HasPrefix(key, queue.TableKind) })
			w.print("tables: %v", keys)
		},
	})
}

// sweep is a shell for the array "a". Its tasks end only when a test says so.
type sweep struct {
	*Core
	t       rapid.TB
	now     time.Time
	records map[string][]byte
	running map[string]string // the agents of the tasks, by their IDs
	written int               // the bytes of all saved records
}

func newSweep(t rapid.TB, terms api.Terms) *sweep {
	s := &sweep{t: t, now: time.Unix(1e9, 0), records: map[string][]byte{}, running: map[string]string{}}
	s.failover()
	s.submit("a", terms)
	return s
}

func (s *sweep) submit(id string, terms api.Terms) {
	sub := &api.OneOffSubmission{ID: id, Terms: terms, Job: spec.OneOff{Name: id, Task: parseService("a cpus=1 mem=64").Task}}
	s.OneOffs().Submit(s.now, sub, must(s.OneOffs().Plan(sub)), state.Author{Name: "ann"}, nil)
	s.flush()
}

func (s *sweep) failover() {
	s.Core = must(New(state.Config{}, s.records))
	s.Handle(s.now, event.Subscribed{})
	for _, id := range sorted.Keys(s.running) {
		s.Handle(s.now, event.Status{Status: statusOf(id, s.running[id], v1.TaskState_TASK_RUNNING)})
	}
	s.flush()
}

// flush saves the records of a Flush, which must fit into one transaction.
func (s *sweep) flush() effect.Effects {
	fx, bytes := s.Flush(s.now), 0
	for _, r := range fx.Save {
		bytes += 100 + len(r.Key) + len(r.Value) // The shell adds a prefix.
		if s.records[r.Key] = r.Value; r.Value == nil {
			delete(s.records, r.Key)
		}
	}
	if s.written += bytes; bytes > 8<<20 {
		s.t.Fatalf("one Flush saves %d bytes", bytes)
	}
	return fx
}

// offer offers room for some tasks on each of some agents, and returns the IDs of the launched tasks.
func (s *sweep) offer(first, agents, tasks int) (launched []string) {
	var offers []*v1.Offer
	room := resources.MustParse(fmt.Sprintf("cpus:%d;mem:%d", tasks, 64*tasks)).Proto()
	for i := range agents {
		id := fmt.Sprint("7f3c1c12-8d5c-4c77-9f0a-2b1b3f5a9c11-S", first+i)
		offers = append(offers, &v1.Offer{Id: &v1.OfferID{Value: &id}, AgentId: &v1.AgentID{Value: &id}, Hostname: &id, Resources: room})
	}
	s.Handle(s.now, event.Offers{Offers: offers})
	for _, a := range s.flush().Accept {
		for _, l := range a.Launches {
			s.running[l.Task], launched = a.Agent, append(launched, l.Task)
		}
	}
	return launched
}

func (s *sweep) end(task string, last v1.TaskState) {
	s.Handle(s.now, event.Status{Status: statusOf(task, s.running[task], last)})
	delete(s.running, task)
}

func (s *sweep) hold(id string, hold bool) (done bool) {
	change, err := s.OneOffs().PlanChange(&api.OneOffChange{ID: id, Hold: &hold}, "ann")
	if err == nil {
		change.Apply(s.now)
	}
	return err == nil
}

func (s *sweep) retry(id string) {
	r, err := s.OneOffs().Retry(s.now, api.OneOffRetry{ID: id}, state.Author{Name: "ann"}, func(state.Granted) error { return nil })
	if err != nil {
		s.t.Fatalf("retry %s: %v", id, err)
	}
	for r.Continue(s.now) {
		s.flush()
	}
}

// element is what a naive model knows about one element.
type element struct {
	state        string // "waiting", "running", or its end
	agent        string
	retried      int // of its present or next task
	launched     bool
	failures     int // since the user's last retry
	held, killed bool
	successes    int
}

// rows returns each index's state, attempt and agent according to the pages of Queue.Ends.
func (s *sweep) rows() map[int]string {
	rows := map[int]string{}
	add := func(indexes api.IndexSet, text string) {
		for i := range indexes.All() {
			rows[i] += text // An index in two sets fails the comparison.
		}
	}
	for from, more := 0, true; more; more = from > 0 {
		page := must(s.OneOffs().Ends("a", from))
		add(page.Running, "running")
		add(page.Waiting, "waiting")
		for _, e := range page.Ends {
			add(e.Indexes, fmt.Sprint(e.State, " ", e.Retried, " ", e.AgentID))
		}
		from = page.Next
	}
	return rows
}

// TestArrayFollowsModel compares an array with a model in which each element is a job from the start. The model checks each launch,
// so no task runs twice. In the end, each element has succeeded exactly once.
func TestArrayFollowsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		indexes := must(api.ParseIndexes(rapid.SampledFrom([]string{"0-1", "0-11", "3,5-9,20-40:5"}).Draw(t, "indexes")))
		terms := api.Terms{Retries: rapid.IntRange(0, 1).Draw(t, "retries"), Parallel: rapid.IntRange(0, 3).Draw(t, "parallel")}
		terms.Indexes.IndexSet = indexes
		s, model := newSweep(t, terms), map[int]*element{}
		for i := range indexes.All() {
			model[i] = &element{state: "waiting"}
		}
		indexOf := func(task string) int {
			id, _ := api.JobOf(task)
			_, i, _ := api.SplitElementID(id)
			return i
		}
		// choose returns the ID of the array or of one element, and the elements that it means.
		choose := func() (string, []*element) {
			if rapid.IntRange(0, 3).Draw(t, "whole") == 0 {
				return "a", slices.Collect(maps.Values(model))
			}
			i := indexes.At(rapid.IntRange(0, indexes.Len()-1).Draw(t, "element"))
			return api.ElementID("a", i), []*element{model[i]}
		}
		offer := func(agent, tasks int) {
			for _, task := range s.offer(agent, 1, tasks) {
				e := model[indexOf(task)]
				if _, retried := api.JobOf(task); e.state != "waiting" || e.held || retried != e.retried {
					t.Fatalf("%s is launched for %+v", task, e)
				}
				e.state, e.launched, e.agent = "running", true, s.running[task]
			}
			if terms.Parallel > 0 && len(s.running) > terms.Parallel {
				t.Fatalf("%d elements run", len(s.running))
			}
		}
		end := func(task string, succeeds bool) {
			switch e := model[indexOf(task)]; {
			case succeeds:
				s.end(task, v1.TaskState_TASK_FINISHED)
				e.state = "finished"
				e.successes++
			case e.killed || e.failures == terms.Retries:
				s.end(task, v1.TaskState_TASK_FAILED)
				e.state = "failed"
			default:
				s.end(task, v1.TaskState_TASK_FAILED)
				e.state, e.launched, e.agent = "waiting", false, ""
				e.failures++
				e.retried++
			}
		}
		hold := func(id string, all []*element, held bool) {
			if s.hold(id, held) {
				for _, e := range all {
					e.held = held
				}
			}
		}
		retry := func(id string, all []*element) {
			s.retry(id)
			for _, e := range all {
				if e.state == "failed" || e.state == "killed" {
					if e.launched {
						e.retried++
					}
					*e = element{state: "waiting", retried: e.retried}
				}
			}
			hold("a", slices.Collect(maps.Values(model)), false) // The new jobs have the terms of any element.
		}
		check := func(*rapid.T) {
			s.flush()
			want, counts := map[int]string{}, api.ArrayStatus{Count: len(model)}
			for _, i := range sorted.Keys(model) {
				e := model[i]
				want[i] = fmt.Sprint(e.state, " ", e.retried, " ", e.agent)
				switch e.state {
				case "waiting":
					want[i] = e.state
				case "running":
					want[i] = e.state
					counts.Launched++
				case "finished":
					counts.Succeeded++
				default:
					counts.Failed = append(counts.Failed, i)
					counts.FailedCount++
				}
				job, _ := s.OneOffs().Get(api.ElementID("a", i))
				if strings.Replace(job.State, "staging", "running", 1) != e.state || job.Retried != e.retried || job.AgentID != e.agent {
					t.Fatalf("got %+v, want %+v", job, e)
				}
			}
			whole, _ := s.OneOffs().Get("a")
			whole.Array.Indexes = api.IndexList{}
			if got := s.rows(); !maps.Equal(got, want) || fmt.Sprint(whole.Array) != fmt.Sprint(counts) {
				t.Fatalf("got %v and %+v\nwant %v and %+v", got, whole.Array, want, counts)
			}
			if over := counts.Succeeded+counts.FailedCount == counts.Count; over == whole.Ended.IsZero() {
				t.Fatalf("the array is %s with %+v", whole.State, counts)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"":         check,
			"offer":    func(t *rapid.T) { offer(rapid.IntRange(0, 2).Draw(t, "agent"), rapid.IntRange(1, 4).Draw(t, "tasks")) },
			"failover": func(*rapid.T) { s.failover() },
			"wait": func(t *rapid.T) {
				s.now = s.now.Add(rapid.SampledFrom([]time.Duration{time.Minute, 2 * time.Hour}).Draw(t, "time"))
			},
			"retry": func(*rapid.T) { retry(choose()) },
			"end": func(t *rapid.T) {
				for _, task := range sorted.Keys(s.running) {
					if how := rapid.IntRange(0, 2).Draw(t, "how"); how > 0 {
						end(task, how == 1)
					}
				}
			},
			"hold": func(t *rapid.T) {
				id, all := choose()
				hold(id, all, rapid.Bool().Draw(t, "held"))
			},
			"kill": func(*rapid.T) {
				id, all := choose()
				s.OneOffs().Kill(s.now, id, nil)
				for _, e := range all {
					if e.killed = true; e.state == "waiting" {
						e.state = "killed"
					}
				}
			},
		})
		retry("a", slices.Collect(maps.Values(model)))
		for round := range 2 * len(model) {
			s.now = s.now.Add(5 * time.Minute)
			offer(10+round, 4)
			for _, task := range sorted.Keys(s.running) {
				end(task, true)
			}
			check(t)
		}
		for i, e := range model {
			if e.successes != 1 {
				t.Fatalf("element %d has succeeded %d times", i, e.successes)
			}
		}
		for more := true; more; s.flush() {
			more = s.OneOffs().ForgetResults()
		}
		if len(s.records) > 0 || s.Footprint() != 0 {
			t.Fatalf("a removed team leaves %d bytes, and %v", s.Footprint(), sorted.Keys(s.records))
		}
	})
}

// TestLargestArrayIsCheap counts what it costs to accept, show, kill, drop and retry 100,000 elements.
func TestLargestArrayIsCheap(t *testing.T) {
	s := newSweep(t, api.Terms{Array: api.MaxArray})
	s.submit("b", api.Terms{Array: api.MaxArray, After: []api.Prerequisite{{ID: "a.77777"}}})
	if s.written > 10_000 || s.Footprint() < 2*api.MaxArray*queue.ReservedBytes {
		t.Errorf("two arrays write %d bytes, and are charged %d", s.written, s.Footprint())
	}
	if waiting := s.Waiting(s.now); len(waiting) != 2 || waiting[0].Count != api.MaxArray {
		t.Errorf("the waiting tasks are %+v", waiting)
	}
	if n := len(s.offer(0, 300, 3)); n != 900 {
		t.Errorf("one round of offers launches %d of 900 tasks", n)
	}
	for _, task := range sorted.Keys(s.running) {
		s.end(task, v1.TaskState_TASK_FINISHED)
	}
	s.flush()
	before := s.written
	allocated := testenv.AllocatedBy(func() {
		s.OneOffs().Kill(s.now, "a", nil)
		s.flush()
	})
	if b, _ := s.OneOffs().Get("b"); b.Array.FailedCount != api.MaxArray || s.written-before > 50_000 || allocated > 1<<20 {
		t.Errorf("the kill drops %d elements, writes %d bytes, and allocates %d", b.Array.FailedCount, s.written-before, allocated)
	}
	s.failover()
	list := s.OneOffs().List(s.now, "a")
	if len(list.Jobs)+list.Omitted != api.MaxArray || len(list.Jobs) > api.MaxQueueShown || len(list.Whole.Array.Failed) != api.MaxListed {
		t.Errorf("the list has %d rows and %d failures, and omits %d", len(list.Jobs), len(list.Whole.Array.Failed), list.Omitted)
	}
	before = s.written
	s.retry("a")
	s.flush()
	if waiting := s.Waiting(s.now); waiting[0].Count != api.MaxArray-900 || waiting[1].Count != api.MaxArray || s.written-before > 10_000 {
		t.Errorf("the retry writes %d bytes, and then these wait: %+v", s.written-before, waiting)
	}
}

// TestEndsOfLargeArrayAreCheap runs 100,000 elements on 300 agents. A tenth of them fail, and run again after a retry. The last
// elements must write no more than the first.
func TestEndsOfLargeArrayAreCheap(t *testing.T) {
	testenv.Costly(t)
	const elements, sample = api.MaxArray, 2000
	s := newSweep(t, api.Terms{Array: elements})
	ended := 0
	run := func(count, tasks int, fails func(n int) bool) (bytesEach int) {
		before := s.written
		for last := ended + count; ended < last; {
			s.now = s.now.Add(time.Second)
			launched := s.offer(ended/tasks%300, 1, min(tasks, last-ended))
			if len(launched) == 0 {
				s.now = s.now.Add(time.Minute) // It avoids that agent.
			}
			for _, task := range launched {
				last := v1.TaskState_TASK_FINISHED
				if ended++; fails(ended) {
					last = v1.TaskState_TASK_FAILED
				}
				s.end(task, last)
			}
			s.flush()
		}
		return (s.written - before) / count
	}
	sometimes := func(n int) bool { return uint32(n)*2654435761>>16%10 == 0 }
	first := run(sample, 1, sometimes)
	run(elements-2*sample, 100, sometimes)
	last := run(sample, 1, sometimes)
	s.failover()
	whole, _ := s.OneOffs().Get("a")
	s.retry("a")
	again := run(sample, 1, func(int) bool { return false })
	run(whole.Array.FailedCount-sample, 100, func(int) bool { return false })
	s.failover()
	stored := 0
	for key, value := range s.records {
		if strings.HasPrefix(key, queue.TableKind) || strings.HasPrefix(key, "summary") {
			stored += state.RecordBytes(key, value)
		}
	}
	t.Logf("an element writes %d bytes at first, %d at last, and %d in a retry; the summary has %d", first, last, again, stored)
	if max(last, again) > first*5/4 || stored > elements*queue.ReservedBytes {
		t.Error("that is too much")
	}
	rows, retried := s.rows(), 0
	for i := range elements {
		if strings.HasPrefix(rows[i], "finished 1 7f3c") {
			retried++
		} else if !strings.HasPrefix(rows[i], "finished 0 7f3c") {
			t.Fatalf("element %d is %q", i, rows[i])
		}
	}
	if retried != whole.Array.FailedCount || retried < sample {
		t.Errorf("%d elements have failed, and %d have run again", whole.Array.FailedCount, retried)
	}
}

// TestRetriesDoNotPileUp lets each element fail at once, and passes no time, so that all wait for their retry. One transaction must
// still be able to change them, or to kill them while they run.
func TestRetriesDoNotPileUp(t *testing.T) {
	testenv.Costly(t)
	s := newSweep(t, api.Terms{Array: api.MaxArray, Retries: 9})
	for round := range 20 {
		for _, task := range s.offer(round, 1, 500) {
			s.end(task, v1.TaskState_TASK_FAILED)
		}
		s.flush()
	}
	jobs := len(s.store.OneOffs.Services)
	if jobs < 2000 || jobs > 4000 {
		t.Fatalf("the array has %d jobs", jobs)
	}
	must(s.OneOffs().PlanChange(&api.OneOffChange{ID: "a", MemMB: new(int64(32))}, "ann")).Apply(s.now)
	s.flush()
	for round := range 20 {
		s.now = s.now.Add(time.Minute)
		s.offer(100+round, 1, 500)
	}
	if len(s.running) != jobs-1 {
		t.Errorf("%d of %d retries run", len(s.running), jobs-1)
	}
	s.OneOffs().Kill(s.now, "a", nil)
	if n := len(s.flush().Kill); n != jobs-1 {
		t.Errorf("%d tasks are killed", n)
	}
}

// The table of an array must fit into the team's history.
func TestArrayMustFitIntoHistory(t *testing.T) {
	c := must(New(state.Config{MemoryBytes: 16 << 20}, nil))
	sub := &api.OneOffSubmission{ID: "a", Terms: api.Terms{Array: api.MaxArray}, Job: spec.OneOff{Name: "a", Task: parseService("a").Task}}
	if _, err := c.OneOffs().Plan(sub); err == nil || !strings.Contains(err.Error(), "allows 16384 elements") {
		t.Errorf("got %v", err)
	}
}

// A colleague's arrays must not limit an array to one element at a time, as long as the team has memory for more.
func TestArraysDoNotCrowdEachOther(t *testing.T) {
	start := func() *sweep {
		s := newSweep(t, api.Terms{Array: 300})
		s.store.Config.MemoryBytes = 16 << 20 // enough for about 1,000 small jobs
		return s
	}
	s := start()
	for i := range 1100 {
		s.submit(fmt.Sprint("held-", i), api.Terms{Array: 2, Hold: true})
	}
	if n := len(s.offer(0, 1, 300)); n != 300 {
		t.Errorf("beside arrays on hold, %d of 300 elements start", n)
	}

	s = start()
	s.offer(0, 1, 300)
	large := &api.OneOffSubmission{ID: "b", Terms: api.Terms{Array: 300}}
	large.Job = spec.OneOff{Name: "b", Task: parseService("b cpus=1 mem=64").Task}
	large.Job.Task.Command = []string{strings.Repeat("x", 20_000)}
	s.OneOffs().Submit(s.now, large, must(s.OneOffs().Plan(large)), state.Author{Name: "bob"}, nil)
	s.flush()
	if n := len(s.offer(1, 1, 300)); n < 50 || n > 100 {
		t.Errorf("beside small elements, %d large ones start; the team's memory allows about 70", n)
	}
	s.failover()
	s.store.Config.MemoryBytes = 16 << 20
	if n := len(s.offer(2, 1, 300)); n > 0 {
		t.Errorf("a new leader starts %d more", n)
	}
	for _, task := range sorted.Keys(s.running) {
		s.end(task, v1.TaskState_TASK_FINISHED)
	}
	s.flush()
	if n := len(s.offer(3, 1, 300)); n < 80 || n > 100 {
		t.Errorf("after the end of all tasks, %d large elements start", n)
	}
}
