package containerizer_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"mezzo/containerizer"
)

// TestCopiedStagingMount checks that a launch succeeds although a recursive bind mount holds a copy of its
// staged volume. The kernel then refuses to remove the mount point.
func TestCopiedStagingMount(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	volume := t.TempDir()
	writeFile(t, filepath.Join(volume, "file"), "mine")
	for _, byLaunch := range []bool{true, false} {
		s := b.spec(t, "cat /data/file")
		s.Mounts = []containerizer.Mount{{Source: volume, Target: "/data"}}
		staging, other := b.StagingDirOf(s.ID), b.StagingDirOf("other")+"/0"
		err := b.LeaveStagedMounts(s.ID, volume)
		if byLaunch { // another container is being launched with a volume that, like /run, contains all staging directories
			err = errors.Join(err, b.LeaveStagedMounts("other", filepath.Dir(staging)))
		} else { // the path of this copy does not show what it is, so the agent leaves it alone
			err = errors.Join(err, b.LeaveStagedMounts("other", staging))
		}
		t.Cleanup(func() { _ = errors.Join(b.LeaveStagedMounts("other"), b.LeaveStagedMounts(s.ID)) }) // without dirs, it only cleans up
		if err != nil {
			t.Fatal(err)
		}
		if _, stdout, stderr := b.run(t, s); stdout != "mine" {
			t.Errorf("the container reads %q, %q", stdout, stderr)
		}
		if _, err := os.Stat(filepath.Join(other, filepath.Base(staging))); byLaunch && !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the other launch still has the volume: %v", err)
		}
	}
}

// TestUnreachableHostMounts checks that a container without an image starts if a mount of the host is
// covered by another, or goes away during the launch.
func TestUnreachableHostMounts(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	mount := func(t *testing.T, dir string) {
		if err := errors.Join(os.MkdirAll(dir, 0o755), syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m")); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	}
	t.Run("covered", func(t *testing.T) {
		dir := t.TempDir()
		mount(t, dir+"/inner")
		mount(t, dir)
		writeFile(t, dir+"/file", "")
		s := b.spec(t, "ls "+dir)
		s.Image = ""
		if _, stdout, stderr := b.run(t, s); stdout != "file\n" {
			t.Errorf("the container sees %q, %q", stdout, stderr)
		}
	})
	t.Run("vanishing", func(t *testing.T) {
		dir := t.TempDir() + "/session"
		mount(t, dir)
		s := b.spec(t, "echo once")
		s.Image = ""
		logOut := sync.OnceValue(func() error { return errors.Join(syscall.Unmount(dir, syscall.MNT_DETACH), os.Remove(dir)) })
		s.PopulateSandbox = func(context.Context, containerizer.SandboxUser) error { return logOut() }
		if _, stdout, stderr := b.run(t, s); stdout != "once\n" {
			t.Errorf("the container prints %q, %q", stdout, stderr)
		}
	})
}
