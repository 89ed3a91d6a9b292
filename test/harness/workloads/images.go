package workloads

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/test/harness/netns"
)

// GoImage returns the path of an image's archive. The image has busybox, and the program of a Go package as /app.
func GoImage(t *testing.T, n *netns.Network, pkg string) string {
	root := filepath.Join(n.Dir, "app")
	build := exec.Command("go", "build", "-ldflags=-s", "-o", filepath.Join(root, "app"), pkg)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return writeImage(t, root)
}

// EtcdImage is like GoImage, for an image with this machine's etcd and etcdctl.
func EtcdImage(t *testing.T, n *netns.Network) string {
	return writeImage(t, filepath.Join(n.Dir, "etcd"), "/usr/bin/etcd", "/usr/bin/etcdctl")
}

func writeImage(t *testing.T, root string, programs ...string) (archive string) {
	image, err := imagetest.WithPrograms(root, programs...)
	if err != nil {
		t.Fatal(err)
	}
	archive = root + "-image.tar"
	if err := imagetest.WriteFile(archive, imagetest.Named{Image: image}); err != nil {
		t.Fatal(err)
	}
	return archive
}
