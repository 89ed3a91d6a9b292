package testenv

import (
	"runtime"
	"testing"
	"time"
)

// Timeout is the timeout of Until and similar waits. It is generous because tests also run on busy
// and emulated machines.
const Timeout = 3 * time.Minute

// Until polls until ok returns true. After Timeout, it fails the test and prints the stacks of all
// goroutines, to show where the code under test is blocked. The failure message includes the
// description in what, such as "the agent is registered".
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	deadline := time.After(Timeout)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for start := time.Now(); !ok(); start = time.Now() {
		// Many conditions run a command. Without a pause they would keep a CPU busy for the whole wait.
		time.Sleep(min(time.Since(start), 100*time.Millisecond))
		select {
		case <-tick.C:
		case <-deadline:
			stacks := make([]byte, 1<<20)
			t.Fatalf("timed out after %v waiting for: %s\n%s", Timeout, what, stacks[:runtime.Stack(stacks, true)])
		}
	}
}
