package diskspace

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestGroupIsFrozen lets a task with a size write to a directory that its task group shares. The files must count for the tenant, and
// the agent must freeze the writer, but must not kill the writer for exceeding its size.
func TestGroupIsFrozen(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	file := filepath.Join(t.TempDir(), "pod.json")
	pod := fmt.Sprintf(`{"tasks": [{"name": "writer", "resources": [{"name": "disk", "type": "SCALAR", "scalar": {"value": 10}}],
		"command": {"value": "n=0; while :; do n=$((n+1)); fallocate -l 8M /shared/$n; sleep 0.2; done"},
		"container": {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": %q}}}, "volumes": [{"mode": "RW",
			"container_path": "/shared", "source": {"type": "SANDBOX_PATH", "sandbox_path": {"type": "PARENT", "path": "data"}}}]}}]}`, m.Image)
	if err := os.WriteFile(file, []byte(pod), 0o600); err != nil {
		t.Fatal(err)
	}
	run := m.Command(t.Context(), "run", "--group="+file)
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = run.Wait() }) // the end of the test kills it
	m.until("the writer is frozen", func() bool { return m.usage("writer").Frozen })
	if out := m.mezzo("describe", "writer"); !strings.Contains(strings.Join(strings.Fields(out), " "), "that its task group shares") {
		t.Errorf("the status does not name the group's files:\n%s", out)
	}
	m.mezzo("kill", "writer")
	m.await("KILLED", "ps", "-a")
}
