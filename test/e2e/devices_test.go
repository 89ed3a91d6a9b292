package e2e

import (
	"context"
	"strings"
	"testing"
	"time"
)

// TestDevices checks that the cgroup lets a task open only the devices that it was given. The tasks run as root
// on the host's files, where they find files for two devices, so nothing else stands in their way. The "GPU" is
// /dev/kmsg, which is harmless to open. The other numbers are those of /dev/loop-control.
func TestDevices(t *testing.T) {
	s := setup(t).secondCluster(t, "devices")
	dir := s.work + "-files"
	s.sh(t, "rm -rf "+dir+"; mkdir -p "+dir+"/cdi && cd "+dir+` && mknod gpu c 1 11 && mknod other c 10 237 && echo '{
		"cdiVersion": "0.7.0", "kind": "example.com/gpu",
		"devices": [{"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/kmsg"}]}}]}' > cdi/gpu.json`)
	ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
	defer cancel()
	if err := s.start(ctx, installDir, "--containerd=private", "--cdi_spec_dirs="+dir+"/cdi"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), s.ScaleTimeout(time.Minute))
		defer cancel()
		if err := s.stop(ctx); err != nil {
			t.Error(err)
		}
	})

	const opened, denied = "opened", "Operation not permitted" // nodev and file modes give "Permission denied"
	for _, tt := range []struct{ gpus, files, path, want string }{
		{"1", "--image=" + plainImage, "/dev/gpu0", opened},
		{"1", "--host-files", dir + "/gpu", opened},
		{"1", "--host-files", dir + "/other", denied},
		{"0", "--host-files", dir + "/gpu", denied},
	} {
		r := s.mezzo(t, "run", "--quiet", "--cpus=1", "--gpus="+tt.gpus, tt.files, "--", "sh", "-c", "true >> "+tt.path+" && echo "+opened)
		if !strings.Contains(r.stdout+r.stderr, tt.want) {
			t.Errorf("with %s GPUs and %s, %s: got %+v, want %q", tt.gpus, tt.files, tt.path, r, tt.want)
		}
	}
}
