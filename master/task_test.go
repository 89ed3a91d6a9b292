package master_test

// These tests follow tasks through a real master, including failures of agents and frameworks. They
// use a fake scheduler and a fake agent over loopback. On both, next waits for a message from the
// master, and returns nil once the stream has ended.

import (
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/codec"
	v1 "mezzo/api/mesos/v1"
	masterapi "mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/api/wire/usage"
	"mezzo/internal/testenv"
	"mezzo/master"
)

// TestTask checks the life cycle of a task in both encodings: offer, launch, status updates,
// acknowledgements and completion.
func TestTask(t *testing.T) {
	for _, c := range []codec.Codec{codec.JSON, codec.Protobuf} {
		t.Run(c.ContentType(), func(t *testing.T) { runTask(t, c) })
	}
}

func runTask(t *testing.T, c codec.Codec) {
	m := startMaster(t, nil)
	a := registerAgent(t, m, "a1", "cpus:4;mem:4096;ports:[31000-31009]")
	s := subscribe(t, m, c, &v1.FrameworkInfo{})
	offer := s.offer()
	// A framework without capabilities gets cpus, mem and ports in the legacy format, with a role
	// field and no allocation info. The agent always receives the allocation info.
	if offer.AllocationInfo != nil || len(offer.GetResources()) != 3 || offer.GetResources()[0].GetRole() != "*" {
		t.Errorf("unexpected offer to a framework without MULTI_ROLE: %v", offer)
	}
	if path := offer.GetUrl().GetPath(); path != "/slave(1)" {
		t.Errorf("the agent's URL has the path %q, want /slave(1) as in Mesos", path)
	}
	s.launch(offer, "t1", "cpus:1;mem:64")
	run := a.next().GetRunTask()
	if run.GetTask().GetTaskId().GetValue() != "t1" || !proto.Equal(run.GetFramework().GetId(), s.id) ||
		run.GetTask().GetResources()[0].GetAllocationInfo().GetRole() != "*" {
		t.Errorf("the agent received %v", run)
	}
	if left := s.offer(); left.GetResources()[0].GetScalar().GetValue() != 3 {
		t.Errorf("the next offer contains %v, want 3 cpus", left.GetResources())
	}
	for _, state := range []v1.TaskState{v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_FINISHED} {
		a.update(s.id, "t1", state)
		got := s.awaitState("t1", state)
		if got.GetAgentId().GetValue() != a.id.GetValue() || got.GetExecutorId().GetValue() != "t1" {
			t.Errorf("status is %v, want the agent's ID, and the task's ID as the executor ID", got)
		}
		s.acknowledge(got)
		if ack := a.next().GetAcknowledge(); string(ack.GetUuid()) != string(got.GetUuid()) {
			t.Errorf("acknowledgement %v does not match update %v", ack, got)
		}
	}
	tasks := getState(t, m).GetGetTasks()
	if len(tasks.GetTasks()) != 0 || len(tasks.GetCompletedTasks()) != 1 || len(tasks.GetCompletedTasks()[0].GetStatuses()) != 3 {
		t.Errorf("got %v, want only one completed task with three statuses", tasks)
	}
}

// TestTaskLargerThanOffer checks that a task larger than its offer fails with TASK_ERROR, and that the
// resources are offered again.
func TestTaskLargerThanOffer(t *testing.T) {
	m := startMaster(t, nil)
	a := registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.JSON, &v1.FrameworkInfo{})
	s.launch(s.offer(), "big", "cpus:5")
	if got := s.awaitState("big", v1.TaskState_TASK_ERROR); got.GetReason() != v1.TaskStatus_REASON_TASK_INVALID ||
		!strings.Contains(got.GetMessage(), "cpus") {
		t.Errorf("status is %v", got)
	}
	s.launch(s.offer(), "fits", "cpus:4")
	if run := a.next().GetRunTask(); run.GetTask().GetTaskId().GetValue() != "fits" {
		t.Errorf("the agent received %v", run)
	}
}

// TestSchedulerFailover checks that a second scheduler with the same framework ID replaces the
// first, and that the ID cannot subscribe again after TEARDOWN.
func TestSchedulerFailover(t *testing.T) {
	m := startMaster(t, nil)
	registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{})
	s.offer()

	// The second scheduler takes over. The first gets an ERROR, and its stream ID becomes invalid.
	second := subscribe(t, m, codec.JSON, &v1.FrameworkInfo{Id: s.id})
	if text := s.await(scheduler.Event_ERROR).GetError().GetMessage(); text != "Framework failed over" {
		t.Errorf("the old stream received %q", text)
	}
	if ev := s.next(); ev != nil {
		t.Errorf("the old stream received %v after the ERROR", ev)
	}
	if got := s.call(&scheduler.Call{Type: scheduler.Call_REVIVE.Enum()}); got != http.StatusBadRequest {
		t.Errorf("call with the old stream ID: status %d, want 400", got)
	}

	// The resources are offered to the second scheduler, which then tears the framework down.
	second.offer()
	second.mustCall(&scheduler.Call{Type: scheduler.Call_TEARDOWN.Enum()})
	if ev := second.next(); ev != nil {
		t.Errorf("received %v after TEARDOWN", ev)
	}
	again := openScheduler(t, m, codec.JSON, &v1.FrameworkInfo{Id: s.id})
	if text := again.await(scheduler.Event_ERROR).GetError().GetMessage(); !strings.Contains(text, "removed") {
		t.Errorf("a removed framework received %q", text)
	}
}

// TestAgentReregisters checks that a disconnected agent's offer is rescinded, and that the agent can
// reregister with its ID and its task.
func TestAgentReregisters(t *testing.T) {
	m := startMaster(t, nil)
	a := registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.JSON, &v1.FrameworkInfo{})
	s.launch(s.offer(), "t1", "cpus:1")
	run := a.next().GetRunTask()
	s.offer()                // the rest of the agent; left outstanding
	_ = a.stream.CloseSend() // disconnects the agent
	s.await(scheduler.Event_RESCIND)

	// Reregister on a new connection, and check that the task's updates still reach the framework.
	hello := newHello(t, "a1", "cpus:4;mem:4096")
	hello.Agent.Id = a.id
	hello.Frameworks = []*v1.FrameworkInfo{run.GetFramework()}
	hello.Tasks = []*v1.Task{{
		Name: proto.String("t1"), TaskId: run.GetTask().GetTaskId(), AgentId: a.id, FrameworkId: s.id,
		State: v1.TaskState_TASK_RUNNING.Enum(), Resources: run.GetTask().GetResources(),
	}}
	b := attachAgent(t, m, hello)
	if got := b.next().GetWelcome().GetAgentId(); !proto.Equal(got, a.id) {
		t.Errorf("reregistered with ID %v, want %v", got, a.id)
	}
	b.update(s.id, "t1", v1.TaskState_TASK_RUNNING)
	s.awaitState("t1", v1.TaskState_TASK_RUNNING)
}

// TestInvalidAgentMessages checks that an invalid or missing Hello is rejected with the right gRPC
// code, and that meaningless messages do not disconnect a registered agent.
func TestInvalidAgentMessages(t *testing.T) {
	m := startMaster(t, nil)
	good := registerAgent(t, m, "good", "cpus:4;mem:4096")
	for name, row := range map[string]struct {
		hello *link.Hello
		code  codes.Code
	}{
		"negative resources": {&link.Hello{Agent: &v1.AgentInfo{Hostname: proto.String("x"), Resources: []*v1.Resource{{
			Name: proto.String("cpus"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: proto.Float64(-1)},
		}}}}, codes.InvalidArgument},
		"another agent's ID": {&link.Hello{Agent: &v1.AgentInfo{Hostname: proto.String("x"), Id: good.id}}, codes.FailedPrecondition},
	} {
		a := attachAgent(t, m, row.hello)
		for a.next() != nil { // wait for the stream to end, which sets a.err
		}
		if status.Code(a.err) != row.code {
			t.Errorf("%s: %v, want %v", name, a.err, row.code)
		}
	}
	noHello := attachAgent(t, m, nil)
	noHello.send(&link.FromAgent{Message: &link.FromAgent_Pong{Pong: &link.Pong{}}})
	if noHello.next() != nil || status.Code(noHello.err) != codes.InvalidArgument {
		t.Errorf("an agent without a Hello received %v", noHello.err)
	}

	// Send an update for an unknown framework, and an empty message.
	good.update(&v1.FrameworkID{Value: proto.String("nobody")}, "t", v1.TaskState_TASK_RUNNING)
	good.send(&link.FromAgent{})
	if agents := getState(t, m).GetGetAgents().GetAgents(); len(agents) != 1 || !agents[0].GetActive() {
		t.Errorf("agents are %v, want one active agent", agents)
	}
}

// TestUsageAndKill checks that reported usage appears in GET_USAGE and /usage, that an operator can
// kill a task, and that the task's last usage remains available afterwards.
func TestUsageAndKill(t *testing.T) {
	m := startMaster(t, nil)
	a := registerAgent(t, m, "a1", "cpus:4;mem:4096")
	s := subscribe(t, m, codec.JSON, &v1.FrameworkInfo{})
	s.launch(s.offer(), "t1", "cpus:1;mem:64")
	task := a.next().GetRunTask().GetTask().GetTaskId()
	a.send(&link.FromAgent{Message: &link.FromAgent_Usage{Usage: &link.Usage{
		Node:       &usage.NodeUsage{Cpu: &usage.CPU{RateCpus: proto.Float64(0.5)}},
		Containers: []*usage.ContainerUsage{{FrameworkId: s.id, TaskId: task, Cpu: &usage.CPU{RateCpus: proto.Float64(0.25)}}},
	}}})
	testenv.Until(t, "the usage to arrive", func() bool { return clusterUsage(t, m).GetTasks()[0].GetUsed() != nil })
	u := clusterUsage(t, m)
	if got := u.GetAgents()[0].GetUsed().GetCpu().GetRateCpus(); got != 0.5 {
		t.Errorf("the agent uses %v CPUs, want 0.5", got)
	}
	if got := u.GetTasks()[0]; got.GetUsed().GetCpu().GetRateCpus() != 0.25 || len(got.GetAllocated()) != 2 { // cpus and mem
		t.Errorf("task usage is %v, want 0.25 CPUs", got)
	}
	if code, body := fetch(t, m, "/usage"); code != http.StatusOK || !strings.Contains(body, `"rate_cpus":0.25`) {
		t.Errorf("/usage: %d %s", code, body)
	}

	// Kill the task as an operator.
	_, code := callOperator(t, m, &masterapi.Call{
		Type: masterapi.Call_KILL_TASK.Enum(), KillTask: &masterapi.Call_KillTask{FrameworkId: s.id, TaskId: task},
	})
	if code != http.StatusAccepted {
		t.Errorf("kill: %d", code)
	}
	if kill := a.next().GetKillTask(); kill.GetTaskId().GetValue() != "t1" {
		t.Errorf("the agent received %v", kill)
	}
	a.update(s.id, "t1", v1.TaskState_TASK_KILLED)
	s.acknowledge(s.awaitState("t1", v1.TaskState_TASK_KILLED))
	if got := clusterUsage(t, m).GetTasks()[0]; got.GetState() != v1.TaskState_TASK_KILLED || got.GetUsed() == nil {
		t.Errorf("usage of the killed task: %v", got)
	}
	testenv.Until(t, "the orchestrator no longer reads the usage of the completed task", func() bool {
		tasks, err := m.Usage()
		return err == nil && len(tasks) == 0
	})
}

func clusterUsage(t *testing.T, m *master.Master) *usage.Cluster {
	t.Helper()
	out, _ := callOperator(t, m, &masterapi.Call{Type: masterapi.Call_GET_USAGE.Enum()})
	return out.GetGetUsage()
}

// TestMultiRoleOffers checks that offers to a framework with MULTI_ROLE and RESERVATION_REFINEMENT
// carry allocation info and omit the legacy reservation fields.
func TestMultiRoleOffers(t *testing.T) {
	m := startMaster(t, nil)
	registerAgent(t, m, "a1", "cpus:4;mem:4096;cpus(eng):2")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{
		User: proto.String("u"), Name: proto.String("n"), Roles: []string{"eng"},
		Capabilities: []*v1.FrameworkInfo_Capability{
			{Type: v1.FrameworkInfo_Capability_MULTI_ROLE.Enum()}, {Type: v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT.Enum()},
		},
	})
	o := s.offer()
	if o.GetAllocationInfo().GetRole() != "eng" || o.GetResources()[0].GetAllocationInfo().GetRole() != "eng" {
		t.Errorf("offer is %v", o)
	}
	for _, r := range o.GetResources() {
		if r.Role != nil || r.Reservation != nil {
			t.Errorf("%v is in the legacy format", r)
		}
	}
}
