package logger

import "testing"

// TestInCgroup checks that cutCgroup reverses InCgroup, also for a sandbox whose path looks like a cgroup's.
func TestInCgroup(t *testing.T) {
	const argument = "16:4:/work/executors/sys/fs/cgroup"
	for _, dir := range []string{"", "/sys/fs/cgroup/mezzo/c1/helpers"} {
		if gotArgument, gotDir := cutCgroup(InCgroup(argument, dir)); gotArgument != argument || gotDir != dir {
			t.Errorf("got %q and %q, want %q and %q", gotArgument, gotDir, argument, dir)
		}
	}
}
