package tasks

import (
	"slices"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// TestLendingByStatedSizes runs an agent without isolation. It lends all that is unreserved, and gives it to an owner at once, also
// after a restart.
func TestLendingByStatedSizes(t *testing.T) {
	t.Parallel()
	c := native.Start(t, "--resources=cpus:2;mem:1000")
	run := func(flags ...string) { c.Run(t, append([]string{"--network=none", "--image=" + c.Image}, flags...)...) }
	// await waits until the tasks of the job "guest" have exactly these states.
	await := func(want ...string) {
		t.Helper()
		testenv.Until(t, "the borrower's tasks have their states", func() bool {
			var answer struct {
				Tasks []struct{ Name, State string }
			}
			err := c.Get(t.Context(), "http://"+c.Master+"/tasks", &answer)
			var states []string
			for _, task := range answer.Tasks {
				if task.Name == "guest" && task.State != "TASK_DROPPED" {
					states = append(states, task.State)
				}
			}
			slices.Sort(states)
			return err == nil && slices.Equal(states, want)
		})
	}
	run("--detach", "--name=guest", "--preemptible", "--cpus=2", "--mem=1000", "--", "sleep", "3600")
	await("TASK_RUNNING")
	c.Daemon.Kill()
	c.Daemon.Start()
	await("TASK_RUNNING")
	run("--cpus=0.01", "--mem=32", "--", "sleep", "2")
	await("TASK_GONE", "TASK_RUNNING")
}
