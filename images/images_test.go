package images_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/testenv"
)

// The tests of this file run a real containerd against a registry in this
// process. Each test has one containerd; its subtests share it.
//
// The last two arguments of Store.Ensure are the requester and a progress
// callback. "mezzo" is the Store's default containerd namespace. An error's "class" is the
// sentinel of package errs that it wraps. Registry.Misbehave sets how the registry fails from then on:
// a Fault with a User makes it require that login, and an empty Fault restores normal service.

// nobody is a requester without a principal and without credentials.
var nobody images.Requester

// buildImage builds a test image. It skips the test if that fails, for example without busybox.
func buildImage(t testing.TB, o imagetest.Options) v1.Image {
	t.Helper()
	img, err := imagetest.Build(o)
	if err != nil {
		testenv.Skip(t, err.Error())
	}
	return img
}

func newStore(t testing.TB, c *containerd.Client, cfg images.Config) *images.Store {
	t.Helper()
	cfg.Backoff = backoff.Policy{Min: time.Millisecond, Max: time.Millisecond}
	store, err := images.New(cfg, images.Deps{Client: c, Log: daemontest.Log(t)})
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// waitForNoLeases waits until containerd has no leases left, and fails the test after a minute.
// Every fetch holds a lease against garbage collection, so a remaining lease is a leak.
func waitForNoLeases(t testing.TB, c *containerd.Client) {
	t.Helper()
	ctx := namespaces.WithNamespace(context.Background(), "mezzo")
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		remaining, err := c.LeasesService().List(ctx)
		if err == nil && len(remaining) == 0 {
			return
		}
		select {
		case <-tick.C: // a cancelled fetch cleans up after Ensure has returned
		case <-ctx.Done():
			t.Fatalf("leases left: %+v, %v", remaining, err)
		}
	}
}

// TestDigestOfATag checks that an image which was pulled by its tag is found by its digest without the registry, even after
// the tag has moved on.
func TestDigestOfATag(t *testing.T) {
	reg, store := imagetest.NewRegistry(t), newStore(t, daemontest.Start(t).Client(), images.Config{})
	var pinned []string
	for _, version := range []string{"V=1", "V=2"} {
		ref := reg.Push(t, "app:1", buildImage(t, imagetest.Options{Env: []string{version}}))
		img, err := store.Ensure(t.Context(), ref, images.Always, nobody, nil)
		if err == nil {
			_, err = store.Pin(namespaces.WithNamespace(t.Context(), "mezzo"), "agent", version[2:], img)
		}
		if err != nil {
			t.Fatal(err)
		}
		pinned = append(pinned, ref+"@"+img.Digest.String())
	}
	reg.Misbehave(imagetest.Fault{Status: 404})
	for i, ref := range pinned {
		if img, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil); err != nil || img.Config.Env[0] != fmt.Sprint("V=", i+1) {
			t.Errorf("%s: got %+v, %v", ref, img.Config, err)
		}
	}
}

// TestPull checks pulling from a registry: by tag and by digest, under both pull policies, with the
// agent's credentials, and the error reported for each kind of failure.
func TestPull(t *testing.T) {
	daemon := daemontest.Start(t)
	img := buildImage(t, imagetest.Options{
		Entrypoint: []string{"/bin/echo"}, Cmd: []string{"hello"}, Env: []string{"A=b"},
		User: "app", WorkingDir: "/home/app",
	})
	digest, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}

	t.Run("good", func(t *testing.T) {
		reg := imagetest.NewRegistry(t)
		ref := reg.Push(t, "a/good:1", img)
		store := newStore(t, daemon.Client(), images.Config{})
		got, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got.Digest.String() != digest.String() || got.Ref != ref {
			t.Errorf("got %s %s; want %s %s", got.Ref, got.Digest, ref, digest)
		}
		c := got.Config
		if fmt.Sprintln(c.Entrypoint, c.Cmd, c.Env, c.User, c.WorkingDir) != "[/bin/echo] [hello] [A=b] app /home/app\n" {
			t.Errorf("config %+v", c)
		}
		reg.Misbehave(imagetest.Fault{Status: 500})
		if _, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil); err != nil {
			t.Errorf("Ensure of a local image while the registry is failing: %v", err)
		}
		byDigest := ref[:strings.LastIndex(ref, ":")] + "@" + digest.String()
		reg.Misbehave(imagetest.Fault{})
		if _, err := store.Ensure(t.Context(), byDigest, images.IfAbsent, nobody, nil); err != nil {
			t.Errorf("by digest: %v", err)
		}
		waitForNoLeases(t, daemon.Client())
	})

	t.Run("moved tag", func(t *testing.T) {
		reg := imagetest.NewRegistry(t)
		ref := reg.Push(t, "a/moved:1", img)
		store := newStore(t, daemon.Client(), images.Config{})
		first, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil)
		if err != nil {
			t.Fatal(err)
		}
		reg.Push(t, "a/moved:1", buildImage(t, imagetest.Options{User: "nobody"}))
		same, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil)
		if err != nil || same.Digest != first.Digest {
			t.Errorf("if absent: got %s, %v; want %s", same.Digest, err, first.Digest)
		}
		moved, err := store.Ensure(t.Context(), ref, images.Always, nobody, nil)
		if err != nil || moved.Digest == first.Digest || moved.Config.User != "nobody" {
			t.Errorf("always: got %s, %v; want a digest other than %s", moved.Digest, err, first.Digest)
		}
	})

	t.Run("errors", func(t *testing.T) {
		reg := imagetest.NewRegistry(t)
		ref := reg.Push(t, "a/errors:1", img)
		foreign := reg.Push(t, "a/foreign:1", buildImage(t, imagetest.Options{Arch: "s390x"}))
		store := newStore(t, daemon.Client(), images.Config{})
		for _, tt := range []struct {
			name, ref string
			fault     imagetest.Fault
			class     error
			wantText  string
		}{
			{"no such image", reg.Host + "/a/none:1", imagetest.Fault{}, errs.NotFound, "there is no such image"},
			{"wrong architecture", foreign, imagetest.Fault{}, errs.Invalid, "built for linux/s390x"},
			{"no credentials", ref, imagetest.Fault{User: "u", Password: "p"}, errs.Invalid, "without credentials"},
			{"forbidden", ref, imagetest.Fault{Status: 403}, errs.Invalid, "without credentials"},
			{"broken", ref, imagetest.Fault{Status: 500}, errs.Unavailable, "an internal problem"},
			{"connection refused", "127.0.0.1:1/a/b:1", imagetest.Fault{}, errs.Unavailable, "cannot be reached"},
			{"bad reference", "a/UPPER", imagetest.Fault{}, errs.Invalid, "lowercase"},
		} {
			reg.Misbehave(tt.fault)
			_, err := store.Ensure(t.Context(), tt.ref, images.IfAbsent, nobody, nil)
			if !errors.Is(err, tt.class) || !strings.Contains(err.Error(), tt.wantText) || !strings.Contains(err.Error(), tt.ref) {
				t.Errorf("%s: got %v; want class %v, saying %q and %q", tt.name, err, tt.class, tt.wantText, tt.ref)
			}
			if isTypo := tt.name == "no such image" || tt.name == "no credentials"; isTypo && strings.Count(err.Error(), tt.ref) != 1 {
				t.Errorf("%s: %v; want the image named once", tt.name, err)
			}
		}
		waitForNoLeases(t, daemon.Client())
	})

	t.Run("credentials", func(t *testing.T) {
		reg := imagetest.NewRegistry(t)
		ref := reg.Push(t, "a/private:1", img)
		reg.Misbehave(imagetest.Fault{User: "user", Password: "secret"})
		for password, ok := range map[string]bool{"secret": true, "wrong": false} {
			store := newStore(t, daemon.Client(), images.Config{DockerConfig: writeDockerConfig(t, reg.Host, "user", password)})
			_, err := store.Ensure(t.Context(), ref, images.Always, nobody, nil)
			if (err == nil) != ok {
				t.Errorf("password %s: got %v; want success = %v", password, err, ok)
			}
			if err != nil && strings.Contains(err.Error(), password) {
				t.Errorf("the error leaks the password: %v", err)
			}
		}
	})
}

// writeDockerConfig writes a Docker config.json with credentials for host, and returns its path.
func writeDockerConfig(t *testing.T, host, user, password string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.json")
	auth := base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
	text := fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, host, auth)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestCorrupt checks that a layer that does not match its digest is retried once and then rejected,
// and that a later pull succeeds once the registry is repaired.
func TestCorrupt(t *testing.T) {
	daemon := daemontest.Start(t)
	reg := imagetest.NewRegistry(t)
	ref := reg.Push(t, "a/corrupt:1", buildImage(t, imagetest.Options{}))
	store := newStore(t, daemon.Client(), images.Config{})

	reg.Misbehave(imagetest.Fault{Corrupt: true})
	_, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil)
	if !errors.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), "does not match its digest") {
		t.Errorf("got %v; want class %v", err, errs.Corrupt)
	}
	if n := reg.MaxRequestsPerBlob(); n != 2 {
		t.Errorf("the damaged layer was requested %d times; want 2", n)
	}
	reg.Misbehave(imagetest.Fault{})
	if _, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil); err != nil {
		t.Errorf("from the repaired registry: %v", err)
	}
	waitForNoLeases(t, daemon.Client())
}

// TestCancelAndShare checks that a fetch is aborted without leaking its lease when its only caller
// cancels, and that concurrent callers share one fetch.
func TestCancelAndShare(t *testing.T) {
	daemon := daemontest.Start(t)
	reg := imagetest.NewRegistry(t)
	ref := reg.Push(t, "a/slow:1", buildImage(t, imagetest.Options{Padding: 1 << 20}))
	store := newStore(t, daemon.Client(), images.Config{})

	// The registry stalls in the middle of each layer. Cancel the fetch once it reports progress.
	stall := make(chan struct{})
	reg.Misbehave(imagetest.Fault{Stall: stall})
	ctx, cancel := context.WithCancel(t.Context())
	progress := make(chan images.Progress, 1)
	result := make(chan error)
	go func() {
		_, err := store.Ensure(ctx, ref, images.IfAbsent, nobody, func(p images.Progress) {
			if p.TotalBytes > 2<<20 { // the manifest was read: the total includes busybox and the padding
				select {
				case progress <- p:
				default:
				}
			}
		})
		result <- err
	}()
	if p := <-progress; p.DoneBytes >= p.TotalBytes {
		t.Errorf("a stalled fetch is reported as complete: %+v", p)
	}
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v; want context.Canceled", err)
	}
	waitForNoLeases(t, daemon.Client())
	close(stall)

	// Push an image with a new layer, which also resets the request counts. Eight concurrent callers
	// must download no blob twice.
	reg.Push(t, "a/slow:1", buildImage(t, imagetest.Options{Padding: 2 << 20}))
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if _, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := reg.MaxRequestsPerBlob(); n != 1 {
		t.Errorf("concurrent callers requested a blob %d times; want 1", n)
	}
	waitForNoLeases(t, daemon.Client())
}

// TestArchive checks that OCI and Docker archives are imported, that damaged or unsuitable files are
// rejected with a clear error, and that a changed file is imported again.
func TestArchive(t *testing.T) {
	daemon := daemontest.Start(t)
	store := newStore(t, daemon.Client(), images.Config{})
	img := buildImage(t, imagetest.Options{User: "app"})
	other := buildImage(t, imagetest.Options{User: "nobody"})
	digest, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// writeArchive creates a file in dir and returns its file:// reference.
	writeArchive := func(name string, write func(io.Writer) error) string {
		var buf bytes.Buffer
		if err := write(&buf); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, buf.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		return "file://" + path
	}
	one := imagetest.Named{Name: "docker.io/library/one:latest", Image: img}
	two := imagetest.Named{Name: "docker.io/library/two:latest", Image: other}
	oci := writeArchive("oci.tar", func(w io.Writer) error { return imagetest.WriteOCI(w, one) })
	zipped := writeArchive("oci.tar.gz", func(w io.Writer) error {
		z := gzip.NewWriter(w)
		return errors.Join(imagetest.WriteOCI(z, one), z.Close())
	})
	nameless := writeArchive("nameless.tar", func(w io.Writer) error { return imagetest.WriteOCI(w, imagetest.Named{Image: img}) })
	docker := writeArchive("docker.tar", func(w io.Writer) error { return imagetest.WriteDocker(w, one) })
	both := writeArchive("both.tar", func(w io.Writer) error { return imagetest.WriteOCI(w, one, two) })
	text := writeArchive("text", func(w io.Writer) error { _, err := io.WriteString(w, "this is not a tar"); return err })
	foreign := writeArchive("foreign.tar", func(w io.Writer) error {
		return imagetest.WriteOCI(w, imagetest.Named{Image: buildImage(t, imagetest.Options{Arch: "s390x"})})
	})
	empty := writeArchive("empty.tar", func(w io.Writer) error { return tar.NewWriter(w).Close() })
	short := writeArchive("short.tar", func(w io.Writer) error {
		var buf bytes.Buffer
		err := imagetest.WriteOCI(&buf, one)
		w.Write(buf.Bytes()[:buf.Len()/2])
		return err
	})
	damaged := writeArchive("damaged.tar", func(w io.Writer) error {
		var buf bytes.Buffer
		err := imagetest.WriteOCI(&buf, one)
		buf.Bytes()[buf.Len()/2] ^= 1
		w.Write(buf.Bytes())
		return err
	})

	// The damaged archive must come first, because blobs that containerd already has are not read again.
	if _, err := store.Ensure(t.Context(), damaged, images.IfAbsent, nobody, nil); !errors.Is(err, errs.Corrupt) {
		t.Errorf("%s: got %v; want class %v", damaged, err, errs.Corrupt)
	}
	// All of these resolve to img. "#name" selects one image of an archive.
	for _, ref := range []string{oci, zipped, nameless, both + "#one:latest", both + "#docker.io/library/one:latest"} {
		got, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil)
		if err != nil || got.Digest.String() != digest.String() {
			t.Errorf("%s: got %s, %v; want %s", ref, got.Digest, err, digest)
		}
	}
	if got, err := store.Ensure(t.Context(), docker, images.IfAbsent, nobody, nil); err != nil || got.Config.User != "app" {
		t.Errorf("%s: got %+v, %v", docker, got, err)
	}

	// References that must be rejected.
	pipe := filepath.Join(dir, "pipe.tar")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for ref, want := range map[string]struct {
		class    error
		wantText string
	}{
		both:                          {errs.Invalid, "several images"},
		both + "#three":               {errs.NotFound, `no image "three"`},
		text:                          {errs.Corrupt, "cut off or damaged"},
		foreign:                       {errs.Invalid, "built for linux/s390x"},
		empty:                         {errs.Invalid, "not an OCI or docker archive"},
		short:                         {errs.Corrupt, ""},
		"file://" + dir + "/none.tar": {errs.NotFound, "no such archive on this agent"},
		"file://" + dir:               {errs.Invalid, "not a regular file"},
		"file://" + pipe:              {errs.Invalid, "not a regular file"},
		"file:///proc/kmsg":           {errs.Corrupt, "is empty"}, // has size 0, but reading it would block
	} {
		_, err := store.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil)
		if !errors.Is(err, want.class) || !strings.Contains(err.Error(), want.wantText) {
			t.Errorf("%s: got %v; want class %v and %q", ref, err, want.class, want.wantText)
		}
	}

	// A file that has changed is imported again.
	oci = writeArchive("oci.tar", func(w io.Writer) error { return imagetest.WriteOCI(w, two) })
	if got, err := store.Ensure(t.Context(), oci, images.IfAbsent, nobody, nil); err != nil || got.Config.User != "nobody" {
		t.Errorf("replaced archive: got %+v, %v", got, err)
	}
	waitForNoLeases(t, daemon.Client())

	// The names inside an archive must not be registered, or they would shadow registry images.
	ctx := namespaces.WithNamespace(t.Context(), "mezzo")
	if _, err := daemon.Client().GetImage(ctx, one.Name); err == nil {
		t.Errorf("importing a file:// archive made an image named %s", one.Name)
	}

	// Import, in contrast, stores the image under the registry name that its caller chooses.
	r, err := os.Open(strings.TrimPrefix(docker, "file://"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got, err := store.Import(t.Context(), "busybox", r); err != nil || got.Ref != "docker.io/library/busybox:latest" {
		t.Errorf("import: got %+v, %v", got, err)
	}
}

// TestPin checks that a pinned image's snapshot survives the deletion of the image's name, and can
// be garbage-collected after Unpin and Collect.
func TestPin(t *testing.T) {
	daemon := daemontest.Start(t)
	store := newStore(t, daemon.Client(), images.Config{})
	path := filepath.Join(t.TempDir(), "a.tar")
	if err := imagetest.WriteFile(path, imagetest.Named{Image: buildImage(t, imagetest.Options{})}); err != nil {
		t.Fatal(err)
	}
	img, err := store.Ensure(t.Context(), "file://"+path, images.IfAbsent, nobody, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx := namespaces.WithNamespace(t.Context(), "mezzo")
	for range 2 { // Pin is idempotent
		if _, err := store.Pin(ctx, "agent", "task-1", img); err != nil {
			t.Fatal(err)
		}
	}
	// deleteAndCollect deletes the image's name and runs containerd's garbage collector.
	deleteAndCollect := func() {
		t.Helper()
		if err := daemon.Client().ImageService().Delete(ctx, "file://"+path); err != nil {
			t.Fatal(err)
		}
		// Deleting a lease with "synchronous" waits for the garbage collector.
		l, err := daemon.Client().LeasesService().Create(ctx, leases.WithRandomID())
		if err == nil {
			err = daemon.Client().LeasesService().Delete(ctx, l, leases.SynchronousDelete)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	deleteAndCollect()
	snapshots := daemon.Client().SnapshotService("overlayfs")
	if _, err := snapshots.Stat(ctx, img.ChainID); err != nil {
		t.Errorf("the image is pinned, but its snapshot is gone: %v", err)
	}
	if _, err := daemon.Client().ContentStore().Info(ctx, img.Digest); err != nil {
		t.Errorf("the image is pinned, but its manifest is gone: %v", err)
	}
	if err := store.Unpin(ctx, "task-1"); err != nil {
		t.Error(err)
	}
	if err := store.Unpin(ctx, "task-1"); err != nil {
		t.Errorf("second Unpin: %v", err)
	}
	if err := store.Collect(ctx); err != nil {
		t.Error(err)
	}
	// Restore the name, so that it can be deleted again, this time without a pin.
	img, err = store.Ensure(t.Context(), "file://"+path, images.IfAbsent, nobody, nil)
	if err != nil {
		t.Fatal(err)
	}
	deleteAndCollect()
	if _, err := snapshots.Stat(ctx, img.ChainID); err == nil {
		t.Error("the image is neither named nor pinned, but its snapshot is kept")
	}
}

// TestPrune checks that Prune removes an unused image and its content, but keeps images that are
// pinned, selected by the keep function, or recently returned by Ensure.
func TestPrune(t *testing.T) {
	daemon := daemontest.Start(t)
	// Prune keeps an image for PruneGrace after Ensure. 1 ns disables that; 0 would mean the
	// default.
	store := newStore(t, daemon.Client(), images.Config{PruneGrace: time.Nanosecond})
	dir := t.TempDir()
	const pinned, kept, idle = 0, 1, 2 // indexes into refs and all
	var refs []string
	var all []images.Image
	for _, name := range []string{"pinned", "kept", "idle"} {
		path := filepath.Join(dir, name+".tar")
		// The environment variable gives each image its own digest.
		img := buildImage(t, imagetest.Options{Env: []string{"NAME=" + name}})
		if err := imagetest.WriteFile(path, imagetest.Named{Image: img}); err != nil {
			t.Fatal(err)
		}
		got, err := store.Ensure(t.Context(), "file://"+path, images.IfAbsent, nobody, nil)
		if err != nil {
			t.Fatal(err)
		}
		refs, all = append(refs, "file://"+path), append(all, got)
	}
	ctx := namespaces.WithNamespace(t.Context(), "mezzo")
	if _, err := store.Pin(ctx, "agent", "task-1", all[pinned]); err != nil {
		t.Fatal(err)
	}
	removed, err := store.Prune(t.Context(), func(r images.Ref) bool { return r.String() == refs[kept] })
	if err != nil || len(removed) != 1 || removed[0] != refs[idle] {
		t.Errorf("removed %v, %v, want %s alone", removed, err, refs[idle])
	}
	left, err := daemon.Client().ImageService().List(ctx)
	if err != nil || len(left) != 2 {
		t.Errorf("remaining images: got %v, %v; want 2", left, err)
	}
	if _, err := daemon.Client().ContentStore().Info(ctx, all[idle].Digest); err == nil {
		t.Error("the content of the pruned image still exists")
	}
	if got, err := store.Ensure(t.Context(), refs[idle], images.IfAbsent, nobody, nil); err != nil || got.ChainID != all[idle].ChainID {
		t.Errorf("fetched again: %+v, %v", got, err)
	}
	// With the default PruneGrace, images that Ensure just returned are kept.
	defaultGrace := newStore(t, daemon.Client(), images.Config{})
	for _, ref := range refs {
		if _, err := defaultGrace.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil); err != nil {
			t.Fatal(err)
		}
	}
	if removed, err := defaultGrace.Prune(t.Context(), func(images.Ref) bool { return false }); len(removed) > 0 || err != nil {
		t.Errorf("Prune within the grace period: removed %v, %v; want none", removed, err)
	}
}

// TestPruneEscapedPaths checks that Prune recognizes archives whose paths must be escaped in a
// reference: it keeps them on request, and removes them otherwise.
func TestPruneEscapedPaths(t *testing.T) {
	store := newStore(t, daemontest.Start(t).Client(), images.Config{PruneGrace: time.Nanosecond})
	dir, img := t.TempDir(), buildImage(t, imagetest.Options{})
	refs := make(map[images.Ref]bool)
	for _, file := range []string{"a?b.tar", "100%.tar", "a%20b.tar"} {
		if err := imagetest.WriteFile(filepath.Join(dir, file), imagetest.Named{Image: img}); err != nil {
			t.Fatal(err)
		}
		name := "file://" + dir + "/" + url.PathEscape(file)
		ref, err := images.ParseRef(name)
		if err != nil {
			t.Fatal(err)
		}
		refs[ref] = true
		if _, err := store.Ensure(t.Context(), name, images.IfAbsent, nobody, nil); err != nil {
			t.Fatal(err)
		}
	}
	if removed, err := store.Prune(t.Context(), func(r images.Ref) bool { return refs[r] }); len(removed) > 0 || err != nil {
		t.Errorf("keeping all: removed %q, %v", removed, err)
	}
	if removed, err := store.Prune(t.Context(), func(images.Ref) bool { return false }); len(removed) != len(refs) || err != nil {
		t.Errorf("keeping none: removed %q, %v; want %d images", removed, err, len(refs))
	}
}

// TestTaskCredentials checks that a task can pull with its own credentials, that callers without valid
// credentials can't use the cached image afterwards, and that errors never contain a password.
func TestTaskCredentials(t *testing.T) {
	store := newStore(t, daemontest.Start(t).Client(), images.Config{})
	reg := imagetest.NewRegistry(t)
	ref := reg.Push(t, "a/private:1", buildImage(t, imagetest.Options{}))
	reg.Misbehave(imagetest.Fault{User: "web", Password: "hunter2"})
	withPassword := func(password string) images.Credentials { // credsStore names a helper that must not be run
		return fmt.Appendf(nil, `{"credsStore": "missing", "auths": {%q: {"username": "web", "password": %q}}}`, reg.Host, password)
	}
	for _, step := range []struct {
		creds images.Credentials
		ok    bool
	}{
		{withPassword("hunter2"), true},        // from here on, the image is on this machine
		{nil, false},                           // no credentials
		{withPassword("hunter3"), false},       // wrong password
		{images.Credentials("hunter2"), false}, // not a config.json
		{withPassword("hunter2"), true},
	} {
		_, err := store.Ensure(t.Context(), ref, images.IfAbsent, images.Requester{Credentials: step.creds}, nil)
		if (err == nil) != step.ok || strings.Contains(fmt.Sprint(err), "hunter") {
			t.Errorf("with %q: got %v; want success = %v, and no password in the error", step.creds, err, step.ok)
		}
	}
}

// TestSlowRegistry checks that a registry that never responds does not delay a pull from another
// registry, because MaxPulls limits the concurrent pulls of each registry separately.
func TestSlowRegistry(t *testing.T) {
	store := newStore(t, daemontest.Start(t).Client(), images.Config{MaxPulls: 1})
	requested := make(chan struct{})
	markRequested := sync.OnceFunc(func() { close(requested) })
	slow := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { markRequested(); <-r.Context().Done() }))
	defer slow.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := store.Ensure(ctx, slow.Listener.Addr().String()+"/a:1", images.IfAbsent, nobody, nil)
		ended <- err
	}()
	<-requested
	ref := imagetest.NewRegistry(t).Push(t, "b/fast:1", buildImage(t, imagetest.Options{}))
	if _, err := store.Ensure(ctx, ref, images.IfAbsent, nobody, nil); err != nil {
		t.Errorf("the pull from the fast registry failed: %v", err)
	}
	if len(ended) > 0 {
		t.Error("the pull from the fast registry returned only after the slow one had ended")
	}
}
