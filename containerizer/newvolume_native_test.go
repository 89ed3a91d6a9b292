package containerizer_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"mezzo/agent/launch"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/containerizer"
	"mezzo/internal/testenv"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.
// Its run method runs a Spec to completion and returns the output. The image has a user "app" with
// UID 1000.

// TestNewVolume checks volumes that the launch creates (Mount.CreateSource). With CopyFromImage, a
// new volume is a copy of the image's directory at the mount target, if there is one. Any other new
// volume is empty and owned by the container's user. An existing volume is left unchanged.
func TestNewVolume(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	dir := t.TempDir()
	// runWithVolume runs script with the named volume mounted at target, and returns its stdout.
	runWithVolume := func(target, volume, script string, copyFromImage bool) string {
		t.Helper()
		s := b.spec(t, script)
		s.User = "app"
		s.Mounts = []containerizer.Mount{{Source: filepath.Join(dir, volume), Target: target, CreateSource: true, CopyFromImage: copyFromImage}}
		end, stdout, stderr := b.run(t, s)
		if end.Code != 0 {
			t.Errorf("end %+v, %q", end, stderr)
		}
		return stdout
	}
	// The volume is a copy of the image's /etc: its passwd lists app, and root owns it.
	if got := runWithVolume("/etc", "etc", "grep -c ^app: /etc/passwd; stat -c %u /etc", true); got != "1\n0\n" {
		t.Errorf("filled from the image: %q", got)
	}
	// The image has no /data, so the volume starts empty and app owns it.
	if got := runWithVolume("/data", "new", "echo mine > /data/file && stat -c %u /data", true); got != "1000\n" {
		t.Errorf("target missing from the image: %q", got)
	}
	// The volume "new" exists by now, so it is not filled from /etc.
	if got := runWithVolume("/etc", "new", "ls -A /etc", true); got != "file\n" {
		t.Errorf("existing volume: %q", got)
	}
	// Without CopyFromImage, the volume is empty although the image has /etc.
	if got := runWithVolume("/etc", "empty", "ls -A /etc | grep -v -e hosts -e resolv.conf; stat -c %u /etc", false); got != "1000\n" {
		t.Errorf("volume without CopyFromImage: %q", got)
	}
	// Containers that race to create the same volume must end up sharing it.
	var wg sync.WaitGroup
	specs := make([]containerizer.Spec, 4)
	for i := range specs {
		specs[i] = b.spec(t, "echo x >> /data/all")
		specs[i].Mounts = []containerizer.Mount{{Source: filepath.Join(dir, "shared"), Target: "/data", CreateSource: true, CopyFromImage: true}}
		wg.Go(func() { b.run(t, specs[i]) })
	}
	wg.Wait()
	if text, err := os.ReadFile(filepath.Join(dir, "shared", "all")); err != nil || len(text) != len("x\n")*len(specs) {
		t.Errorf("shared file contains %q, %v; want one line per container", text, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 4 {
		t.Errorf("got %v, %v; want four volumes and no temporary directories", left, err)
	}
}

// TestNewVolumeSurvivesPowerLoss checks that the image's files are on disk, although the task syncs nothing.
func TestNewVolumeSurvivesPowerLoss(t *testing.T) {
	b, disk := newTestbed(t), testenv.SmallDisk(t, 16)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "cat /etc/passwd")
	plan := &launch.Plan{NamedDir: workdir.NamedVolumesDir(disk, workdir.Owner{}), NamedVolumes: []string{"v"}}
	attached, err := volume.Open(volume.Config{WorkDir: disk}).Attach(t.Context(), volume.Request{Plan: plan})
	if err != nil {
		t.Fatal(err)
	}
	defer attached.Close()
	s.CreateVolume = attached.Create
	s.Mounts = []containerizer.Mount{{Source: launch.NamedPath(plan.NamedDir, "v"), Target: "/etc", CreateSource: true, CopyFromImage: true}}
	_, want, _ := b.run(t, s)

	// A copy of the loop device's file has only what the file system has written out.
	afterLoss := exec.Command("unshare", "-m", "sh", "-ec", "cp image copy; mkdir after; mount -o loop copy after; cat after/volumes/named/@/@/v/data/passwd")
	afterLoss.Dir = filepath.Dir(disk)
	if got, err := afterLoss.CombinedOutput(); err != nil || want == "" || string(got) != want {
		t.Errorf("after a power loss: %q, %v; want %q", got, err, want)
	}
}
