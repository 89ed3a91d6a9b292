package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// TestPymesos checks that a scheduler and an executor written with pymesos, from PyPI, run two tasks
// and deliver framework messages.
func TestPymesos(t *testing.T) {
	testenv.Story(t)
	runPymesos(t, native.Start(t))
}

// runPymesos runs the framework in testdata/pymesos and checks its output. login is either empty or
// a principal and its secret.
func runPymesos(t *testing.T, c *native.Cluster, login ...string) {
	t.Helper()
	packages := native.PythonPackages(t, "pymesos==0.3.15", "addict==2.4.0")
	// Copy the executor, because this checkout may be under /tmp and tasks have a private /tmp.
	// Tasks can see the copy, because package native points t.TempDir at /var/tmp by default.
	executor := filepath.Join(t.TempDir(), "executor.py")
	run(t, exec.CommandContext(timeoutContext(t), "cp", "testdata/pymesos/executor.py", executor))
	cmd := exec.CommandContext(timeoutContext(t), native.Python, "-u", "testdata/pymesos/scheduler.py", c.Master, executor)
	cmd.Args = append(cmd.Args, login...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+packages)
	out := run(t, cmd)
	// The scheduler gives task N the data "hello N", which the executor echoes as a message.
	if strings.Count(out, "TASK_FINISHED") != 2 || !strings.Contains(out, "message hello 2") || !strings.HasSuffix(out, "finished 2\n") {
		t.Errorf("unexpected output of the scheduler:\n%s", out)
	}
}

// TestRxJava checks that a scheduler written with mesos-rxjava, from Maven Central, runs two tasks.
// The scheduler chooses its own framework ID.
func TestRxJava(t *testing.T) {
	classpath := native.Jars(t, "com.mesosphere.mesos.rx.java:mesos-rxjava-protobuf-client:0.2.0")
	c := native.Start(t)
	out := run(t, exec.CommandContext(timeoutContext(t), "java", "-cp", classpath,
		"testdata/rxjava/Scheduler.java", "http://"+c.Master+"/api/v1/scheduler"))
	// The scheduler prints "subscribed true" if the master kept the ID that it chose.
	if !strings.Contains(out, "subscribed true\n") || strings.Count(out, "TASK_FINISHED") != 2 || !strings.HasSuffix(out, "finished 2\n") {
		t.Errorf("unexpected output of the scheduler:\n%s", out)
	}
}
