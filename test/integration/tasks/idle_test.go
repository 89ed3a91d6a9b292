package tasks

import (
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestIdleAgent checks that an agent that is stopped with SIGTERM leaves its private containerd
// running if it has a task, and shuts containerd down otherwise.
func TestIdleAgent(t *testing.T) {
	t.Parallel()
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t)
	id, command := "t", "while [ ! -e gate ]; do sleep 0.05; done" // runs until killed: nothing creates the file
	s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{{
			Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Command: &v1.CommandInfo{Value: &command},
			Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
		}}}}
	})
	s.AwaitTask(id, v1.TaskState_TASK_RUNNING)
	stop := func() {
		s.Agent.Stop()
	}

	// With a task, containerd and the task's shim outlive the agent.
	stop()
	if len(daemons.ContainerdPIDs(s.Work)) != 1 || len(daemons.ShimPIDs(s.Work)) != 1 {
		t.Fatalf("with a task: containerd PIDs %v, shim PIDs %v, want one of each", daemons.ContainerdPIDs(s.Work), daemons.ShimPIDs(s.Work))
	}

	// Restart the agent, kill the task, and stop the agent again. This time nothing may be left.
	s.Agent.Start()
	if err := s.Client.Kill(t.Context(), &v1.TaskID{Value: &id}, nil,
		&v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(0)}}); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask(id, v1.TaskState_TASK_KILLED)
	testenv.Until(t, "the container is removed", func() bool {
		var all []any
		return daemons.Get(s.AgentAddr, "/containers", &all) == http.StatusOK && len(all) == 0
	})
	stop()
	if left := daemons.ContainerdPIDs(s.Work); len(left) > 0 {
		t.Errorf("without a task, containerd is left: %v", left)
	}
	testenv.Until(t, "the shim has exited", func() bool { return len(daemons.ShimPIDs(s.Work)) == 0 })
}
