package operation

import (
	"testing"
	"time"
)

// SetWorkerLimits shortens the agent's patience with workers for one test.
func SetWorkerLimits(t *testing.T, stall, exit time.Duration) {
	oldStall, oldExit := maxStall, maxExit
	maxStall, maxExit = stall, exit
	t.Cleanup(func() { maxStall, maxExit = oldStall, oldExit })
}
