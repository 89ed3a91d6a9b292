package agent

import (
	"os"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// TestMaxSandboxAge checks that sandboxes are kept for less time as the disk fills. want is a
// fraction of the GC delay: 1 - headroom - usage, but at least 0.
func TestMaxSandboxAge(t *testing.T) {
	const delay, headroom = 1000 * time.Second, 0.1
	for _, row := range []struct{ usage, want float64 }{{0, 0.9}, {0.5, 0.4}, {0.9, 0}, {1, 0}} {
		got := maxSandboxAge(delay, headroom, row.usage)
		if d := got - time.Duration(row.want*float64(delay)); d < -time.Millisecond || d > time.Millisecond {
			t.Errorf("disk usage %v: maximum age is %v, want %v of %v", row.usage, got, row.want, delay)
		}
	}
}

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
