//go:build root && linux

package cgroups2

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
)

// This file tests the holder, the systemd unit whose cgroup contains all containers. The process
// and cgroup helpers are in root_test.go.

func systemctl(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "systemctl", args...).CombinedOutput(); err != nil {
		t.Fatalf("systemctl %q: %v: %s", args, err, out)
	}
}

// TestRootHolderUnit checks that containers are created in the holder's cgroup, and keep running with
// their limits when systemd is reloaded or the holder is stopped. It also checks that the holder can
// be started again if systemd left its empty cgroup behind.
func TestRootHolderUnit(t *testing.T) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		t.Skipf("no systemd: %v", err)
	}
	h := holder{unit: "mezzo-test-tasks.service", slice: "mezzo.slice"} // a real agent may be using the default unit
	dir := filepath.Join(cgroupRoot, h.slice, h.unit)
	t.Cleanup(func() {
		removeTree(t, dir)
		_ = exec.Command("systemctl", "stop", h.unit).Run()
	})
	// setUp does what a starting agent does: it starts the holder if needed and creates an Isolator.
	setUp := func() *Isolator {
		t.Helper()
		cfg, err := h.setUp(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if want := filepath.Join(dir, "tasks"); cfg.Root != want {
			t.Errorf("root is %s, want %s", cfg.Root, want)
		}
		return mustNew(t, cfg)
	}
	iso := setUp()
	c := isolatortest.Container("survivor")
	mustPrepare(t, iso, c)
	p := startHelper(t, iso, c.ID, "nothing") // a process that only sleeps
	p.waitReady(t)
	// check verifies that the container still runs with its limit, and that iso can add another one.
	check := func(when string, iso *Isolator) {
		t.Helper()
		if got := readTrimmed(t, filepath.Join(iso.root, "survivor/memory.max")); got != "67108864" { // 64 MiB, from isolatortest.Container
			t.Errorf("%s: memory.max is %s, want 64 MiB", when, got)
		}
		if !p.isRunning() {
			t.Fatalf("%s: the container died", when)
		}
		mustPrepare(t, iso, isolatortest.Container("other"))
		if err := iso.Cleanup(t.Context(), "other"); err != nil {
			t.Errorf("%s: %v", when, err)
		}
	}
	check("at first", iso)
	systemctl(t, "daemon-reload")
	check("after a reload", iso)
	check("after a second setup", setUp())

	// Stopping the unit kills only its own process (KillMode=process). A restarted agent finds the
	// container again.
	systemctl(t, "stop", h.unit)
	restarted := setUp()
	if orphans, err := restarted.Recover(t.Context(), []isolator.Container{c}); len(orphans) != 0 || err != nil {
		t.Errorf("Recover: %v, %v", orphans, err)
	}
	check("after the holder was stopped", restarted)
	if err := restarted.Kill(t.Context(), c.ID); err != nil {
		t.Error(err)
	}
	p.waitExit(t)
	if err := restarted.Cleanup(t.Context(), c.ID); err != nil {
		t.Error(err)
	}
	// Prepare must fail once the stopped holder's empty cgroup is gone. systemd does not always remove
	// that cgroup, so remove it here.
	removeTree(t, dir)
	if err := restarted.Prepare(t.Context(), c, isolatortest.Spec()); !errors.Is(err, errs.Unavailable) {
		t.Errorf("Prepare without the root: got %v, want %v", err, errs.Unavailable)
	}
	// Recreate the cgroup as systemd sometimes leaves it. systemd can't start a unit in a cgroup that
	// has controllers enabled, so setUp must remove the leftover first.
	cgroupTree := kernelTree()
	if err := cgroupTree.mkdirAll(restarted.root); err != nil {
		t.Fatal(err)
	}
	if err := cgroupTree.enable(restarted.root, "memory"); err != nil {
		t.Fatal(err)
	}
	mustPrepare(t, setUp(), c)
}
