package workload_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/reasons"
	"mezzo/internal/testenv"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

var now = time.Unix(1000, 0)

func framework(id string, capabilities ...v1.FrameworkInfo_Capability_Type) *v1.FrameworkInfo {
	info := &v1.FrameworkInfo{Id: ids.FrameworkID(id).Proto()}
	for _, c := range capabilities {
		info.Capabilities = append(info.Capabilities, &v1.FrameworkInfo_Capability{Type: c.Enum()})
	}
	return info
}

// task returns a new task in TASK_STAGING that uses one CPU.
func task(f ids.FrameworkID, agentID ids.AgentID, id ids.TaskID) *workload.Task {
	info := &v1.TaskInfo{Name: proto.String("n"), TaskId: id.Proto(), AgentId: agentID.Proto()}
	return workload.NewTask(f, info, bounds.SizeOf(info), resources.MustParse("cpus:1"))
}

func status(state v1.TaskState, uuid string) *v1.TaskStatus {
	s := &v1.TaskStatus{State: state.Enum()}
	if uuid != "" {
		s.Uuid = []byte(uuid)
	}
	return s
}

// TestUpdates checks that a task frees its resources as soon as the agent reports a terminal state,
// but is completed only when the framework acknowledges the terminal update.
func TestUpdates(t *testing.T) {
	tracker, a := workload.New(workload.Config{MaxCompleted: 1}), &workload.Agent{}
	f := tracker.AddFramework(framework("f"))
	tracker.AddAgent("a", a)
	tracker.Add(task("f", "a", "t"))
	if got := a.Used().String(); got != "cpus:1" {
		t.Fatalf("a new task uses %s, want cpus:1", got)
	}
	running := status(v1.TaskState_TASK_RUNNING, "1")
	finished := status(v1.TaskState_TASK_FINISHED, "2")
	running.TaskId, finished.TaskId = ids.TaskID("t").Proto(), ids.TaskID("t").Proto()

	// The agent delivers the RUNNING update, and adds that its newest status is already FINISHED. That
	// frees the resources, and watchers must be notified of the new state.
	if c := tracker.Update(f.Task("t"), running, finished); !c.Frees() || !c.ShouldNotify() || !a.Used().IsEmpty() {
		t.Fatalf("task ended: Frees=%t, ShouldNotify=%t, Used=%v, want true, true and empty", c.Frees(), c.ShouldNotify(), a.Used())
	}
	if tracker.Acknowledge(a, "f", "t", running.Uuid) {
		t.Error("Acknowledge accepted an update that was never forwarded")
	}
	// Forward records that the update was sent to the framework, which may then acknowledge it.
	tracker.Forward(now, f, a, running)
	if !tracker.Acknowledge(a, "f", "t", running.Uuid) {
		t.Error("the acknowledgement of RUNNING was rejected")
	}
	if f.Task("t") == nil {
		t.Error("the acknowledgement of RUNNING completed the task")
	}
	// Only now does the agent send the terminal update itself.
	if c := tracker.Update(f.Task("t"), finished, finished); c.Frees() {
		t.Error("the resources were freed twice")
	}
	tracker.Forward(now, f, a, finished)
	if !tracker.Acknowledge(a, "f", "t", finished.Uuid) {
		t.Error("the acknowledgement of FINISHED was rejected")
	}
	if f.Task("t") != nil || len(f.Completed()) != 1 {
		t.Error("the acknowledgement of FINISHED did not complete the task")
	}
	if err := tracker.Check(); err != nil {
		t.Error(err)
	}
}

// TestUnreachable checks the statuses for tasks whose agent becomes unreachable and is then marked
// gone. A PARTITION_AWARE framework is sent both states. Any other framework is sent TASK_LOST, and
// only once.
func TestUnreachable(t *testing.T) {
	tracker := workload.New(workload.Config{MaxCompleted: 9, MaxUnreachable: 9})
	a := &workload.Agent{}
	tracker.AddAgent("a", a)
	tracker.AddFramework(framework("aware", v1.FrameworkInfo_Capability_PARTITION_AWARE))
	tracker.AddFramework(framework("old"))
	tracker.Add(task("aware", "a", "t"))
	tracker.Add(task("old", "a", "t"))
	var got []string // for each change: the framework, the state, and whether the status is sent
	for _, task := range a.Tasks() {
		c := tracker.MarkUnreachable(now, task, "agent timed out")
		got = append(got, fmt.Sprintf("%s %v %t", c.After.Framework, c.Status.GetState(), c.Send))
	}
	tracker.RemoveAgent(a)
	for _, c := range tracker.EndUnreachable(now, "a", workload.Outcome{State: v1.TaskState_TASK_GONE_BY_OPERATOR, Message: "agent is gone"}) {
		got = append(got, fmt.Sprintf("%s %v %t", c.After.Framework, c.Status.GetState(), c.Send))
	}
	want := "aware TASK_UNREACHABLE true, old TASK_LOST true, aware TASK_GONE_BY_OPERATOR true, old TASK_LOST false"
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("got  %s\nwant %s", text, want)
	}
	if err := tracker.Check(); err != nil {
		t.Error(err)
	}
}

// TestReconcile checks how the reconciliation status of an unknown task depends on the state of its
// agent.
func TestReconcile(t *testing.T) {
	tracker := workload.New(workload.Config{})
	f := tracker.AddFramework(framework("f", v1.FrameworkInfo_Capability_PARTITION_AWARE))
	for _, c := range []struct {
		agent     roster.State
		mayReport bool // The agent may still reregister with the task.
		want      string
	}{
		{roster.Registered, false, "TASK_GONE"},
		{roster.Unreachable, false, "TASK_UNREACHABLE"},
		{roster.Gone, false, "TASK_GONE_BY_OPERATOR"},
		{roster.Recovered, true, ""}, // no status yet
		{roster.Unknown, false, "TASK_UNKNOWN"},
	} {
		find := func(ids.AgentID) (roster.Agent, bool, bool) { return roster.Agent{State: c.agent}, c.mayReport, false }
		got := ""
		for _, s := range f.Reconcile(now, []*scheduler.Call_Reconcile_Task{{TaskId: ids.TaskID("t").Proto()}}, find) {
			got += s.GetState().String()
		}
		if got != c.want {
			t.Errorf("agent in state %v, mayReport=%t: %q, want %q", c.agent, c.mayReport, got, c.want)
		}
	}
}

// TestReconcileAfterShutdown checks that an answer which overtakes the agent's update costs a job no retry.
func TestReconcileAfterShutdown(t *testing.T) {
	tracker := workload.New(workload.Config{})
	f := tracker.AddFramework(framework("f"))
	tracker.AddAgent("a", &workload.Agent{})
	tracker.Add(task("f", "a", "t"))
	gone := status(v1.TaskState_TASK_GONE, "1")
	gone.Labels = labels.WithExitCode(143)
	labels.AddReason(gone, reasons.MachineShutdown)
	tracker.Update(f.Task("t"), gone, gone)
	if s := f.Reconcile(now, nil, nil)[0]; labels.ReasonOf(s) != reasons.MachineShutdown {
		t.Errorf("got %v, want the reason code of the agent's update", s)
	}
}

// TestReconcileEndedTask checks that reconciliation reports the end of a task only together with its exit code and
// message. A framework acts on the first terminal status that it gets.
func TestReconcileEndedTask(t *testing.T) {
	tracker, a := workload.New(workload.Config{}), &workload.Agent{}
	f := tracker.AddFramework(framework("f"))
	tracker.AddAgent("a", a)
	tracker.Add(task("f", "a", "t"))
	running, failed := status(v1.TaskState_TASK_RUNNING, "1"), status(v1.TaskState_TASK_FAILED, "2")
	failed.Labels, failed.Message = labels.WithExitCode(3), proto.String("Command exited with status 3")
	used := labels.Totals{CPU: 7, PeakMemBytes: 9}
	labels.AddUsed(failed, used)
	times := labels.Times{Arrived: time.Unix(1, 0), Ended: time.Unix(6, 0)}
	labels.AddTimes(failed, times)

	// The framework is disconnected, so the master forwards no update.
	tracker.Update(f.Task("t"), running, failed)
	if s := f.Reconcile(now, nil, nil)[0]; s.GetState() != v1.TaskState_TASK_RUNNING {
		t.Errorf("before the master has the terminal update: got %v, want TASK_RUNNING", s)
	}
	tracker.Update(f.Task("t"), failed, failed)
	s := f.Reconcile(now, nil, nil)[0]
	code, _ := labels.ExitCodeOf(s.GetLabels())
	if s.GetState() != v1.TaskState_TASK_FAILED || code != 3 || !strings.HasSuffix(s.GetMessage(), failed.GetMessage()) {
		t.Errorf("got %v, want the state, exit code and message of %v", s, failed)
	}
	if got, _ := labels.TimesOf(s.GetLabels()); got != times {
		t.Errorf("got the times %v, want %v", got, times)
	}
	if got, _ := labels.UsedOf(s.GetLabels()); got != used {
		t.Errorf("got the usage %v, want %v", got, used)
	}
}

// TestRandomHistories applies random operations to a Tracker with small limits, and checks its
// invariants after each operation.
func TestRandomHistories(t *testing.T) {
	testenv.Costly(t)
	states := []v1.TaskState{v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_FAILED}
	rapid.Check(t, func(t *rapid.T) {
		tracker := workload.New(workload.Config{MaxCompleted: 2, MaxUnreachable: 2, MaxMemory: 5 << 10}) // room for four tasks of just over 1 KiB
		frameworks := map[ids.FrameworkID]*workload.Framework{}
		agents := map[ids.AgentID]*workload.Agent{}
		// pick draws a framework and an agent, and adds them to the tracker if necessary. It also
		// returns a new task for them, which it does not add.
		pick := func(t *rapid.T) (*workload.Framework, *workload.Agent, *workload.Task) {
			f := ids.FrameworkID(rapid.SampledFrom([]string{"f1", "f2"}).Draw(t, "framework"))
			a := ids.AgentID(rapid.SampledFrom([]string{"a1", "a2"}).Draw(t, "agent"))
			if frameworks[f] == nil {
				frameworks[f] = tracker.AddFramework(framework(string(f)))
			}
			if agents[a] == nil {
				agents[a] = &workload.Agent{}
				tracker.AddAgent(a, agents[a])
			}
			return frameworks[f], agents[a], task(f, a, ids.TaskID(rapid.SampledFrom([]string{"t1", "t2", "t3"}).Draw(t, "task")))
		}
		// withKnownTask returns an action that draws a task ID and calls change if that task exists.
		withKnownTask := func(change func(*rapid.T, *workload.Task)) func(*rapid.T) {
			return func(t *rapid.T) {
				if f, _, drawn := pick(t); f.Task(drawn.ID) != nil {
					change(t, f.Task(drawn.ID))
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				if f, _, task := pick(t); f.Task(task.ID) == nil {
					tracker.Add(task)
				}
			},
			"toggle executor": func(t *rapid.T) {
				f, a, drawn := pick(t)
				if x := a.Executor(drawn.Framework, "x"); x != nil {
					tracker.RemoveExecutor(x)
					return
				}
				x := &workload.Executor{ID: "x", Framework: drawn.Framework, Agent: drawn.Agent, Resources: resources.MustParse("mem:1")}
				x.Size.Bytes = 7
				tracker.AddExecutor(x)
				if f.IsIdle() {
					t.Fatal("a framework with an executor is idle")
				}
			},
			"update": withKnownTask(func(t *rapid.T, task *workload.Task) {
				s := status(rapid.SampledFrom(states).Draw(t, "state"), "uuid")
				tracker.Update(task, s, s)
			}),
			"kill": withKnownTask(func(t *rapid.T, task *workload.Task) { agents[task.Agent].Kill(task, workload.Kill{}) }),
			"complete": withKnownTask(func(t *rapid.T, task *workload.Task) {
				if task.Ended() {
					tracker.Complete(task)
				}
			}),
			"task not reported": withKnownTask(func(t *rapid.T, task *workload.Task) { tracker.EndMissing(now, task) }),
			"agent unreachable": func(t *rapid.T) {
				_, a, drawn := pick(t)
				for _, task := range a.Tasks() {
					tracker.MarkUnreachable(now, task, "agent timed out")
				}
				for _, x := range a.Executors() {
					tracker.RemoveExecutor(x)
				}
				tracker.RemoveAgent(a)
				delete(agents, drawn.Agent)
				if !a.Used().IsEmpty() {
					t.Fatalf("an agent without tasks uses %v", a.Used())
				}
			},
			"end unreachable tasks": func(t *rapid.T) {
				if _, _, drawn := pick(t); !agents[drawn.Agent].HasTasks() {
					tracker.EndUnreachable(now, drawn.Agent, workload.Outcome{State: v1.TaskState_TASK_GONE, Message: "agent is gone"})
				}
			},
			"remove framework": func(t *rapid.T) {
				f, _, drawn := pick(t)
				for _, a := range agents {
					for _, x := range a.ExecutorsOf(drawn.Framework) {
						tracker.RemoveExecutor(x)
					}
				}
				tracker.RemoveFramework(now, f)
				tracker.Forget(f)
				delete(frameworks, drawn.Framework)
			},
			// rapid runs the action with the empty name after every other action.
			"": func(t *rapid.T) {
				if err := tracker.Check(); err != nil {
					t.Fatal(err)
				}
			},
		})
	})
}

// TestSameSize checks that equal amounts from different reservations are different sizes. An agent has such a task if it missed
// two resizes, of which one freed unreserved CPUs and the other took reserved ones.
func TestSameSize(t *testing.T) {
	a, b := task("f", "a", "t"), task("f", "a", "t")
	if !workload.SameSize(a, b) {
		t.Error("two equal tasks differ")
	}
	if b.Resources = resources.MustParse("cpus:0.5;cpus(eng):0.5"); workload.SameSize(a, b) {
		t.Error("reserved CPUs count as unreserved ones")
	}
}

// TestReconcileRepeatsLittle checks that a call can't multiply a task's long message by naming the task many times.
func TestReconcileRepeatsLittle(t *testing.T) {
	tracker, a := workload.New(workload.Config{MaxCompleted: 1}), &workload.Agent{}
	f := tracker.AddFramework(framework("f"))
	tracker.AddAgent("a", a)
	tracker.Add(task("f", "a", "t"))
	failed := status(v1.TaskState_TASK_FAILED, "1")
	failed.TaskId, failed.Message = ids.TaskID("t").Proto(), proto.String(strings.Repeat("x", 60_000))
	tracker.Update(f.Task("t"), failed, failed)
	tracker.Forward(now, f, a, failed)
	named := &scheduler.Call_Reconcile_Task{TaskId: failed.TaskId}
	got := f.Reconcile(now, []*scheduler.Call_Reconcile_Task{named, named, named}, nil)
	if len(got) != 1 {
		t.Errorf("got %d statuses of one task", len(got))
	}
	if n := len(got[0].GetMessage()); n < 1000 || n > 5000 {
		t.Errorf("the message has %d bytes, want its beginning", n)
	}
}

// TestOldExecutorIsInTheWay checks that a stalled gang sees an executor, which may never end although its tasks do.
func TestOldExecutorIsInTheWay(t *testing.T) {
	tracker, a := workload.New(workload.Config{}), &workload.Agent{}
	tracker.AddFramework(framework("f"))
	tracker.AddAgent("a", a)
	tracker.AddExecutor(&workload.Executor{ID: "old", Framework: "f", Agent: "a", Resources: resources.MustParse("cpus:1")})
	young := &workload.Executor{ID: "young", Framework: "f", Agent: "a", Resources: resources.MustParse("cpus:2")}
	young.Launched = now.Add(time.Second)
	tracker.AddExecutor(young)
	if got, _ := a.LaunchedBefore(now); got.String() != "cpus:1" {
		t.Errorf("got %q, want the CPU of the old executor", got)
	}
}

// TestAnswerRepeatsShimFault checks that a framework that reconciles learns of a stuck or dead shim.
func TestAnswerRepeatsShimFault(t *testing.T) {
	for state, fault := range map[v1.TaskState]labels.ShimFault{v1.TaskState_TASK_RUNNING: "4711", v1.TaskState_TASK_FAILED: labels.DeadShim} {
		f := workload.New(workload.Config{}).AddFramework(framework("f"))
		known, last := task("f", "a", "t"), status(state, "")
		labels.SetShimFault(last, fault)
		known.State, known.Statuses = state, []*v1.TaskStatus{last}
		if got := f.StateOf(time.Time{}, known, v1.TaskStatus_REASON_RECONCILIATION, ""); labels.ShimFaultOf(got) != fault {
			t.Errorf("got %v, want the fault %q", got, fault)
		}
	}
}
