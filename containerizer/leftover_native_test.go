package containerizer_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"mezzo/containerizer"
	"mezzo/internal/testenv"
)

// TestLeftoverOfRunc launches a container whose earlier launch ended while runc was creating it.
func TestLeftoverOfRunc(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "echo ran")
	if err := os.MkdirAll(filepath.Join(b.daemon.RuncRoot(), "mezzo", string(s.ID)), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, stdout, _ := b.run(t, s); stdout != "ran\n" {
		t.Errorf("stdout %q", stdout)
	}
}

// TestOrphan destroys a container that runs on, although its shim is dead and containerd has forgotten it. The test
// leaves what containerd leaves if it dies while it cleans up after the shim.
func TestOrphan(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "sleep 1000")
	l, err := b.Launch(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	shim, err := parentPID(int(l.PID))
	if err != nil {
		t.Fatal(err)
	}
	first, _ := os.FindProcess(int(l.PID)) // never fails on Linux
	b.daemon.Crash(t)
	if err := syscall.Kill(shim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	bundle := filepath.Join(filepath.Dir(b.daemon.Address()), "state", "io.containerd.runtime.v2.task", "mezzo", string(s.ID))
	if err := syscall.Unmount(filepath.Join(bundle, "rootfs"), syscall.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(bundle); err != nil {
		t.Fatal(err)
	}
	b.daemon.Revive(t)

	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(b.daemon.RuncRoot(), "mezzo", string(s.ID))); err == nil {
		_ = first.Kill()
		t.Fatal("the runtime still has the container")
	}
	testenv.Until(t, "the container's process has exited", func() bool { return syscall.Kill(int(l.PID), 0) != nil })
}

// TestLeftoverInShim checks that Recover finds a container of which only its place in a shim's group is left.
func TestLeftoverInShim(t *testing.T) {
	b := newTestbed(t)
	group := filepath.Join(containerizer.ShimsDir(filepath.Join(b.dir, "state")), "dead")
	if err := errors.Join(os.Mkdir(group, 0o700), os.WriteFile(filepath.Join(group, "gone"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, orphans, err := b.Recover(t.Context(), nil); err != nil || len(orphans) != 1 {
		t.Fatalf("got the orphans %v, %v; want one", orphans, err)
	}
	if err := b.Destroy(t.Context(), "gone"); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(group); err == nil {
		t.Error("the group is left")
	}
}
