package catalog

import (
	"testing"
	"time"
)

// TestSlowWithoutCause checks that a slow machine is blamed on other programs only if all its tasks are known to be modest.
func TestSlowWithoutCause(t *testing.T) {
	c := newCluster(2)
	c.report(0, 70, c.sample(c.launch("ann", "modest", "modest", 0), 0.5))
	c.state.Agents[0].Usage.Cpu.RateCpus = new(7.5)
	c.pass(time.Second)
	const slow = "\nagent_slow n0 x1: n0 is slow. Its processes wait for a CPU 70% of the time. "
	equal(t, "an admin's problems", c.problems(admin()), slow+"Programs that are not tasks use 7 CPUs: run `top` on the machine.")
	equal(t, "ann's problems", c.problems(tenant("ann")), slow+"No task that you may see stands out.")
	c.launch("bob", "unmeasured", "unmeasured", 0)
	c.pass(time.Second)
	equal(t, "with a task without a sample", c.problems(admin()), slow+"No task stands out.")
}
