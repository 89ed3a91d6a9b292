package containerizer_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/pkg/namespaces"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/grant"
	"mezzo/containerizer"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/containerizer/ociruntime"
	"mezzo/images"
	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/isolator"
	"mezzo/isolator/security"
)

// The tests in this file and in *_native_test.go run real containers in a private containerd,
// without resource limits. They need root and containerd, and are skipped otherwise. This file
// contains the shared fixture and the basic life cycle tests.

// testbed is the test fixture: a Containerizer with its own containerd, image store and directory.
type testbed struct {
	*containerizer.Containerizer
	daemon         *daemontest.Server
	dir            string // contains the sandboxes, the archives and Config.StateDir ("state")
	archive        string // reference of a busybox image
	images         *images.Store
	userNamespaces string             // the user namespace mode of the Containerizers that restart creates
	runtime        ociruntime.Runtime // their runtime
	seq            int                // counter for unique container IDs and archive names
}

// newTestbed starts a containerd, builds a busybox image and returns a fixture that uses them.
func newTestbed(t testing.TB) *testbed {
	t.Helper()
	b := &testbed{daemon: daemontest.Start(t), dir: t.TempDir(), userNamespaces: containerizer.UsersAuto}
	if err := os.Chmod(b.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	b.runtime = findRuntime(t, cmp.Or(os.Getenv(runtimeVariable), ociruntime.Runc))
	b.archive = b.newArchive(t, imagetest.Options{})
	var err error
	b.images, err = images.New(images.Config{}, images.Deps{Client: b.daemon.Client(), Log: daemontest.Log(t)})
	if err != nil {
		t.Fatal(err)
	}
	b.Containerizer = b.restart(t)
	return b
}

// restart returns a new Containerizer with the same state directory, as a restarted agent would
// create it. It does not replace b.Containerizer or call Recover.
func (b *testbed) restart(t testing.TB) *containerizer.Containerizer {
	t.Helper()
	set, err := isolator.NewSet(security.New(security.Profiles{}))
	if err != nil {
		t.Fatal(err)
	}
	c, err := containerizer.New(
		containerizer.Config{StateDir: filepath.Join(b.dir, "state"), UserNamespaces: b.userNamespaces, Runtime: b.runtime},
		containerizer.Deps{Daemon: b.daemon.Daemon, Images: b.images, Isolators: set, Log: daemontest.Log(t)})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// newArchive builds a busybox image, writes it to a tar file and returns its file:// reference.
func (b *testbed) newArchive(t testing.TB, o imagetest.Options) (ref string) {
	t.Helper()
	img, err := imagetest.Build(o)
	if err != nil {
		testenv.Skip(t, err.Error())
	}
	b.seq++
	path := filepath.Join(b.dir, fmt.Sprintf("image-%d.tar", b.seq))
	if err := imagetest.WriteFile(path, imagetest.Named{Image: img}); err != nil {
		t.Fatal(err)
	}
	return "file://" + path
}

// spec returns a Spec that runs a shell command in the busybox image, with a new ID and sandbox. The ID names a cgroup
// of the host, so it differs between processes.
func (b *testbed) spec(t testing.TB, command string) containerizer.Spec {
	t.Helper()
	sandbox, err := os.MkdirTemp(b.dir, "sandbox-")
	if err != nil {
		t.Fatal(err)
	}
	b.seq++
	return containerizer.Spec{
		ID: ids.ContainerID(fmt.Sprintf("c%d-%d", os.Getpid(), b.seq)), Tenant: "role somebody", Image: b.archive, Shell: true, Value: command, Sandbox: sandbox,
		Terms: containerizer.Terms{Grant: grant.Everything()},
	}
}

// run launches s, waits for it to exit, destroys it, and returns its Termination and output.
func (b *testbed) run(t testing.TB, s containerizer.Spec) (end containerizer.Termination, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := b.Launch(ctx, s); err != nil {
		t.Fatal(err)
	}
	end, err := b.Wait(ctx, s.ID)
	if err != nil {
		t.Fatal(err)
	}
	stdout, stderr = output(t, s, "stdout"), output(t, s, "stderr")
	if err := b.Destroy(ctx, s.ID); err != nil {
		t.Fatal(err)
	}
	return end, stdout, stderr
}

// output returns the contents of the named file in the sandbox of s.
func output(t testing.TB, s containerizer.Spec, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(s.Sandbox, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// wantNothingLeft checks that no containers, leases, writable layers, root directories or bundles remain. A lease
// protects data from containerd's garbage collector.
func (b *testbed) wantNothingLeft(t testing.TB) {
	t.Helper()
	ctx := namespaces.WithNamespace(context.Background(), "mezzo")
	left, err := b.daemon.Client().Containers(ctx)
	if err != nil || len(left) > 0 {
		t.Errorf("containers left: %v, %v", left, err)
	}
	leases, err := b.daemon.Client().LeasesService().List(ctx)
	if err != nil || len(leases) > 0 {
		t.Errorf("leases left: %v, %v", leases, err)
	}
	if left, err := b.images.Pinned(ctx, filepath.Join(b.dir, "state")); err != nil || len(left) > 0 {
		t.Errorf("writable layers left: %v, %v", left, err)
	}
	// Containers without an image have their root directories in <StateDir>/host.
	if dirs, _ := os.ReadDir(filepath.Join(b.dir, "state", "host")); len(dirs) > 0 {
		t.Errorf("root directories left: %v", dirs)
	}
	// A bundle is the directory that containerd creates for a container's shim.
	bundles, err := filepath.Glob(filepath.Join(filepath.Dir(b.daemon.Address()), "state", "io.containerd.runtime.v2.task", "mezzo", "*"))
	if err != nil || len(bundles) > 0 {
		t.Errorf("bundles left: %v, %v", bundles, err)
	}
}

// TestLifecycle checks the basic life cycle: a container's exit code, usage and output are reported,
// Destroy is idempotent, and other calls fail with errs.NotFound afterwards.
func TestLifecycle(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "echo out; echo err >&2; pwd; exit 7")
	end, stdout, stderr := b.run(t, s)
	if end.Code != 7 || end.Unknown || time.Since(end.At) > time.Minute || end.Usage.CPU == 0 {
		t.Errorf("end %+v; want code 7, and some use of CPU", end)
	}
	if stdout != "out\n/mnt/mesos/sandbox\n" || stderr != "err\n" {
		t.Errorf("stdout %q, stderr %q", stdout, stderr)
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Errorf("destroy again: %v", err)
	}
	for _, f := range []func() error{
		func() error { _, err := b.Wait(t.Context(), s.ID); return err },
		func() error { return b.Signal(t.Context(), s.ID, syscall.SIGTERM) },
		func() error { _, err := b.Usage(t.Context(), s.ID); return err },
	} {
		if err := f(); !errors.Is(err, errs.NotFound) {
			t.Errorf("after Destroy: %v; want class %v", err, errs.NotFound)
		}
	}
}

// TestConcurrentContainers checks that containers that run concurrently each report their own exit
// code and output.
func TestConcurrentContainers(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	specs := make([]containerizer.Spec, 20)
	for i := range specs {
		specs[i] = b.spec(t, fmt.Sprintf("echo %d; exit %d", i, i))
		if i%4 == 3 {
			specs[i].Image = "" // every fourth container runs on the host's files
		}
	}
	var wg sync.WaitGroup
	for i, s := range specs {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if _, err := b.Launch(ctx, s); err != nil {
				t.Error(err)
				return
			}
			end, err := b.Wait(ctx, s.ID)
			if err != nil || end.Code != i || output(t, s, "stdout") != fmt.Sprintln(i) {
				t.Errorf("%s: end %+v, %v", s.ID, end, err)
			}
			if err := b.Destroy(ctx, s.ID); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// TestPulledImage checks that Launch pulls an image from a registry, and that Destroy cancels a
// stalled pull.
func TestPulledImage(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	reg := imagetest.NewRegistry(t)
	img, err := imagetest.Build(imagetest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := b.spec(t, "echo hello")
	s.Image = reg.Push(t, "a/b:1", img)
	if end, stdout, stderr := b.run(t, s); end.Code != 0 || stdout != "hello\n" {
		t.Errorf("end %+v, %q, %q", end, stdout, stderr)
	}
	// Destroying the container during the pull must make Launch fail and leave nothing behind.
	// The padding adds a layer that containerd does not have yet.
	other, err := imagetest.Build(imagetest.Options{Padding: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	s = b.spec(t, "true")
	s.Image = reg.Push(t, "a/slow:1", other) // also resets the registry's request counts
	// The channel is never closed, so the download hangs.
	reg.Misbehave(imagetest.Fault{Stall: make(chan struct{})})
	launched := make(chan error)
	go func() {
		_, err := b.Launch(t.Context(), s)
		launched <- err
	}()
	testenv.Until(t, "the registry is asked for a blob", func() bool { return reg.MaxRequestsPerBlob() > 0 })
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
	if err := <-launched; !errors.Is(err, errs.Conflict) {
		t.Errorf("the launch ended with %v; want class %v", err, errs.Conflict)
	}
	testenv.Until(t, "no lease is left", func() bool {
		leases, err := b.daemon.Client().LeasesService().List(namespaces.WithNamespace(context.Background(), "mezzo"))
		return err == nil && len(leases) == 0
	})
}
