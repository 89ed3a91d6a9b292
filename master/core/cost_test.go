package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/bounds/boundstest"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/internal/testenv"
	"mezzo/master/core"
)

// largeState is a framework with many tasks on one agent. The tasks use different reservations, ports that are not adjacent, and
// one shared volume.
type largeState struct {
	*limitsFixture
	size  int // the number of reservations; there are twice as many tasks
	tasks []*v1.TaskInfo
	hello *link.Hello // what the agent would report with these tasks
}

func newLargeState(t *testing.T, size int) *largeState {
	w := newWorld(t, core.Config{})
	w.names[1] = "a1"
	s := &largeState{limitsFixture: &limitsFixture{world: w, t: t}, size: size}
	info := &v1.FrameworkInfo{
		User: new("u"), Name: new("n"), Principal: new("p"), Role: new("r"),
		Capabilities: []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_SHARED_RESOURCES.Enum()}},
	}
	w.step(core.SchedulerCall{Stream: "s1", Call: &scheduler.Call{
		Type: scheduler.Call_SUBSCRIBE.Enum(), Subscribe: &scheduler.Call_Subscribe{FrameworkInfo: info},
	}})
	volume := mustResources(t, "disk(r):1")[0]
	volume.Shared = &v1.Resource_SharedInfo{}
	volume.Disk = &v1.Resource_DiskInfo{
		Persistence: &v1.Resource_DiskInfo_Persistence{Id: new("v")}, Volume: &v1.Volume{ContainerPath: new("v"), Mode: v1.Volume_RW.Enum()},
	}
	total := append(mustResources(t, "cpus:1;mem:1000000;ports:[1-65535]"), volume)
	for n := range size {
		total = append(total, mustResources(t, fmt.Sprintf("cpus(r,p%d):1", n))...)
	}
	s.hello = &link.Hello{Agent: &v1.AgentInfo{Hostname: new("h"), Resources: total}, Address: "h:5051"}
	w.step(core.AgentHello{Conn: 1, Hello: proto.CloneOf(s.hello)})
	w.pass(0)
	s.hello.Agent.Id, info.Id = s.agentID("a1"), s.framework("s1")
	s.hello.Frameworks = []*v1.FrameworkInfo{info}
	for n := range 2 * size {
		needs := mustResources(t, fmt.Sprintf("cpus(r,p%d):0.1;mem:2;ports:[%[2]d-%[2]d]", n%size, 2*n+1))
		task := &v1.TaskInfo{
			Name: new("t"), TaskId: taskID(fmt.Sprint("t", n)), AgentId: s.agentID("a1"), Command: &v1.CommandInfo{Value: new("true")},
			Resources: append(needs, proto.CloneOf(volume)),
		}
		s.tasks = append(s.tasks, task)
		reported := &v1.Task{Name: task.Name, TaskId: task.TaskId, FrameworkId: info.Id, State: v1.TaskState_TASK_RUNNING.Enum()}
		for _, r := range task.Resources {
			r = proto.CloneOf(r)
			r.AllocationInfo = &v1.Resource_AllocationInfo{Role: new("r")}
			reported.Resources = append(reported.Resources, r)
		}
		s.hello.Tasks = append(s.hello.Tasks, reported)
	}
	return s
}

// running makes the agent report all tasks.
func (s *largeState) running() {
	s.step(core.AgentHello{Conn: 2, Hello: s.hello})
	s.pass(2 * time.Second)
}

func (s *largeState) call(call *scheduler.Call) core.Event {
	call.FrameworkId = s.framework("s1")
	ev := core.SchedulerCall{Stream: "s1", Call: call}
	if err := ev.Prepare(); err != nil {
		s.t.Fatal(err)
	}
	return ev
}

func (s *largeState) acceptAll(ops ...*v1.Offer_Operation) core.Event {
	accept := &scheduler.Call_Accept{Operations: ops}
	for _, o := range s.core.Snapshot().Sort().Frameworks[0].Offers {
		accept.OfferIds = append(accept.OfferIds, o.ID.Proto())
	}
	return s.call(&scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), Accept: accept})
}

func launchOf(tasks ...*v1.TaskInfo) *v1.Offer_Operation {
	return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks}}
}

// TestCostOfLargeStates checks that the cost of each event that walks an agent's tasks is linear, although the number of
// different resources grows with the number of tasks.
func TestCostOfLargeStates(t *testing.T) {
	testenv.Costly(t)
	for _, row := range []struct {
		name    string
		event   func(*largeState) core.Event
		usedMem float64 // afterwards, for each task
	}{
		{"launch", func(s *largeState) core.Event { return s.acceptAll(launchOf(s.tasks...)) }, 2},
		{"launches between refusals", func(s *largeState) core.Event {
			var all []*v1.TaskInfo
			for _, task := range s.tasks {
				again := proto.CloneOf(task) // its port is taken
				again.TaskId = taskID("again")
				all = append(all, task, again)
			}
			return s.acceptAll(launchOf(all...))
		}, 2},
		{"shrink", func(s *largeState) core.Event {
			s.running()
			var ops []*v1.Offer_Operation
			for _, task := range s.tasks {
				ops = append(ops, &v1.Offer_Operation{Type: v1.Offer_Operation_RESIZE_TASK.Enum(), ResizeTask: &v1.Offer_Operation_ResizeTask{
					TaskId: task.TaskId, Requests: map[string]*v1.Value_Scalar{"mem": {Value: new(1.0)}},
				}})
			}
			return s.call(&scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), Accept: &scheduler.Call_Accept{Operations: ops}})
		}, 1},
		{"teardown", func(s *largeState) core.Event {
			s.running()
			return s.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN.Enum()})
		}, 0},
		{"agent reports its tasks", func(s *largeState) core.Event { return core.AgentHello{Conn: 2, Hello: s.hello} }, 2},
		{"agent has lost its tasks", func(s *largeState) core.Event {
			s.running()
			return core.AgentHello{Conn: 3, Hello: &link.Hello{Agent: s.hello.Agent, Address: s.hello.Address}}
		}, 0},
		{"agent is gone", func(s *largeState) core.Event {
			s.running()
			return core.MarkAgentGone{Agent: ids.AgentID(s.agentID("a1").GetValue())}
		}, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			bytesAt := func(size int) int {
				s, used := newLargeState(t, size), 0.0
				ev := row.event(s)
				cost := boundstest.Measure(0, func() {
					s.core.Step(s.now, ev)
					for _, f := range s.core.Snapshot().Sort().Frameworks {
						used += f.Used().Total("mem").Float()
					}
				})
				if err := s.core.Check(); err != nil || used != row.usedMem*float64(len(s.tasks)) {
					t.Fatalf("%d tasks use %v of memory, want %v each: %.300v", len(s.tasks), used, row.usedMem, err)
				}
				return cost.Allocated
			}
			if small, large := bytesAt(100), bytesAt(400); large > 6*small {
				t.Errorf("allocates %d bytes, and %d for a quarter of the size", large, small)
			}
		})
	}
}

// A DESTROY searches all tasks of the agent for users of the volume, so one call may have only few if there are many tasks.
func TestOperationsBesideManyTasks(t *testing.T) {
	testenv.Costly(t)
	s := newLargeState(t, 1)
	for n := range 2000 {
		task := proto.CloneOf(s.hello.Tasks[0])
		task.TaskId, task.Resources = taskID(fmt.Sprint("more", n)), task.Resources[len(task.Resources)-1:]
		s.hello.Tasks = append(s.hello.Tasks, task)
	}
	s.running()
	volume := s.tasks[0].Resources[len(s.tasks[0].Resources)-1:]
	got := s.accept(slices.Repeat([]*v1.Offer_Operation{{
		Type: v1.Offer_Operation_DESTROY.Enum(), Id: &v1.OperationID{Value: new("o")}, Destroy: &v1.Offer_Operation_Destroy{Volumes: volume},
	}}, 1000)...)
	if !strings.Contains(got, "is in use by") || !strings.Contains(got, "send the others in another call") {
		t.Errorf("want the first operations checked, and the last ones refused: %.300s", got)
	}
}

// Each of a framework's roles can have a part of each reservation, so the product is bounded.
func TestResourcesOfManyRoles(t *testing.T) {
	testenv.Costly(t)
	s := newLargeState(t, 100)
	for role := range 90 {
		task := proto.CloneOf(s.hello.Tasks[0])
		task.TaskId, task.Resources = taskID(fmt.Sprint("more", role)), nil
		for n := range s.size {
			task.Resources = append(task.Resources, mustResources(t, fmt.Sprintf("cpus(r,p%d)@r/%d:0.001", n, role))...)
		}
		s.hello.Tasks = append(s.hello.Tasks, task)
	}
	s.running()
	if got := s.launch(&v1.TaskInfo{TaskId: taskID("new"), Command: s.tasks[0].Command}); !strings.Contains(got, "use fewer roles") {
		t.Errorf("got %.300s", got)
	}
}

func TestLongHello(t *testing.T) {
	for field, grow := range map[string]func(*link.Hello){
		"frameworks": func(h *link.Hello) { h.Frameworks = slices.Repeat(h.Frameworks, 200_001) },
		"proofs":     func(h *link.Hello) { h.Proofs = make([][]byte, 400_001) },
	} {
		s := newLargeState(t, 1)
		grow(s.hello)
		s.step(core.AgentHello{Conn: 2, Hello: s.hello})
		if got := s.out.String(); !strings.Contains(got, field+" has too many entries") {
			t.Errorf("got %.300s", got)
		}
	}
}
