package core

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/agent/core/task"
	"mezzo/agent/qos/revocable"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/isolator"
)

// lendingAgent is a core with 10 unreserved CPUs and 1000 MiB, and more that are reserved for a role.
type lendingAgent struct {
	t    *testing.T
	core *Core
	now  time.Time
	last ids.ContainerID // of the newest launch
}

func newLendingAgent(t *testing.T) *lendingAgent { return newAgentThatLends(t, false /* statedOnly */) }

func newAgentThatLends(t *testing.T, statedOnly bool) *lendingAgent {
	cfg := newTestCore().cfg
	cfg.Agent.Resources = resources.MustParse("cpus:10;mem:1000;cpus(db):4;mem(db):400").Proto()
	cfg.Lending = &Lending{Config: revocable.DefaultConfig(), MemCapBytes: 2000 << 20}
	cfg.Lending.StatedSizesOnly = statedOnly
	a := &lendingAgent{t: t, core: New(cfg), now: epoch}
	a.expect(Attached{&link.Welcome{AgentId: ids.AgentID("a1").Proto()}}, "lends 10 1000")
	return a
}

// step returns the amounts, statuses and exits of executors that the core sends after an event, which comes a second after the last.
func (a *lendingAgent) step(ev Event) (sent []string) {
	a.now = a.now.Add(time.Second)
	for _, e := range a.core.Step(a.now, ev) {
		if l, ok := e.(Launch); ok {
			a.last = l.Container
		}
		s, _ := e.(Send)
		switch m := s.Message.GetMessage().(type) {
		case *link.FromAgent_Oversubscribed:
			r := resourcesOf(m.Oversubscribed.GetResources()).Revocable()
			sent = append(sent, fmt.Sprint("lends ", r.Total("cpus"), " ", r.Total("mem")))
		case *link.FromAgent_ExecutorExited:
			sent = append(sent, "executor exited")
		case *link.FromAgent_StatusUpdate:
			status := m.StatusUpdate.GetStatus()
			sent = append(sent, status.GetState().String())
			sent = append(sent, a.step(Message{&link.FromMaster{Message: &link.FromMaster_Acknowledge{Acknowledge: &link.Acknowledge{
				FrameworkId: m.StatusUpdate.GetFrameworkId(), TaskId: status.GetTaskId(), Uuid: status.GetUuid(),
			}}}})...)
		}
	}
	if err := a.core.Check(); err != nil {
		a.t.Fatal(err)
	}
	return sent
}

func (a *lendingAgent) expect(ev Event, want ...string) {
	a.t.Helper()
	if got := a.step(ev); !slices.Equal(got, want) {
		a.t.Fatalf("after %T, the agent sent %q, want %q", ev, got, want)
	}
}

// idle lets the newest container use 1 CPU and 100 MiB for ten minutes.
func (a *lendingAgent) idle() {
	for range 600 {
		a.step(Sampled{revocable.Sample{Tasks: map[string]revocable.Usage{string(a.last): {CPUMilli: 1000, MemBytes: 100 << 20}}}})
	}
}

func launchOf(id, size string) *link.RunTask {
	return &link.RunTask{
		Framework: &v1.FrameworkInfo{
			Id:           ids.FrameworkID("f").Proto(),
			Capabilities: []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_PARTITION_AWARE.Enum()}},
		},
		Task: &v1.TaskInfo{
			TaskId: ids.TaskID(id).Proto(), AgentId: ids.AgentID("a1").Proto(), Command: &v1.CommandInfo{Value: new("x")},
			Resources: resources.MustParse(size).Proto(),
		},
	}
}

func TestLendingFollowsTasks(t *testing.T) {
	a := newLendingAgent(t)
	a.expect(runTask(launchOf("reserved", "cpus(db):4;mem(db):400")), "TASK_STARTING")
	a.expect(runTask(launchOf("owner", "cpus:4;mem:400")), "lends 6 600", "TASK_STARTING")
	a.step(Launched{Container: a.last})
	if a.idle(); !a.core.Revocable().Equal(resources.MustParse("cpus{REV}:8;mem{REV}:800")) {
		t.Fatalf("beside an idle owner, the agent lends %v", a.core.Revocable())
	}
	a.expect(Message{&link.FromMaster{Message: &link.FromMaster_ResizeTask{ResizeTask: &link.ResizeTask{
		FrameworkId: ids.FrameworkID("f").Proto(), TaskId: ids.TaskID("owner").Proto(), Resources: resources.MustParse("cpus:4;mem:500").Proto(),
	}}}}, "lends 8 500")
}

func TestLearnedSizeCountsForLife(t *testing.T) {
	for learned, want := range map[string]string{"true": "cpus{REV}:10;mem{REV}:1000", "": "cpus{REV}:13;mem{REV}:1300"} {
		a, m := newLendingAgent(t), launchOf("borrower", "cpus{REV}:5;mem{REV}:500")
		m.Task.Labels = &v1.Labels{Labels: []*v1.Label{{Key: new(labels.LearnedSize), Value: &learned}}}
		a.step(runTask(m))
		a.step(Launched{Container: a.last})
		if a.idle(); !a.core.Revocable().Equal(resources.MustParse(want)) {
			t.Errorf("learned %q: the agent lends %v, want %s", learned, a.core.Revocable(), want)
		}
	}
}

// An agent that lends by stated sizes starts an owner at once, and stops as few of the youngest borrowers as it can.
func TestOwnerStopsBorrowers(t *testing.T) {
	a, in := newAgentThatLends(t, true /* statedOnly */), map[string]ids.ContainerID{}
	for _, id := range []string{"old", "young", "starting"} {
		a.expect(runTask(launchOf(id, "cpus{REV}:3;mem{REV}:300")), "TASK_STARTING")
		if in[id] = a.last; id != "starting" {
			a.step(Launched{Container: a.last})
		}
	}
	a.idle()
	a.expect(runTask(launchOf("more", "cpus{REV}:1.01;mem{REV}:32")), "TASK_DROPPED")
	a.expect(runTask(launchOf("fits", "cpus:1;mem:32")), "lends 9 968", "TASK_STARTING")
	a.expect(runTask(launchOf("owner", "cpus:1;mem:400")), "lends 8 568", "TASK_STARTING")
	a.step(Tick{})
	for id, want := range map[string]task.State{"old": task.Running, "young": task.Killing, "starting": task.Aborting} {
		if got := a.core.taskIn(in[id]).life.State(); got != want {
			t.Errorf("the borrower %q is %v, want %v", id, got, want)
		}
	}
	a.expect(Exited{Container: in["young"], Exit: task.Exited{Code: 137}}, "TASK_GONE")
	if !a.core.WasPreempted(in["young"]) {
		t.Error("its end is no preemption")
	}
	a.expect(LaunchFailed{Container: in["starting"], Err: context.Canceled}, "TASK_GONE")
	if got := a.core.taskIn(in["old"]).life.State(); got != task.Running {
		t.Errorf("the oldest borrower is %v", got)
	}
}

// The lower amount must reach the master before a status that frees a borrower's size.
func TestAmountPrecedesStatus(t *testing.T) {
	a := newLendingAgent(t)
	a.expect(runTask(launchOf("borrower", "cpus{REV}:5;mem{REV}:500")), "TASK_STARTING")
	a.step(Launched{Container: a.last})
	a.idle()
	borrower := a.last
	// Each step below comes too soon after the one before for an ordinary report.
	a.step(runTask(launchOf("first", "cpus:1;mem:100")))
	a.now = a.now.Add(-2 * time.Second)
	a.core.Step(a.now.Add(time.Second/2), runTask(launchOf("second", "cpus:2;mem:200")))
	a.expect(runTask(launchOf("late", "cpus{REV}:6;mem{REV}:100")), "lends 10 1000", "TASK_DROPPED")
	a.now = a.now.Add(-time.Second)
	a.expect(Exited{Container: borrower}, "lends 7 700", "TASK_FINISHED")
}

func TestExecutorsAndGroupsAreDropped(t *testing.T) {
	executor := &v1.ExecutorInfo{ExecutorId: ids.ExecutorID("x").Proto(), Resources: resources.MustParse("cpus{REV}:3;mem{REV}:32").Proto()}
	first, second := launchOf("first", "cpus{REV}:4;mem{REV}:32"), launchOf("second", "cpus{REV}:4;mem{REV}:32")
	a := newLendingAgent(t)
	a.expect(Message{&link.FromMaster{Message: &link.FromMaster_RunTaskGroup{RunTaskGroup: &link.RunTaskGroup{
		Framework: first.Framework, Executor: executor, Group: &v1.TaskGroupInfo{Tasks: []*v1.TaskInfo{first.Task, second.Task}},
	}}}}, "TASK_DROPPED", "TASK_DROPPED", "executor exited")

	custom := launchOf("custom", "cpus{REV}:8;mem{REV}:32")
	executor.Command, custom.Task.Command, custom.Task.Executor = custom.Task.Command, nil, executor
	a.expect(runTask(custom), "TASK_DROPPED", "executor exited")
	if a.last != "" || len(a.core.lender.sums) > 0 {
		t.Errorf("the agent launched %q, and still counts %v", a.last, a.core.lender.sums)
	}
}

func TestStarvedAtTimeLimit(t *testing.T) {
	for _, tc := range []struct {
		size   string
		waited time.Duration
		want   string
	}{
		{"cpus{REV}:1;mem{REV}:32", 30 * time.Second, "TASK_GONE"},
		{"cpus{REV}:1;mem{REV}:32", time.Second, "TASK_FAILED"},
		{"cpus:1;mem:32", 30 * time.Second, "TASK_FAILED"},
	} {
		a, m := newLendingAgent(t), launchOf("job", tc.size)
		m.Task.MaxCompletionTime = &v1.DurationInfo{Nanoseconds: new(int64(time.Minute))}
		a.step(runTask(m))
		a.step(Launched{Container: a.last})
		a.now = a.now.Add(time.Minute)
		a.step(Tick{})
		if sent := a.step(Exited{Container: a.last, Exit: task.Exited{Code: 137, CPUWaits: tc.waited}}); !slices.Contains(sent, tc.want) {
			t.Errorf("%+v: the agent sent %q", tc, sent)
		}
		last := a.core.taskIn(a.last).statuses[2]
		if preempted := isPreempted(last.Reason) && strings.Contains(last.GetMessage(), "waited 30s"); preempted != (tc.want == "TASK_GONE") {
			t.Errorf("%+v: got %v", tc, last)
		}
	}
}

// The kernel's kill of a borrowing executor is a preemption of its tasks, and so is the agent's.
func TestPreemptedExecutor(t *testing.T) {
	for _, byKernel := range []bool{true, false} {
		a, m := newLendingAgent(t), launchOf("job", "cpus{REV}:1;mem{REV}:32")
		m.Task.Executor = &v1.ExecutorInfo{ExecutorId: ids.ExecutorID("x").Proto(), Command: m.Task.Command, Resources: m.Task.Resources}
		m.Task.Command = nil
		a.core.cfg.ExecutorRegistrationTimeout = time.Hour
		a.step(runTask(m))
		a.step(Launched{Container: a.last})
		exit := task.Exited{Code: 137}
		if byKernel {
			exit.Limitation = &isolator.Limitation{Cause: isolator.CauseNodeMemory}
		} else {
			a.step(Evict{Container: a.last, End: task.End{Reason: v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum()}})
		}
		a.expect(Exited{Container: a.last, Exit: exit}, "TASK_GONE")
	}
}
