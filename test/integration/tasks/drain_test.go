package tasks

import (
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestDrain checks that `mezzo drain` kills the tasks of a custom executor and of a task group with
// REASON_AGENT_DRAINING, and that the agent runs tasks again after it is reactivated.
func TestDrain(t *testing.T) {
	t.Parallel()
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t)
	t.Cleanup(s.EndContainers)
	executorPath := daemons.BuildExecutor(t)
	command := func(c string) *v1.CommandInfo { return &v1.CommandInfo{Value: &c} }
	task := func(o *v1.Offer, id string) *v1.TaskInfo {
		return &v1.TaskInfo{
			Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(),
			Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
		}
	}
	launch := func(o *v1.Offer, t *v1.TaskInfo) *v1.Offer_Operation {
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{t}}}
	}

	// Launch a task on a custom executor, which runs the task's data as a command.
	s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
		x := task(o, "custom")
		x.Data = []byte("sleep 1000")
		x.Executor = &v1.ExecutorInfo{
			ExecutorId: &v1.ExecutorID{Value: proto.String("own")}, Type: v1.ExecutorInfo_CUSTOM.Enum(), Command: command("exec " + executorPath),
			Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
		}
		return launch(o, x)
	})
	s.AwaitTask("custom", v1.TaskState_TASK_RUNNING)

	// Launch a task group with two tasks.
	s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
		group := &v1.TaskGroupInfo{}
		for _, id := range []string{"group-1", "group-2"} {
			x := task(o, id)
			x.Command = command("sleep 1000")
			group.Tasks = append(group.Tasks, x)
		}
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: &v1.Offer_Operation_LaunchGroup{
			Executor:  &v1.ExecutorInfo{Type: v1.ExecutorInfo_DEFAULT.Enum(), ExecutorId: &v1.ExecutorID{Value: proto.String("pod")}},
			TaskGroup: group,
		}}
	})
	for _, id := range []string{"group-1", "group-2"} {
		s.AwaitTask(id, v1.TaskState_TASK_RUNNING)
	}
	agent := s.AwaitTask("custom", v1.TaskState_TASK_RUNNING).GetAgentId().GetValue()
	mezzo := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), native.Binary(t), append(args, "--master="+s.Master)...).CombinedOutput(); err != nil {
			t.Fatalf("mezzo %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}

	// Draining must kill all three tasks.
	mezzo("drain", agent, "--grace=1s")
	for _, id := range []string{"custom", "group-1", "group-2"} {
		if st := s.AwaitTask(id, v1.TaskState_TASK_KILLED); st.GetReason() != v1.TaskStatus_REASON_AGENT_DRAINING {
			t.Errorf("terminal status of %s is %v, want REASON_AGENT_DRAINING", id, st)
		}
	}
	// Draining leaves the custom executor running. Shutting it down is up to its framework.
	testenv.Until(t, "only the executor is left", func() bool { return daemons.Containers(s.Work) == 1 })

	// The reactivated agent runs tasks again.
	mezzo("agents", "reactivate", agent)
	s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
		x := task(o, "again")
		x.Command = command("exit 0")
		return launch(o, x)
	})
	s.AwaitTask("again", v1.TaskState_TASK_FINISHED)
}
