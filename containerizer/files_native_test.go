package containerizer_test

import (
	"net"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
)

// TestRootHasNoDevices checks that a container's root is nodev, also if the runtime mounts it again.
func TestRootHasNoDevices(t *testing.T) {
	b := newTestbed(t)
	for _, tenant := range []string{"role somebody", "" /* the host's users */} {
		for _, readOnly := range []bool{false, true} {
			s := b.spec(t, `awk '$5 == "/" { print $6 }' /proc/self/mountinfo`)
			s.Tenant, s.ReadOnlyRoot = tenant, readOnly
			_, options, _ := b.run(t, s)
			if !strings.Contains(options, "nodev") || strings.Contains(options, "nosuid") || strings.HasPrefix(options, "ro") != readOnly {
				t.Errorf("tenant %q, read-only %t: the root is mounted with %q", tenant, readOnly, options)
			}
		}
	}
}

// TestDeepLayerIsRemoved leaves a tree in a container's root that has more levels than containerd has descriptors.
func TestDeepLayerIsRemoved(t *testing.T) {
	b := newTestbed(t)
	s := b.spec(t, `mkdir -p /deep/$(yes a | head -1500 | tr '\n' /)`)
	if _, err := b.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	end, err := b.Wait(t.Context(), s.ID)
	layer, layerErr := b.LayerDir(t.Context(), s.ID)
	if _, statErr := os.Stat(layer + "/deep/a"); err != nil || end.Code != 0 || layerErr != nil || statErr != nil {
		t.Fatal(end, err, layerErr, statErr)
	}
	conn, err := net.Dial("unix", b.daemon.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	socket, _ := conn.(*net.UnixConn).File() // after an error, the next call fails
	defer socket.Close()
	containerd, err := unix.GetsockoptUcred(int(socket.Fd()), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err == nil {
		err = unix.Prlimit(int(containerd.Pid), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1024, Max: 1024}, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the layer is removed", func() bool {
		_, err := os.Stat(layer)
		return err != nil
	})
}
