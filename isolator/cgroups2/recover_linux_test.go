package cgroups2

import (
	"path/filepath"
	"testing"

	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
)

// The helpers are in fake_linux_test.go. fakeIsolator simulates cgroups in a temporary directory,
// and inGroup returns a member of task group "g", whose cgroup is <root>/g/<id>.

// TestRecoverResetsMemoryHigh checks that a container does not stay throttled if the agent crashed
// while it was lowering the container's memory limit.
func TestRecoverResetsMemoryHigh(t *testing.T) {
	iso := fakeIsolator(t)
	known := []isolator.Container{isolatortest.Container("alone"), inGroup("a", isolator.Limits{})}
	for _, c := range known {
		mustPrepare(t, iso, c)
		// To lower a memory limit, the isolator temporarily lowers memory.high. Leave it low, as a
		// crash would.
		mustWrite(t, filepath.Join(iso.domains[c.ID].dir, "memory.high"), "4096")
	}
	restarted, err := newInTree(iso.tree, fakeHost(), Config{Root: iso.root})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := restarted.Recover(t.Context(), known); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, iso.root, map[string]string{"alone/memory.high": "max", "g/a/memory.high": "max"})
}
