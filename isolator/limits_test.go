package isolator

import (
	"math"
	"testing"
)

// TestAddLimits checks that Limits.Add preserves Unlimited, saturates instead of overflowing, and
// takes Revocable from the receiver.
func TestAddLimits(t *testing.T) {
	executor := Limits{CPURequestMilli: 100, CPULimitMilli: 200, MemRequestBytes: 1, MemLimitBytes: Unlimited, PidsLimit: 5}
	task := Limits{
		CPURequestMilli: 1000, CPULimitMilli: Unlimited, MemRequestBytes: math.MaxInt64, MemLimitBytes: 64,
		SwapLimitBytes: 3, PidsLimit: 6, Revocable: true,
	}
	want := Limits{
		CPURequestMilli: 1100, CPULimitMilli: Unlimited, MemRequestBytes: math.MaxInt64, MemLimitBytes: Unlimited,
		SwapLimitBytes: 3, PidsLimit: 11,
	}
	if got := executor.Add(task); got != want {
		t.Errorf("executor + task = %+v, want %+v", got, want)
	}
	want.Revocable = true
	if got := task.Add(executor); got != want {
		t.Errorf("task + executor = %+v, want %+v", got, want)
	}
}
