package failover

import (
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// endContainers stops the agent and its containers, which would otherwise outlive the test.
func (s *testCluster) endContainers() {
	s.agent.Restart(append(s.agent.Args, "--recover=cleanup")...)
	s.agent.Wait()
}

// startCommandAndExecutor starts the tasks "command" and "custom", the second on a custom executor. It
// returns the ID of their agent.
func (s *testCluster) startCommandAndExecutor() *v1.AgentID {
	s.t.Cleanup(s.endContainers)
	small := []*v1.Resource{scalar("cpus", 0.1), scalar("mem", 32)}
	command, custom := "command", "custom"
	s.acceptOperations([]*v1.TaskInfo{
		{Name: &command, TaskId: &v1.TaskID{Value: &command}, Resources: small, Command: &v1.CommandInfo{Value: proto.String("sleep 1000")}},
		{Name: &custom, TaskId: &v1.TaskID{Value: &custom}, Resources: small, Data: []byte("sleep 1000"), Executor: &v1.ExecutorInfo{
			ExecutorId: &v1.ExecutorID{Value: &custom}, Resources: small,
			Command: &v1.CommandInfo{Value: proto.String("exec " + buildProgram(s.t, "runner"))},
		}},
	})
	s.awaitTask(command, v1.TaskState_TASK_RUNNING)
	return s.awaitTask(custom, v1.TaskState_TASK_RUNNING).GetAgentId()
}

// TestNewAddress checks that an agent keeps its ID, its tasks and its executors when its IP address, port
// and host name all change.
func TestNewAddress(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	id := s.startCommandAndExecutor()
	_, port, _ := net.SplitHostPort(freeAddrs(1)[0])
	args := slices.DeleteFunc(s.agent.Args, func(a string) bool { return strings.HasPrefix(a, "--ip=") || strings.HasPrefix(a, "--port=") })
	s.agent.Restart(append(args, "--ip=127.0.0.2", "--port="+port, "--hostname=renamed")...)
	testenv.Until(t, "the framework has the task's new address", func() bool {
		return strings.Contains(s.awaitTask("command", v1.TaskState_TASK_RUNNING).GetContainerStatus().String(), "127.0.0.2")
	})
	if out, err := runMezzo(t, "exec", "--master="+s.master, "command", "true"); err != nil {
		t.Errorf("mezzo exec: %v: %s", err, out)
	}
	if err := s.client.Kill(t.Context(), &v1.TaskID{Value: proto.String("custom")}, id, nil); err != nil {
		t.Fatal(err)
	}
	if st := s.awaitTask("custom", v1.TaskState_TASK_KILLED); st.GetSource() != v1.TaskStatus_SOURCE_EXECUTOR {
		t.Errorf("the executor did not report the kill: %v", st)
	}
}

// TestDrainedTasksSaySo checks that the framework and the commands learn that a drain killed a task.
func TestDrainedTasksSaySo(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	id := s.startCommandAndExecutor()
	code := masterCall(t, s.master, "DRAIN_AGENT", "drain_agent", object{"agent_id": object{"value": id.GetValue()}})
	if code != http.StatusOK {
		t.Fatalf("DRAIN_AGENT: status %d", code)
	}
	const want = "its agent was drained"
	for _, task := range []string{"command", "custom"} {
		st := s.awaitTask(task, v1.TaskState_TASK_KILLED)
		if st.GetReason() != v1.TaskStatus_REASON_AGENT_DRAINING || !strings.Contains(st.GetMessage(), want) {
			t.Fatalf("the status does not name the drain: %v", st)
		}
	}
	for _, args := range [][]string{{"ps", "-a"}, {"describe", "command"}} {
		testenv.Until(t, "mezzo "+args[0]+" names the drain", func() bool {
			out, _ := runMezzo(t, append(args, "--master="+s.master)...)
			return strings.Contains(out, want)
		})
	}
}
