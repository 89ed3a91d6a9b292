package quiesce

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
	"mezzo/isolator/freezer"
)

func newCgroup(t *testing.T) freezer.Cgroup {
	t.Helper()
	testenv.NeedRoot(t, "creates a cgroup")
	for _, top := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		if _, err := os.Stat(top + "/cgroup.controllers"); err != nil {
			continue
		}
		dir := top + "/mezzo-test-" + rand.Text()
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.Remove(dir) })
		return freezer.Cgroup(dir)
	}
	testenv.Skip(t, "needs cgroups v2")
	return ""
}

// TestOtherFreezes checks that neither a pause nor the guard of the disk ends the other's freeze.
func TestOtherFreezes(t *testing.T) {
	full, other := newCgroup(t), newCgroup(t)
	begin := func() *Pause {
		s, err := Begin(t.Context(), Config{Cgroups: []freezer.Cgroup{full, other}, Limit: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := begin()
	if err := errors.Join(full.Set(true), other.Set(true), other.Set(false)); err != nil || !other.Frozen() {
		t.Fatalf("Set has ended the pause: %v", err)
	}
	if _, err := s.End(); err != nil || !full.Frozen() || other.Frozen() {
		t.Fatalf("after the pause: %v, frozen: %t and %t", err, full.Frozen(), other.Frozen())
	}

	s = begin()
	s.watchdog.Stop(startTimeout) // it sees the same as after the agent's death
	if !full.Frozen() || other.Frozen() {
		t.Fatalf("after the watchdog, frozen: %t and %t", full.Frozen(), other.Frozen())
	}
	if _, err := s.End(); !errors.Is(err, errs.Conflict) {
		t.Errorf("a pause in which a container has run: %v", err)
	}
	if err := full.Set(false); err != nil || full.Frozen() {
		t.Errorf("the cgroup stays frozen: %v", err)
	}
}

func TestNoFreezer(t *testing.T) {
	dir := t.TempDir() // like a cgroup of version 1
	if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("7\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Begin(t.Context(), Config{Cgroups: []freezer.Cgroup{freezer.Cgroup(dir)}}); !errors.Is(err, errs.Unsupported) {
		t.Errorf("got %v", err)
	}
}
