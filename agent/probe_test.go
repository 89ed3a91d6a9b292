package agent

// startAgent runs a real agent with fake containers, and the test acts as its master through the
// stream s (see fake_test.go). In a fake container, every check command prints "checked" and exits
// with execExitCode, which is initially 0.

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/core"
	"mezzo/agent/inbox"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	"mezzo/containerizer"
	"mezzo/containerizer/tasknet"
	"mezzo/internal/lanes"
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
	// The general check is delayed by an hour, so it never runs and causes no updates of its own.
	run.GetRunTask().Task.Check = &v1.CheckInfo{
		Type: v1.CheckInfo_COMMAND.Enum(), Command: &v1.CheckInfo_Command{Command: &v1.CommandInfo{Value: proto.String("check")}},
		DelaySeconds: proto.Float64(3600),
	}
	s.send(run)
	s.expect(v1.TaskState_TASK_STARTING)
	first := s.expect(v1.TaskState_TASK_RUNNING)
	if first.GetCheckStatus().GetCommand() == nil {
		t.Errorf("the first TASK_RUNNING has no check status: %v", first)
	}
	healthy := first // the first health result may have replaced the queued TASK_RUNNING
	if first.Healthy == nil {
		healthy = s.expect(v1.TaskState_TASK_RUNNING)
	}
	if !healthy.GetHealthy() || healthy.GetReason() != v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED || len(healthy.GetUuid()) == 0 {
		t.Errorf("got %v, want a healthy status with a UUID", healthy)
	}

	// Make the health check fail. The first failure is reported, and the second kills the task.
	a.containers.mu.Lock()
	a.containers.execExitCode = 3
	a.containers.mu.Unlock()
	unhealthy := s.expect(v1.TaskState_TASK_RUNNING)
	if unhealthy.Healthy == nil || unhealthy.GetHealthy() || unhealthy.GetMessage() != "its command exited with status 3, see the task's log" {
		t.Errorf("got %v, want an unhealthy status with the exit code of the check, and without its output", unhealthy)
	}
	end := s.expect(v1.TaskState_TASK_KILLED)
	if end.GetHealthy() ||
		end.GetReason() != v1.TaskStatus_REASON_TASK_HEALTH_CHECK_STATUS_UPDATED ||
		!strings.Contains(end.GetMessage(), "Killed because its health check failed") {
		t.Errorf("got %v, want a kill caused by the health check", end)
	}
	a.containers.mu.Lock()
	defer a.containers.mu.Unlock()
	const line = "[mezzo] a check failed: its command exited with status 3: checked"
	if got := a.containers.logged; !slices.Equal(got, []string{line, line}) || strings.Contains(end.GetMessage(), "checked") {
		t.Errorf("the log has %q and the last status %q, want the check's output only in the log", got, end.GetMessage())
	}
}

// TestSchedulerKillsUnhealthy checks that the agent only reports a service's task that turns unhealthy, and the scheduler kills it.
func TestSchedulerKillsUnhealthy(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	run := runMessage("t1", "sleep")
	info := run.GetRunTask().GetTask()
	info.Labels = &v1.Labels{Labels: []*v1.Label{{Key: new(labels.ReportUnhealthy), Value: new("true")}}}
	info.HealthCheck = &v1.HealthCheck{
		Type: v1.HealthCheck_COMMAND.Enum(), Command: &v1.CommandInfo{Value: new("check")},
		DelaySeconds: new(0.0), IntervalSeconds: new(0.01), GracePeriodSeconds: new(0.0), ConsecutiveFailures: new(uint32(1)),
	}
	s.send(run)
	s.expect(v1.TaskState_TASK_STARTING)
	for !s.expect(v1.TaskState_TASK_RUNNING).GetHealthy() {
		continue
	}
	a.containers.mu.Lock()
	a.containers.execExitCode = 3
	a.containers.mu.Unlock()
	for range 3 {
		if got := s.expect(v1.TaskState_TASK_RUNNING); labels.Value(got.GetLabels(), labels.HealthLost) != labels.RetriesUsed {
			t.Fatalf("got %v, want a report that the retries are used up", got)
		}
	}
	s.send(&link.FromMaster{Message: &link.FromMaster_KillTask{KillTask: &link.KillTask{
		FrameworkId: run.GetRunTask().GetFramework().GetId(), TaskId: info.GetTaskId(),
	}}})
	u := s.nextUpdate()
	for ; u.GetStatus().GetState() == v1.TaskState_TASK_RUNNING; u = s.nextUpdate() {
		s.ack(u)
	}
	end := u.GetStatus()
	if end.GetState() != v1.TaskState_TASK_KILLED || end.Healthy == nil || !strings.Contains(end.GetMessage(), "its health check failed") {
		t.Errorf("got %v, want a kill that names the health check", end)
	}
}

// TestCheckThatCannotStart checks that a health check does not count if the agent could not start it.
func TestCheckThatCannotStart(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	a.containers.mu.Lock()
	a.containers.failingExecs = 5
	a.containers.mu.Unlock()
	s := m.accept()
	s.welcome("a1")
	run := runMessage("t1", "sleep")
	zero := proto.Float64(0)
	run.GetRunTask().Task.HealthCheck = &v1.HealthCheck{
		Type: v1.HealthCheck_COMMAND.Enum(), Command: &v1.CommandInfo{Value: proto.String("check")},
		DelaySeconds: zero, IntervalSeconds: proto.Float64(0.01), GracePeriodSeconds: zero, ConsecutiveFailures: proto.Uint32(1),
	}
	s.send(run)
	s.expect(v1.TaskState_TASK_STARTING)
	status := s.expect(v1.TaskState_TASK_RUNNING)
	if status.Healthy == nil {
		status = s.expect(v1.TaskState_TASK_RUNNING)
	}
	if !status.GetHealthy() {
		t.Errorf("got %v, want the result of the first check that ran", status)
	}
}

// TestCheckAsksShim checks that the shim is pinged after a failed check and during a slow one, but not for a quick success.
func TestCheckAsksShim(t *testing.T) {
	for _, row := range []struct {
		name         string
		exitCode     int
		lateFor, run time.Duration
		want         bool
	}{
		{"a quick success", 0, time.Hour, 0, false},
		{"a quick failure", 1, time.Hour, 0, true},
		{"a failure after a short silence", 1, 2500 * time.Millisecond, 5 * time.Second, true},
		{"a slow failure of the task itself", 1, 0, 5 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &slowChecks{exitCode: row.exitCode, run: row.run, lateUntil: time.Now().Add(row.lateFor)}
			c := &checks{
				Inbox: inbox.New(nil), daemon: d, slots: lanes.New(1), clusterRange: func() netip.Prefix { return netip.Prefix{} },
				stoppedSince: func(ids.ContainerID, time.Time) bool { return false },
			}
			info := &v1.TaskInfo{HealthCheck: &v1.HealthCheck{Type: v1.HealthCheck_COMMAND.Enum(), Command: &v1.CommandInfo{Value: new("x")}}}
			if _, late := c.probe(core.Probe{Task: info}); late != row.want {
				t.Errorf("%s: the shim is late: %t, want %t", row.name, late, row.want)
			}
		})
	}
}

// slowChecks runs commands that take some time, behind a shim that is late at first.
type slowChecks struct {
	Containers
	exitCode  int
	run       time.Duration
	lateUntil time.Time
}

func (s *slowChecks) ShimAnswers(context.Context, ids.ContainerID) bool {
	return time.Now().After(s.lateUntil)
}

func (s *slowChecks) Network(ids.ContainerID) *tasknet.Namespace { return nil }

func (s *slowChecks) Exec(context.Context, ids.ContainerID, containerizer.ExecSpec, containerizer.Streams) (containerizer.Process, error) {
	<-time.After(s.run)
	return fakeExec(s.exitCode), nil
}
