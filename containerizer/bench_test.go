package containerizer_test

import (
	"fmt"
	"os/exec"
	"testing"

	"mezzo/containerizer"
	"mezzo/images"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.

// BenchmarkLifecycle measures a container's whole life cycle, from launch to removal, with and
// without an image. As a baseline, it runs the same image with `ctr run` in the same containerd.
func BenchmarkLifecycle(b *testing.B) {
	bed := newTestbed(b)
	// bed.archive is the reference of the busybox image.
	// Import the image first, so that the import is not measured and ctr can find the image.
	if _, err := bed.images.Ensure(b.Context(), bed.archive, images.IfAbsent, images.Requester{}, nil); err != nil {
		b.Fatal(err)
	}
	b.Run("image", func(b *testing.B) {
		for b.Loop() {
			bed.run(b, bed.spec(b, "true"))
		}
	})
	b.Run("host", func(b *testing.B) {
		for b.Loop() {
			s := bed.spec(b, "true")
			s.Image = ""
			bed.run(b, s)
		}
	})
	b.Run("ctr", func(b *testing.B) {
		for n := 0; b.Loop(); n++ {
			cmd := exec.Command("ctr", "-a", bed.daemon.Address(), "-n", "mezzo", "run", "--rm", "--net-host",
				bed.archive, fmt.Sprintf("ctr-%d", n), "/bin/sh", "-c", "true")
			if out, err := cmd.CombinedOutput(); err != nil {
				b.Fatalf("%v: %s", err, out)
			}
		}
	})
}

// BenchmarkLaunch measures the time until a container's process is running.
func BenchmarkLaunch(b *testing.B) {
	bed := newTestbed(b)
	var last containerizer.Spec
	for b.Loop() {
		b.StopTimer()
		if last.ID != "" {
			if err := bed.Destroy(b.Context(), last.ID); err != nil {
				b.Fatal(err)
			}
		}
		last = bed.spec(b, "sleep 1000")
		b.StartTimer()
		if _, err := bed.Launch(b.Context(), last); err != nil {
			b.Fatal(err)
		}
	}
}
