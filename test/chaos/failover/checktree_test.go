package failover

import (
	"fmt"
	"os"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestCheckEndsWithAgent checks that a hanging health check leaves no process when its agent is killed.
func TestCheckEndsWithAgent(t *testing.T) {
	t.Parallel()
	// NewCluster starts a master, an agent and a framework that records its events.
	s := daemons.NewCluster(t)
	seconds := fmt.Sprint(1e9 + os.Getpid()) // identifies the check's processes on this machine
	s.Accept(func(o *v1.Offer) *v1.Offer_Operation {
		return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: []*v1.TaskInfo{{
			Name: proto.String("checked"), TaskId: &v1.TaskID{Value: proto.String("checked")}, AgentId: o.GetAgentId(),
			Command: &v1.CommandInfo{Value: proto.String("sleep 1000")}, Resources: []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)},
			HealthCheck: &v1.HealthCheck{
				Type: v1.HealthCheck_COMMAND.Enum(), DelaySeconds: proto.Float64(0), TimeoutSeconds: proto.Float64(1000),
				Command: &v1.CommandInfo{Value: proto.String("(setsid sleep " + seconds + " &); sleep " + seconds)},
			},
		}}}}
	})
	testenv.Until(t, "the check hangs", func() bool { return len(testenv.Processes("sleep\x00"+seconds)) == 2 })
	s.Agent.Kill()
	testenv.Until(t, "the check's processes are gone", func() bool { return len(testenv.Processes("sleep", seconds)) == 0 })
	s.Agent.Start()
	st := s.AwaitTask("checked", v1.TaskState_TASK_RUNNING)
	if err := s.Client.Kill(t.Context(), st.GetTaskId(), st.GetAgentId(), nil); err != nil {
		t.Fatal(err)
	}
	s.AwaitTask("checked", v1.TaskState_TASK_KILLED)
}
