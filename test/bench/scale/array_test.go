package main

import (
	"context"
	"flag"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/history"
	"mezzo/api/wire/link"
	"mezzo/internal/pause"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

var elements = flag.Int("elements", services.MaxArray, "the size of the array in TestArrayThroughFailover")

// launchLog records the tasks that the agents have got.
type launchLog struct {
	mu     sync.Mutex
	agents map[string][]string // by task: the ID of the agent, once for each launch
}

func (l *launchLog) add(task, agent string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.agents[task] = append(l.agents[task], agent)
}

func (l *launchLog) of(task string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.agents[task]
}

func (l *launchLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.agents)
}

// jobRunner finishes each task at once. Like a real agent, it repeats an update until that is acknowledged, and tells a new leader
// about its tasks.
type jobRunner struct {
	*agent
	launches  *launchLog
	base      *link.Hello
	framework *v1.FrameworkInfo
	tasks     map[string]*v1.Task // by ID; the only status of each is the one that is not acknowledged
}

func (r *jobRunner) hello() *link.Hello {
	h := proto.CloneOf(r.base)
	for _, t := range r.tasks {
		h.Tasks, h.Frameworks = append(h.Tasks, t), []*v1.FrameworkInfo{r.framework}
	}
	return h
}

func (r *jobRunner) send(s *stream, t *v1.Task) error {
	update := &link.StatusUpdate{FrameworkId: t.GetFrameworkId(), Status: t.GetStatuses()[0]}
	return s.send(&link.FromAgent{Message: &link.FromAgent_StatusUpdate{StatusUpdate: update}})
}

func (r *jobRunner) report(s *stream, t *v1.Task, state v1.TaskState) error {
	t.State, t.Statuses = &state, []*v1.TaskStatus{r.status(t.GetTaskId(), state)}
	return r.send(s, t)
}

func (r *jobRunner) resend(s *stream) error {
	for _, t := range r.tasks {
		if err := r.send(s, t); err != nil {
			return err
		}
	}
	return nil
}

func (r *jobRunner) handle(s *stream, m *link.FromMaster) error {
	switch m := m.GetMessage().(type) {
	case *link.FromMaster_Welcome, *link.FromMaster_ResendUpdates:
		return r.resend(s)
	case *link.FromMaster_RunTask:
		info := m.RunTask.GetTask()
		r.framework = m.RunTask.GetFramework()
		t := &v1.Task{
			Name: info.Name, TaskId: info.GetTaskId(), FrameworkId: r.framework.GetId(), AgentId: r.id, Resources: info.GetResources(),
			Labels: info.GetLabels(),
		}
		r.tasks[t.GetTaskId().GetValue()] = t
		r.launches.add(t.GetTaskId().GetValue(), r.id.GetValue())
		return r.report(s, t, v1.TaskState_TASK_RUNNING)
	case *link.FromMaster_Acknowledge:
		id := m.Acknowledge.GetTaskId().GetValue()
		switch t := r.tasks[id]; {
		case t == nil || m.Acknowledge.GetUuid()[0] != byte(t.GetState()):
		case t.GetState() == v1.TaskState_TASK_RUNNING:
			return r.report(s, t, v1.TaskState_TASK_FINISHED)
		default:
			delete(r.tasks, id)
		}
	case *link.FromMaster_HistoryQuery:
		answer := &link.HistoryAnswer{Number: m.HistoryQuery.GetNumber()}
		if id := m.HistoryQuery.GetQuery().GetTask(); len(r.launches.of(id)) > 0 {
			task := &v1.Task{Name: &id, TaskId: &v1.TaskID{Value: &id}, FrameworkId: r.framework.GetId(), AgentId: r.id}
			task.State = v1.TaskState_TASK_FINISHED.Enum()
			answer.Records = []*history.Record{{Task: task}}
		}
		return s.send(&link.FromAgent{Message: &link.FromAgent_HistoryAnswer{HistoryAnswer: answer}})
	}
	return nil
}

// TestArrayThroughFailover kills the leader of three masters in the middle of the largest array. The agents must get each element
// once, and the array's record must show it as succeeded on that agent.
func TestArrayThroughFailover(t *testing.T) {
	testenv.Long(t)
	const agents, cpus = 100, 4
	all, err := newMasters(options{bin: native.Binary(t)}, 3)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	t.Cleanup(all.stop)
	ctx := t.Context()
	lead, err := all.run(ctx)
	check(err)
	launched := &launchLog{agents: map[string][]string{}}
	_, err = attach(ctx, lead.allAddrs, lead, agents, agentSpec{cpus: cpus, newRunner: func(a *agent, h *link.Hello) runner {
		return &jobRunner{agent: a, launches: launched, base: h, tasks: map[string]*v1.Task{}}
	}})
	check(err)
	api, err := lead.services(ctx)
	check(err)
	// await fails only if nothing is launched for a long time, so the speed of the machine does not matter.
	await := func(what string, done func() bool) {
		t.Helper()
		for !done() {
			before := launched.count()
			check(waitFor(ctx, what, 3*time.Minute, func() bool {
				return pause.For(ctx, 200*time.Millisecond) != nil || launched.count() > before || done()
			}))
		}
	}

	task := spec.Task{Image: spec.Image{Name: "registry.example/app:1"}, NetworkMode: spec.NoNetwork}
	task.Size.CPUMilli, task.Size.MemMB = 1000, 32
	sub := &services.OneOffSubmission{ID: "sweep", Job: spec.OneOff{Name: "sweep", Task: task}, Terms: services.Terms{Array: *elements}}
	began := time.Now()
	_, err = api.SubmitOneOff(ctx, sub)
	check(err)
	t.Logf("%d elements were accepted in %v", *elements, time.Since(began).Round(time.Millisecond))
	await("a third of the launches", func() bool { return launched.count() >= *elements/3 })
	lead.kill()
	t.Logf("the leader was killed after %d launches", launched.count())
	if launched.count() == *elements {
		t.Fatal("that is too late; raise -elements")
	}
	lead, err = all.leader(ctx)
	check(err)
	api, err = lead.services(ctx)
	check(err)
	await("the end of the array", func() bool {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		job, err := api.OneOff(ctx, "", sub.ID)
		return err == nil && !job.Ended.IsZero()
	})
	t.Logf("the array ended after %v; the second leader has used %v of CPU time, and has %d MB",
		time.Since(began).Round(time.Second), cpuTime(lead.pid()), residentMB(lead.pid()))

	record, err := api.ArrayEnds(ctx, "", sub.ID)
	check(err)
	seen := map[int]bool{}
	for _, e := range record.Ends {
		for i := range e.Indexes.All() {
			got := launched.of(services.ElementID(sub.ID, i))
			if !e.Succeeded() || e.Retried > 0 || seen[i] || len(got) != 1 || got[0] != e.AgentID {
				t.Fatalf("element %d was launched on %v, and has the end %+v", i, got, e)
			}
			seen[i] = true
		}
	}
	if counts := record.Whole.Array; len(seen) != *elements || counts.Succeeded != *elements || launched.count() != *elements {
		t.Errorf("%d tasks were launched, the record has %d ends, and the counts are %+v", launched.count(), len(seen), counts)
	}
}
