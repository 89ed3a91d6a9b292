package testenv

import (
	"runtime"
	"testing"
	"time"
)

// Timeout is the timeout of Until and similar waits. It is generous because tests also run on busy
// and emulated machines.
const Timeout = 3 * time.Minute

// Until polls ok until it returns true. what describes the condition, such as "the agent is
// registered". After Timeout, Until fails the test and prints the stacks of all goroutines, to show
// where the code under test is blocked.
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	deadline := time.After(Timeout)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			stacks := make([]byte, 1<<20)
			t.Fatalf("timed out after %v waiting for: %s\n%s", Timeout, what, stacks[:runtime.Stack(stacks, true)])
		}
	}
}
