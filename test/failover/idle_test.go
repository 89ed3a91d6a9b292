package failover

import (
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// TestIdleAgent checks that an agent that is stopped with SIGTERM leaves its private containerd
// running if it has a task, and shuts containerd down otherwise.
func TestIdleAgent(t *testing.T) {
	t.Parallel()
	// newTestCluster starts a master, an agent and a framework that records its events.
	s := newTestCluster(t)
	id, command := "t", "while [ ! -e gate ]; do sleep 0.05; done" // runs until killed: nothing creates the file
	s.accept(func(o *v1.Offer) *v1.Offer_Operation {
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{{
			Name: &id, TaskId: &v1.TaskID{Value: &id}, AgentId: o.GetAgentId(), Command: &v1.CommandInfo{Value: &command},
			Resources: []*v1.Resource{scalar("cpus", 0.1), scalar("mem", 32)},
		}}}}
	})
	s.awaitTask(id, v1.TaskState_TASK_RUNNING)
	stop := func() {
		s.agent.Stop()
	}

	// With a task, containerd and the task's shim outlive the agent.
	stop()
	if len(containerdPIDs(s.work)) != 1 || len(shimPIDs(s.work)) != 1 {
		t.Fatalf("with a task: containerd PIDs %v, shim PIDs %v, want one of each", containerdPIDs(s.work), shimPIDs(s.work))
	}

	// Restart the agent, kill the task, and stop the agent again. This time nothing may be left.
	s.agent.Start()
	if err := s.client.Kill(t.Context(), &v1.TaskID{Value: &id}, nil,
		&v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(0)}}); err != nil {
		t.Fatal(err)
	}
	s.awaitTask(id, v1.TaskState_TASK_KILLED)
	testenv.Until(t, "the container is removed", func() bool {
		var all []any
		return get(s.agentAddr, "/containers", &all) == http.StatusOK && len(all) == 0
	})
	stop()
	if left := append(containerdPIDs(s.work), shimPIDs(s.work)...); len(left) > 0 {
		t.Errorf("without a task, containerd or shims are left: %v", left)
	}
}
