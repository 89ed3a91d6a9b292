package agent

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/health"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/executor"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/wire/condition"
	"mezzo/internal/testenv"
)

// expectConditions waits for a report of conditions, and fails if a status update comes first.
func (s *masterStream) expectConditions(types string) {
	s.t.Helper()
	for {
		m := receive(s.t, "conditions", s.in)
		if u := m.GetStatusUpdate(); u != nil && !u.GetKnown() {
			s.t.Fatalf("unexpected update %v", u)
		}
		if c := m.GetConditions(); c != nil {
			if got := condition.Types(c.GetConditions()); got != types {
				s.t.Fatalf("got conditions %q, want %q", got, types)
			}
			return
		}
	}
}

// TestKillWithoutSaving checks that a task is killed while no commit succeeds, and that its end is
// reported, and its container removed, only after one does.
func TestKillWithoutSaving(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "stubborn")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	process := a.containers.process(a.containers.containerOf("t1"))
	disk := a.loop.journal.disk
	a.onLoop(func() { a.loop.journal.disk = &fullDisk{recordStore: disk, n: 1 << 30} })
	s.kill("t1", time.Millisecond)
	testenv.Until(t, "the process has ended", process.ended)
	s.expectConditions(health.DiskFull)
	if a.containers.count() != 1 {
		t.Error("the container was removed before its end was saved")
	}
	a.onLoop(func() { a.loop.journal.disk = disk })
	s.expect(v1.TaskState_TASK_KILLED)
}

// TestSplitUrgent checks which effects may overtake a failing save.
func TestSplitUrgent(t *testing.T) {
	to := func(id ids.ContainerID, kind executor.Event_Type) core.Effect {
		return core.ToExecutor{Container: id, Event: &executor.Event{Type: &kind}}
	}
	all := []core.Effect{
		core.Launch{}, core.Send{}, core.Act{Do: task.AbortLaunch}, core.Act{Do: task.Destroy},
		to("a", executor.Event_LAUNCH), to("a", executor.Event_KILL), to("b", executor.Event_ACKNOWLEDGED),
		to("b", executor.Event_KILL), core.Act{Do: task.SendKILL},
	}
	if urgent, rest := splitUrgent(all); !reflect.DeepEqual(urgent, all[7:]) || !reflect.DeepEqual(rest, all[:7]) {
		t.Errorf("urgent: %v, want the last two", urgent)
	}
}

// TestSickAgent checks that an agent whose containerd is silent does not blame a task for failed
// checks, fails launches with the reason, and repeats its condition to the next master.
func TestSickAgent(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	run := runMessage("checked", "sleep")
	run.GetRunTask().Task.HealthCheck = &v1.HealthCheck{
		Type: v1.HealthCheck_COMMAND.Enum(), Command: &v1.CommandInfo{Value: proto.String("check")},
		DelaySeconds: proto.Float64(0), IntervalSeconds: proto.Float64(0.01), GracePeriodSeconds: proto.Float64(0),
	}
	s.send(run)
	status := s.expect(v1.TaskState_TASK_STARTING)
	for !status.GetHealthy() {
		status = s.expect(v1.TaskState_TASK_RUNNING)
	}
	a.containers.silence.Store(int64(time.Hour))
	a.containers.mu.Lock()
	a.containers.execExitCode = 1
	a.containers.mu.Unlock()
	s.expectConditions(health.ContainerdDown)
	a.waitForBody("/metrics/snapshot", `"slave/conditions/containerd_down":1`)

	s.run("refused", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	if end := s.expect(v1.TaskState_TASK_FAILED); !strings.Contains(end.GetMessage(), "containerd does not answer") {
		t.Errorf("the launch failed without the reason: %v", end)
	}
	s.end()
	if got := condition.Types(m.accept().welcome("a1").GetConditions()); got != health.ContainerdDown {
		t.Errorf("the Hello has the conditions %q", got)
	}
}

// TestRestartWhileCheckFails checks that an agent whose health check program fails still launches, and excuses a launch that fails, as
// for a missing mount.
func TestRestartWhileCheckFails(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, func(c *Config) { c.HealthCheckProgram = "/bin/false" })
	s := m.accept()
	s.welcome("a1")
	s.run("works", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.run("fails", "fail")
	s.expect(v1.TaskState_TASK_STARTING)
	wantEqual(t, "the reason", labels.ReasonOf(s.expect(v1.TaskState_TASK_FAILED)), reasons.AgentFault)
}
