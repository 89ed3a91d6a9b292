package core

import (
	"fmt"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// costlyPattern makes a job pay over 3000 steps for each agent. All agents lack the attribute, so they pass, and the test is fast.
const costlyPattern = `{"job":{"placement":{"constraints":[{"field":"rack","operator":"unlike","value":"(.*){30}"}]}}}`

// crowd returns a world with equal agents. They make offers only in world.pass.
func crowd(t *testing.T, agents int) *world {
	w := newWorld(t, time.Unix(1e9, 0))
	w.addAgent("model", "", 4, 8192)
	total := w.agents[0].total
	for i := 1; i < agents; i++ {
		w.agents = append(w.agents, &machine{id: fmt.Sprint("id-", i), host: fmt.Sprint(i), total: total})
	}
	w.listAgents()
	return w
}

// submitJobs submits the jobs PREFIX0000, PREFIX0001 and so on.
func (w *world) submitJobs(prefix string, n int, options string) {
	for i := range n {
		w.submitOneOff(fmt.Sprintf("%s%04d", prefix, i), strings.Fields(options))
	}
	if len(w.log) > 0 {
		w.t.Fatal(w.log[0])
	}
}

// flushLater has the core decide after a time, in which nothing happens.
func (w *world) flushLater(d time.Duration) {
	w.now = w.now.Add(d)
	w.flush(nil, nil)
}

func TestGangRequestIsBounded(t *testing.T) {
	for _, tc := range []struct {
		agents, gangs int
		options       string
	}{{1, 100, ""}, {1000, 50, `{"job":{"placement":{"constraints":[{"field":"rack","operator":"unlike","value":"a"}]}}}`}} {
		w := crowd(t, tc.agents)
		w.submitJobs("g", tc.gangs+1, "gang=1 "+tc.options)
		w.flushLater(0)
		last := w.core.OneOffs().List(w.now, "").Jobs[tc.gangs]
		if len(w.desk.requests) != tc.gangs || last.WaitsFor != "capacity, after earlier gangs of its team" {
			t.Errorf("%+v: there are %d requests, and the last gang waits for %q", tc, len(w.desk.requests), last.WaitsFor)
		}
	}
}

// While the core still searches the agents for earlier gangs, a later gang keeps its request, but makes no new one.
func TestGangsAskInTheirOrder(t *testing.T) {
	w := crowd(t, 500)
	w.submitJobs("old", 1, "gang=1")
	w.flushLater(0)
	w.submitJobs("choosy", 10, "gang=1 priority=1 "+costlyPattern)
	w.submitJobs("young", 1, "gang=1")
	w.flushLater(0)
	if all := w.desk.requests; len(all) > 10 || all[len(all)-1].ID != "old0000#1" {
		t.Errorf("the first Flush makes %d requests, up to %s", len(all), all[len(all)-1].ID)
	}
	w.flushLater(time.Millisecond)
	w.flushLater(time.Millisecond)
	if len(w.desk.requests) != 12 {
		t.Errorf("in the end there are %d requests", len(w.desk.requests))
	}
}

func TestNewSubscriptionRepeatsGangRequests(t *testing.T) {
	w := crowd(t, 1)
	w.submitJobs("g", 1, "gang=1")
	w.flushLater(0)
	w.handle(event.Subscribed{})
	if got := w.core.Flush(w.now).Gangs; len(got) != 1 || got[0].ID == w.desk.requests[0].ID {
		t.Errorf("got %v after %v", got, w.desk.requests)
	}
}

// Each read explains the first jobs, and gives the others a general reason. An array counts as one job.
func TestExplanationsAreBounded(t *testing.T) {
	w := crowd(t, 500)
	w.submitJobs("array", 1, "array=10 cpus=9 "+costlyPattern)
	w.submitJobs("job", 10, "cpus=9 "+costlyPattern)
	w.submitJobs("plain", 1, "")
	w.flushLater(0)
	const exact, general = "too small for 9 cpus (500 agents)", "too many tasks of the team wait"
	waiting := w.core.Waiting(w.now)
	overspent := w.core.store.Budget > state.MaxSteps+10_000
	if !strings.Contains(waiting[1].Why, exact) || !strings.Contains(waiting[11].Why, general) || overspent {
		t.Errorf("after %d steps, the reasons are %q and %q", w.core.store.Budget, waiting[1].Why, waiting[11].Why)
	}
	rows := w.core.OneOffs().List(w.now, "").Jobs
	if !strings.Contains(rows[1].WaitsFor, exact) || !strings.Contains(rows[10].WaitsFor, general) {
		t.Errorf("the queue has the reasons %q and %q", rows[1].WaitsFor, rows[10].WaitsFor)
	}
}

func TestQueueCountsWhatItOmits(t *testing.T) {
	w := crowd(t, 1)
	w.submitJobs("a", api.MaxQueueShown, "")
	w.submitJobs("b", 2, "array=3")
	if got := w.core.OneOffs().List(w.now, ""); len(got.Jobs) != api.MaxQueueShown || got.Omitted != 2 {
		t.Errorf("the queue shows %d jobs, and omits %d", len(got.Jobs), got.Omitted)
	}
}

func TestGangOfBulkyTasksIsRefused(t *testing.T) {
	w := crowd(t, 1)
	w.submitOneOff("a", []string{"gang=256", `{"job":{"task":{"command":["` + strings.Repeat("x", 40_000) + `"]}}}`})
	if !strings.Contains(fmt.Sprint(w.log), "a task of this size can have") {
		t.Errorf("got %q", w.log)
	}
}

func TestJobCannotTakeTheIDOfATask(t *testing.T) {
	w := crowd(t, 1)
	for _, line := range []string{"up db volume=data", "pass 1m", "up db volume=data image=huge", "quietly 1s"} {
		w.play(strings.Fields(line))
	}
	for _, p := range w.tasks { // a replica and a pull
		w.submitOneOff(p.Task, []string{"name=j"})
	}
	if strings.Count(fmt.Sprint(w.log), "can't be used") != 2 {
		t.Errorf("got %q", w.log)
	}
}

// Only the first hundred kinds of jobs that wait for room can hold up a gang. Jobs that wait for something else don't count.
func TestGangLooksAtFewJobs(t *testing.T) {
	for options, requests := range map[string]int{"cpus=9": 1, "after=urgent0000": 0} {
		w := crowd(t, 1)
		w.submitJobs("urgent", 1, "priority=1")
		for i := range 100 {
			w.submitJobs(fmt.Sprint("ahead", i), 1, fmt.Sprintf("priority=2 mem=%d %s", 100+i, options))
		}
		w.submitJobs("g", 1, "gang=1")
		w.flushLater(0)
		w.flushLater(state.UnplacedTime)
		if len(w.desk.requests) != requests {
			t.Errorf("%s: there are %d requests, want %d", options, len(w.desk.requests), requests)
		}
	}
}

// An offer that is too small costs one search for all tasks that are alike, and so no allocation for each.
func TestEqualTasksShareOneSearch(t *testing.T) {
	const tasks = 100
	for kind, submit := range map[string]func(w *world){
		"elements": func(w *world) { w.submitJobs("a", 1, "array=100 cpus=9 on=model") },
		"jobs":     func(w *world) { w.submitJobs("j", tasks, "name=j cpus=9") },
		"different jobs of one size": func(w *world) {
			for i := range tasks {
				w.submitJobs(fmt.Sprint("j", i, "-"), 1, fmt.Sprint("name=j", i, " cpus=9"))
			}
		},
		"replicas": func(w *world) { must(w.up(submission("p", "web replicas=100 cpus=9 volume=data"))) },
	} {
		w := crowd(t, 1)
		submit(w)
		w.pass(time.Second)
		offer := w.offer(w.agents[0], w.agents[0].total)
		if n := testing.AllocsPerRun(3, func() {
			w.handle(event.Offers{Offers: []*v1.Offer{offer}})
			w.core.Flush(w.now)
		}); n >= tasks {
			t.Errorf("%s: an offer takes %v allocations", kind, n)
		}
	}
}

func TestPreemptionsNeverFailAJob(t *testing.T) {
	const preemptions = api.MaxRestarts + 100
	w := crowd(t, 1)
	w.script("lend "+w.agents[0].host+" cpus=1 mem=1000", "job submit j preemptible", "pass 1s")
	for range preemptions {
		w.playGang("evict", []string{w.tasks[0].Task})
		w.pass(time.Second)
	}
	job, _ := w.core.OneOffs().Get("j")
	if !job.Ended.IsZero() || job.Preemptions != preemptions {
		t.Errorf("the job is %s after %d preemptions", job.State, job.Preemptions)
	}
	if id, retried := api.JobOf(w.tasks[0].Task); id != "j" || retried != preemptions {
		t.Errorf("task %s is attempt %d of job %s", w.tasks[0].Task, retried+1, id)
	}
}
