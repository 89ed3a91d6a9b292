package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/test/native"
)

// TestPymesos: a scheduler and an executor on pymesos.
func TestPymesos(t *testing.T) { runPymesos(t, native.Start(t)) }

// runPymesos runs the framework to its end. login is empty, or a principal and its secret.
func runPymesos(t *testing.T, c *native.Cluster, login ...string) {
	t.Helper()
	packages := native.PythonPackages(t, "pymesos==0.3.15", "addict==2.4.0")
	// Tasks have a /tmp of their own, and this checkout may be below the agent's.
	executor := filepath.Join(t.TempDir(), "executor.py")
	run(t, exec.CommandContext(deadline(t), "cp", "testdata/pymesos/executor.py", executor))
	cmd := exec.CommandContext(deadline(t), native.Python, "-u", "testdata/pymesos/scheduler.py", c.Master, executor)
	cmd.Args = append(cmd.Args, login...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+packages)
	out := run(t, cmd)
	if strings.Count(out, "TASK_FINISHED") != 2 || !strings.Contains(out, "message hello 2") || !strings.HasSuffix(out, "finished 2\n") {
		t.Errorf("%s", out)
	}
}

// TestRxJava: a scheduler on mesos-rxjava, which chooses its own framework id.
func TestRxJava(t *testing.T) {
	classpath := native.Jars(t, "com.mesosphere.mesos.rx.java:mesos-rxjava-protobuf-client:0.2.0")
	c := native.Start(t)
	out := run(t, exec.CommandContext(deadline(t), "java", "-cp", classpath, "testdata/rxjava/Scheduler.java", "http://"+c.Master+"/api/v1/scheduler"))
	if !strings.Contains(out, "subscribed true\n") || strings.Count(out, "TASK_FINISHED") != 2 || !strings.HasSuffix(out, "finished 2\n") {
		t.Errorf("%s", out)
	}
}
