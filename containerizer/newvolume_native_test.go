package containerizer_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"mezzo/containerizer"
)

// TestNewVolume checks volumes with Mount.Make. With Fill, a new volume is a copy of the image's
// directory if there is one; otherwise it is empty and owned by the container's user. An existing
// volume is left unchanged.
func TestNewVolume(t *testing.T) {
	b := newBench(t)
	defer b.wantNothingLeft(t)
	dir := t.TempDir()
	// runWithVolume runs script with the named volume mounted at target, and returns its stdout.
	runWithVolume := func(target, volume, script string, fill bool) string {
		t.Helper()
		s := b.spec(t, script)
		s.User = "app"
		s.Mounts = []containerizer.Mount{{Source: filepath.Join(dir, volume), Target: target, Make: true, Fill: fill}}
		end, stdout, stderr := b.run(t, s)
		if end.Code != 0 {
			t.Errorf("end %+v, %q", end, stderr)
		}
		return stdout
	}
	if got := runWithVolume("/etc", "etc", "grep -c ^app: /etc/passwd; stat -c %u /etc", true); got != "1\n0\n" {
		t.Errorf("filled from the image: %q", got)
	}
	if got := runWithVolume("/data", "new", "echo mine > /data/file && stat -c %u /data", true); got != "1000\n" {
		t.Errorf("target missing from the image: %q", got)
	}
	if got := runWithVolume("/etc", "new", "ls -A /etc", true); got != "file\n" {
		t.Errorf("existing volume: %q", got)
	}
	if got := runWithVolume("/etc", "empty", "ls -A /etc | grep -v -e hosts -e resolv.conf; stat -c %u /etc", false); got != "1000\n" {
		t.Errorf("volume without Fill: %q", got)
	}
	// Containers that race to create the same volume must end up sharing it.
	var wg sync.WaitGroup
	specs := make([]containerizer.Spec, 4)
	for i := range specs {
		specs[i] = b.spec(t, "echo x >> /data/all")
		specs[i].Mounts = []containerizer.Mount{{Source: filepath.Join(dir, "shared"), Target: "/data", Make: true, Fill: true}}
		wg.Go(func() { b.run(t, specs[i]) })
	}
	wg.Wait()
	if text, err := os.ReadFile(filepath.Join(dir, "shared", "all")); err != nil || len(text) != 2*len(specs) {
		t.Errorf("shared file contains %q, %v; want one line per container", text, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 4 {
		t.Errorf("got %v, %v; want four volumes and no temporary directories", left, err)
	}
}
