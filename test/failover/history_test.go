package failover

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// TestHistory checks that tasks from `mezzo run --detach` can be managed without a connected
// scheduler. The outcome and output of a failed task are still available after a master restart,
// the agent can be drained, and a killed agent is listed as unreachable. The test observes the
// cluster only through the command line.
func TestHistory(t *testing.T) {
	dir, image := workspace(t)
	addr := freeAddrs(t, 1)
	m := launchMasters(t, addr, "--agent_ping_timeout=1secs", "--max_agent_ping_timeouts=3")
	m.awaitLeader()
	agent := launch(t, "agent", "--ip=127.0.0.1", "--port=0", "--hostname=host1", "--master="+addr[0],
		"--work_dir="+dir+"/a", "--isolation=none",
		"--containerd=private", "--resources=cpus:8;mem:4096", "--registration_backoff_factor=50ms")
	t.Cleanup(func() { stopAgentAndContainerd(t, agent, dir+"/a") })
	mezzo := func(args ...string) string {
		c := exec.CommandContext(t.Context(), native.Binary(t), args...)
		c.Env = append(os.Environ(), "MEZZO_MASTER="+addr[0])
		out, err := c.CombinedOutput()
		if err != nil {
			return "failed: " + string(out)
		}
		return string(out)
	}
	awaitOutput := func(text string, args ...string) {
		t.Helper()
		last := ""
		defer func() {
			if t.Failed() {
				t.Logf("mezzo %v: %s", args, last)
			}
		}()
		testenv.Until(t, strings.Join(args, " ")+" shows "+text, func() bool {
			last = mezzo(args...)
			return strings.Contains(last, text)
		})
	}
	awaitOutput("ACTIVE", "agents")
	for name, script := range map[string]string{"doomed": "echo famous last words; exit 3", "stays": "sleep 1000"} {
		if out := mezzo("run", "--detach", "--name="+name, "--image=file://"+image, "--", "sh", "-c", script); strings.HasPrefix(out, "failed") {
			t.Fatal(out)
		}
	}
	awaitOutput("famous last words", "describe", "doomed")

	m.procs[0].kill()
	m.procs[0].start()
	m.awaitLeader()
	awaitOutput("famous last words", "describe", "doomed")
	awaitOutput("stays-", "ps")
	if all := mezzo("ps", "--all"); !strings.Contains(all, "doomed-") || !strings.Contains(all, "FAILED") {
		t.Errorf("after a failover the master's tasks are:\n%s", all)
	}
	if out := mezzo("drain", "host1", "--grace=0s"); !strings.HasSuffix(out, "\tDRAINED\n") {
		t.Errorf("drain: %s", out)
	}

	agent.kill()
	awaitOutput("UNREACHABLE", "agents")
	awaitOutput("host1 (it is unreachable)", "ps", "--all")
	agent.start()
	awaitOutput("DRAINED", "agents")
}
