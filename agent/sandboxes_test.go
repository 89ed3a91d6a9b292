package agent

import (
	"os"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// TestSandboxGC checks that garbage collection removes the sandbox of a finished task and keeps
// that of a running task. The test acts as the master, and containers are faked (see fake_test.go).
func TestSandboxGC(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, func(c *Config) { c.GCDelay, c.DiskWatchInterval = time.Nanosecond, 10*time.Millisecond })
	s := m.accept() // the master's end of the agent's connection
	s.welcome("a1")
	s.run("running", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.run("finished", "exit 0")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	s.expect(v1.TaskState_TASK_FINISHED)

	// s.run launches tasks for framework f1, and a command task's executor ID is its task ID.
	executors := a.cfg.WorkDir + "/slaves/a1/frameworks/f1/executors/"
	testenv.Until(t, "the sandbox's removal", func() bool {
		_, err := os.Stat(executors + "finished")
		return os.IsNotExist(err)
	})
	if _, err := os.Stat(executors + "running/runs/latest/stdout"); err != nil {
		t.Error(err)
	}
	a.waitForBody("/metrics/snapshot", `"gc/path_removals_succeeded":1`)
}
