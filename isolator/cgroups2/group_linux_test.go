package cgroups2

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"mezzo/isolator"
)

// TestCleanupRetriesGroupRemoval checks that a second Cleanup of a group's last member removes the
// group if the first one could not.
func TestCleanupRetriesGroupRemoval(t *testing.T) {
	iso := fakeIsolator(t)
	mustPrepare(t, iso, inGroup("a", isolator.Limits{MemRequestBytes: 32 * mib, MemLimitBytes: 32 * mib}))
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
	wantFiles(t, iso.root, map[string]string{"memory.low": "0"})
}
