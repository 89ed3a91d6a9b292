package failover

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestInputSurvivesAgent checks that the task of `mezzo run -i` does not take the end of its agent for the
// end of its input, and gets the rest under the next agent.
func TestInputSurvivesAgent(t *testing.T) {
	t.Parallel()
	s := daemons.NewCluster(t)
	testenv.Until(t, "the framework, which would keep the offers, is gone", func() bool { return s.Client.Teardown(t.Context()) == nil })
	for _, sig := range []os.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		run := exec.CommandContext(t.Context(), native.Binary(t), "run", "--master="+s.Master, "-i", s.Image,
			"sh", "-c", "cat && echo complete")
		var out, messages testenv.Output
		run.Stdout, run.Stderr = &out, &messages
		input, err := run.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := run.Start(); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(input, "first half")
		testenv.Until(t, "the task reads", func() bool { return strings.Contains(out.String(), "first half") })
		s.Agent.Signal(sig)
		testenv.Until(t, "the agent has exited", func() bool { return len(testenv.Processes("--work_dir="+s.Work)) == 0 })
		s.Agent.Kill()
		fmt.Fprintln(input, "second half")
		input.Close()
		s.Agent.Start()
		if err := run.Wait(); err != nil || out.String() != "first half\nsecond half\ncomplete\n" {
			t.Errorf("agent %v: got %q and %v\n%s", sig, out.String(), err, messages.String())
		}
	}
}
