package containerizer_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/errdefs"

	"mezzo/api/mesos/ids"
	"mezzo/containerizer"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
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
	if err := os.Remove(filepath.Join(bundle, "rootfs")); err != nil {
		t.Fatalf("the host still has a mount of the container's root: %v", err)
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

// TestSnapshotWithoutContainer checks that the next agent finds and removes what a launch has prepared before its agent died. An
// agent of release 0.3.0 has left a lease and a snapshot without labels, and one of 0.4.0 a snapshot with labels.
func TestSnapshotWithoutContainer(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "true")
	s.PopulateSandbox = func(context.Context, containerizer.SandboxUser) error {
		runtime.Goexit()
		return nil
	}
	var launch sync.WaitGroup
	launch.Go(func() { _, _ = b.Launch(t.Context(), s) })
	launch.Wait()

	ctx, layers := namespaces.WithNamespace(t.Context(), "mezzo"), b.daemon.Client().SnapshotService("overlayfs")
	img, err := b.images.Ensure(ctx, b.archive, images.IfAbsent, images.Requester{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	const leased, labeled = "0-leased", "1-labeled"
	labels := map[string]string{"mezzo/owner": filepath.Join(b.dir, "state"), "containerd.io/gc.root": "mezzo"}
	_, leaseErr := b.daemon.Client().LeasesService().Create(ctx, leases.WithID(leased), leases.WithLabels(labels))
	_, leasedErr := layers.Prepare(leases.WithLease(ctx, leased), leased, img.ChainID)
	_, labeledErr := layers.Prepare(ctx, labeled, img.ChainID, snapshots.WithLabels(labels))
	b.images, err = images.New(images.Config{}, images.Deps{Client: b.daemon.Client(), Log: daemontest.Log(t)})
	if err := errors.Join(leaseErr, leasedErr, labeledErr, err); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(b.dir, "state", "etc")); err != nil { // so that only containerd knows of the launch
		t.Fatal(err)
	}
	agent := b.restart(t)
	_, orphans, err := agent.Recover(t.Context(), nil)
	if !slices.Equal(orphans, []ids.ContainerID{leased, labeled, s.ID}) || err != nil {
		t.Fatalf("orphans %v, %v", orphans, err)
	}
	for _, id := range orphans {
		dir, err := agent.LayerDir(t.Context(), id)
		if dir == "" {
			t.Fatalf("%s has no layer: %v", id, err)
		}
		if err := errors.Join(os.WriteFile(dir+"/file", nil, 0o600), agent.Destroy(t.Context(), id)); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(dir + "/file"); err == nil {
			t.Errorf("the layer of %s still has its files", id)
		}
		if _, err := layers.Stat(ctx, string(id)); !errdefs.IsNotFound(err) {
			t.Errorf("the snapshot of %s: %v; want none", id, err)
		}
	}
}
