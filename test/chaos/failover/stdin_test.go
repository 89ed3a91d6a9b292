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

// TestInputEndsWithAgent checks that the task of `mezzo run -i` does not take the end of its agent for the
// end of its input.
func TestInputEndsWithAgent(t *testing.T) {
	t.Parallel()
	s := daemons.NewCluster(t)
	testenv.Until(t, "the framework, which would keep the offers, is gone", func() bool { return s.Client.Teardown(t.Context()) == nil })
	for _, sig := range []os.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		dir := t.TempDir()
		run := exec.CommandContext(t.Context(), native.Binary(t), "run", "--master="+s.Master, "-i", "-v", dir+":/out", s.Image,
			"sh", "-c", "cat && touch /out/complete")
		var out testenv.Output
		run.Stdout, run.Stderr = &out, &out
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
		s.Agent.Start()
		err = run.Wait()
		if _, missing := os.Stat(dir + "/complete"); err == nil || missing == nil {
			t.Errorf("agent %v: the task saw the end of its input: %t; mezzo run: %v\n%s", sig, missing == nil, err, out.String())
		}
	}
}
