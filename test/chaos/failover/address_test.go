package failover

import (
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// startCommandAndExecutor starts the tasks "command" and "custom", the second on a custom executor. It
// returns the ID of their agent.
func startCommandAndExecutor(s *daemons.Cluster) *v1.AgentID {
	s.T.Cleanup(s.EndContainers)
	small := []*v1.Resource{schedulertest.Scalar("cpus", 0.1), schedulertest.Scalar("mem", 32)}
	command, custom := "command", "custom"
	s.AcceptOperations([]*v1.TaskInfo{
		{Name: &command, TaskId: &v1.TaskID{Value: &command}, Resources: small, Command: &v1.CommandInfo{Value: proto.String("sleep 1000")}},
		{Name: &custom, TaskId: &v1.TaskID{Value: &custom}, Resources: small, Data: []byte("sleep 1000"), Executor: &v1.ExecutorInfo{
			ExecutorId: &v1.ExecutorID{Value: &custom}, Resources: small,
			Command: &v1.CommandInfo{Value: proto.String("exec " + daemons.BuildExecutor(s.T))},
		}},
	})
	s.AwaitTask(command, v1.TaskState_TASK_RUNNING)
	return s.AwaitTask(custom, v1.TaskState_TASK_RUNNING).GetAgentId()
}

// TestNewAddress checks that an agent keeps its ID, its tasks and its executors when its IP address, port
// and host name all change.
func TestNewAddress(t *testing.T) {
	t.Parallel()
	s := daemons.NewCluster(t)
	id := startCommandAndExecutor(s)
	_, port, _ := net.SplitHostPort(daemons.FreeAddrs(1)[0])
	args := slices.DeleteFunc(s.Agent.Args, func(a string) bool { return strings.HasPrefix(a, "--ip=") || strings.HasPrefix(a, "--port=") })
	s.Agent.Restart(append(args, "--ip=127.0.0.2", "--port="+port, "--hostname=renamed")...)
	testenv.Until(t, "the framework has the task's new address", func() bool {
		return strings.Contains(s.AwaitTask("command", v1.TaskState_TASK_RUNNING).GetContainerStatus().String(), "127.0.0.2")
	})
	if out, err := daemons.RunMezzo(t, "exec", "--master="+s.Master, "command", "true"); err != nil {
		t.Errorf("mezzo exec: %v: %s", err, out)
	}
	if err := s.Client.Kill(t.Context(), &v1.TaskID{Value: proto.String("custom")}, id, nil); err != nil {
		t.Fatal(err)
	}
	if st := s.AwaitTask("custom", v1.TaskState_TASK_KILLED); st.GetSource() != v1.TaskStatus_SOURCE_EXECUTOR {
		t.Errorf("the executor did not report the kill: %v", st)
	}
}

// TestDrainedTasksSaySo checks that the framework and the commands learn that a drain killed a task.
func TestDrainedTasksSaySo(t *testing.T) {
	t.Parallel()
	s := daemons.NewCluster(t)
	id := startCommandAndExecutor(s)
	code := daemons.MasterCall(t, s.Master, "DRAIN_AGENT", "drain_agent", daemons.Object{"agent_id": daemons.Object{"value": id.GetValue()}})
	if code != http.StatusOK {
		t.Fatalf("DRAIN_AGENT: status %d", code)
	}
	const want = "its agent was drained"
	for _, task := range []string{"command", "custom"} {
		st := s.AwaitTask(task, v1.TaskState_TASK_KILLED)
		if st.GetReason() != v1.TaskStatus_REASON_AGENT_DRAINING || !strings.Contains(st.GetMessage(), want) {
			t.Fatalf("the status does not name the drain: %v", st)
		}
	}
	for _, args := range [][]string{{"ps", "-a"}, {"describe", "command"}} {
		testenv.Until(t, "mezzo "+args[0]+" names the drain", func() bool {
			out, _ := daemons.RunMezzo(t, append(args, "--master="+s.Master)...)
			return strings.Contains(out, want)
		})
	}
}
