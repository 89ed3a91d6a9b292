package netns

import (
	"path/filepath"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/clocks"
)

// RunWithClocks is like Run, and gives each host and Network.Client a clock of its own. That clock applies to all processes of
// Network.Binary on the host: daemons, their helpers, and commands. It does not apply to containerd and tasks.
func RunWithClocks(t *testing.T, body func(*Network)) {
	t.Helper()
	if !clocks.Supported {
		testenv.Skip(t, "the test changes the clocks of processes, which needs amd64")
	}
	Run(t, func(n *Network) {
		var err error
		n.Client.clock, err = clocks.Create(n.clockPath())
		check(t, err)
		patched := filepath.Join(n.Dir, "mezzo")
		check(t, clocks.Patch(n.Binary, patched, n.clockPath()))
		n.Binary = patched
		body(n)
	})
}

// clockPath returns the path of the client's clock. Each host mounts its own clock there.
func (n *Network) clockPath() string { return filepath.Join(n.Dir, "clock") }

// bootClock mounts the host's clock, if hosts have clocks. A new host begins with the client's time.
func (h *Host) bootClock() {
	n := h.net
	if n.Client.clock == nil {
		return
	}
	path := n.clockPath() + "-" + h.Name
	if h.clock == nil {
		var err error
		h.clock, err = clocks.Create(path)
		check(n.t, err)
		h.clock.Step(time.Until(n.Client.Now()))
	}
	h.clock.Reboot()
	h.Run("mount", "--bind", path, n.clockPath())
}

// StepClock steps the host's wall clock by d, rounded to seconds, in either direction. The monotonic clock does not change. The step
// lasts across restarts and reboots. The test must use RunWithClocks.
func (h *Host) StepClock(d time.Duration) {
	h.net.t.Helper()
	h.ownClock().Step(d)
	h.net.Logf("FAULT the clock of %s steps by %v, to %s", h, d, h.Now().Format(time.DateTime))
}

// PassTime advances the wall clock, the monotonic clock and the uptime of all hosts and of the client by d, rounded to seconds. For
// the daemons, d passes while they get no CPU. The test must use RunWithClocks.
func (n *Network) PassTime(d time.Duration) {
	n.t.Helper()
	for _, h := range n.hosts {
		h.ownClock().Pass(d)
	}
}

// Now returns the time of the host's wall clock. Any goroutine may call it.
func (h *Host) Now() time.Time {
	if h.clock == nil {
		return time.Now()
	}
	return h.clock.Now()
}

func (h *Host) ownClock() *clocks.Clock {
	h.net.t.Helper()
	if h.clock == nil {
		h.net.t.Fatal("the hosts have no clocks of their own: use netns.RunWithClocks instead of netns.Run")
	}
	return h.clock
}
