package cgroups2

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"mezzo/isolator"
)

// The helpers are in fake_linux_test.go. fakeIsolator simulates cgroups in a temporary directory,
// and inGroup returns a member of task group "g", whose cgroup is <root>/g/<id>.

// TestCleanupRetriesGroupRemoval checks that a second Cleanup of a group's last member removes the
// group if the first one could not.
func TestCleanupRetriesGroupRemoval(t *testing.T) {
	iso := fakeIsolator(t)
	mustPrepare(t, iso, inGroup("a", isolator.Limits{MemRequestBytes: 32 * mib, MemLimitBytes: 32 * mib}))
	// Make the removal of the group's cgroup fail, but not that of the member's.
	dir, rmdir := filepath.Join(iso.root, "g"), iso.tree.rmdir
	iso.tree.rmdir = func(path string) error {
		if path == dir {
			return syscall.EIO
		}
		return rmdir(path)
	}
	if err := iso.Cleanup(t.Context(), "a"); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want %v", err, syscall.EIO)
	}
	iso.tree.rmdir = rmdir
	if err := iso.Cleanup(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the group's cgroup still exists: %v", err)
	}
	// The root's memory.low is the sum of all memory requests, so 0 shows that the isolator has also
	// forgotten the group and its 32 MiB.
	wantFiles(t, iso.root, map[string]string{"memory.low": "0"})
}

// TestRevocableMemberAddsNoWeight checks that a small regular member can't turn the lent CPUs of its group into regular ones.
func TestRevocableMemberAddsNoWeight(t *testing.T) {
	iso := fakeIsolator(t)
	lent := inGroup("lent", isolator.Limits{})
	lent.Limits = isolator.Limits{CPURequestMilli: 3000, Revocable: true}
	mustPrepare(t, iso, lent)
	mustPrepare(t, iso, inGroup("regular", isolator.Limits{}))
	wantFiles(t, iso.root, map[string]string{"g/cpu.weight": "50", "g/cpu.max": "350000 100000"})
}
