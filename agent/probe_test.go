package agent

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
)

// TestHealth checks that a task is reported healthy, then unhealthy once its health check fails, and
// is finally killed. It also checks that the first TASK_RUNNING carries the status of the task's
// general check.
func TestHealth(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	run := runMessage("t1", "sleep")
	zero, soon := proto.Float64(0), proto.Float64(0.01)
	run.GetRunTask().Task.HealthCheck = &v1.HealthCheck{
		Type: v1.HealthCheck_COMMAND.Enum(), Command: &v1.CommandInfo{Value: proto.String("check")},
		DelaySeconds: zero, IntervalSeconds: soon, GracePeriodSeconds: zero, ConsecutiveFailures: proto.Uint32(2),
	}
	run.GetRunTask().Task.Check = &v1.CheckInfo{
		Type: v1.CheckInfo_COMMAND.Enum(), Command: &v1.CheckInfo_Command{Command: &v1.CommandInfo{Value: proto.String("check")}},
		DelaySeconds: proto.Float64(3600),
	}
	s.send(run)
	s.expect(v1.TaskState_TASK_STARTING)
	first := s.expect(v1.TaskState_TASK_RUNNING)
	if first.GetCheckStatus().GetCommand() == nil {
		t.Errorf("at first: %v", first)
	}
	healthy := first // the first health result may have replaced the queued TASK_RUNNING
	if first.Healthy == nil {
		healthy = s.expect(v1.TaskState_TASK_RUNNING)
	}
	if !healthy.GetHealthy() || healthy.GetReason() != v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED || len(healthy.GetUuid()) == 0 {
		t.Errorf("healthy: %v", healthy)
	}
	a.containers.mu.Lock()
	a.containers.execExitCode = 3
	a.containers.mu.Unlock()
	unhealthy := s.expect(v1.TaskState_TASK_RUNNING)
	if unhealthy.Healthy == nil || unhealthy.GetHealthy() || !strings.Contains(unhealthy.GetMessage(), "status 3: checked") {
		t.Errorf("not healthy: %v", unhealthy)
	}
	end := s.expect(v1.TaskState_TASK_KILLED)
	if end.GetHealthy() ||
		end.GetReason() != v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED ||
		!strings.Contains(end.GetMessage(), "Killed because its health check failed") {
		t.Errorf("killed: %v", end)
	}
}

// runMessage returns the RunTask message for a command task of framework f1 on agent a1, with 0.5
// CPUs and 64 MB of memory.
func runMessage(task ids.TaskID, command string) *link.FromMaster {
	return &link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: &link.RunTask{
		Framework: &v1.FrameworkInfo{Id: ids.FrameworkID("f1").Proto(), Name: proto.String("fw"), User: proto.String("root")},
		Task: &v1.TaskInfo{
			Name: proto.String("name of " + string(task)), TaskId: task.Proto(), AgentId: ids.AgentID("a1").Proto(),
			Command: &v1.CommandInfo{Value: &command},
			Resources: []*v1.Resource{
				{Name: proto.String("cpus"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: proto.Float64(0.5)}},
				{Name: proto.String("mem"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: proto.Float64(64)}},
			},
		},
	}}}
}
