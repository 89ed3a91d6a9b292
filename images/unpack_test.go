package images_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/internal/testenv"
)

// testLayer is a compressed layer.
type testLayer struct {
	blob   []byte
	diffID digest.Digest
	size   int64 // without compression
}

func (l testLayer) digest() digest.Digest { return digest.FromBytes(l.blob) }

// layerOf returns a layer with these entries. Files have random content.
func layerOf(entries ...tar.Header) testLayer {
	var plain, zipped bytes.Buffer
	w := tar.NewWriter(&plain)
	for _, h := range entries {
		data := make([]byte, h.Size)
		value(rand.Read(data))
		value(0, w.WriteHeader(&h))
		value(w.Write(data))
	}
	value(0, w.Close())
	z := value(gzip.NewWriterLevel(&zipped, gzip.BestSpeed))
	value(z.Write(plain.Bytes()))
	value(0, z.Close())
	return testLayer{zipped.Bytes(), digest.FromBytes(plain.Bytes()), int64(plain.Len())}
}

func file(name string, size int64) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o644}
}

func dir(name string, mode int64, owner int) tar.Header {
	return tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode, Uid: owner}
}

func symlink(name, to string) tar.Header {
	return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to}
}
func hardLink(name, to string) tar.Header {
	return tar.Header{Typeflag: tar.TypeLink, Name: name, Linkname: to}
}

// workshop is a containerd, a Store and a registry whose images are made of testLayers.
type workshop struct {
	*images.Store
	t      *testing.T
	ctx    context.Context // with the Store's namespace
	daemon *daemontest.Server
	host   string
	syncs  atomic.Int64

	mu       sync.Mutex
	blobs    handmade
	requests map[digest.Digest]int
	gates    map[digest.Digest]chan struct{} // the next download of a blob stops halfway, until its gate is closed
}

func newWorkshop(t *testing.T, cfg images.Config) *workshop {
	t.Parallel()
	w := &workshop{
		t: t, ctx: namespaces.WithNamespace(t.Context(), "mezzo"), daemon: daemontest.Start(t),
		blobs: handmade{}, requests: map[digest.Digest]int{}, gates: map[digest.Digest]chan struct{}{},
	}
	w.Store = newStore(t, w.daemon.Client(), cfg)
	w.SetSyncfs(func(int) error { w.syncs.Add(1); return nil })
	server := httptest.NewServer(w)
	t.Cleanup(server.Close)
	w.host = server.Listener.Addr().String()
	return w
}

func (w *workshop) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	name := digest.Digest(path.Base(r.URL.Path))
	w.mu.Lock()
	blob, gate := w.blobs[string(name)], w.gates[name]
	delete(w.gates, name)
	w.requests[name]++
	w.mu.Unlock()
	out.Header().Set("Content-Type", blob.mediaType)
	if gate == nil {
		http.ServeContent(out, r, "", time.Time{}, bytes.NewReader(blob.data))
		return
	}
	_, _ = out.Write(blob.data[:len(blob.data)/2])
	out.(http.Flusher).Flush()
	select {
	case <-gate:
		_, _ = out.Write(blob.data[len(blob.data)/2:])
	case <-r.Context().Done():
	}
}

// push stores an image, and returns its name.
func (w *workshop) push(name string, layers ...testLayer) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var config ocispec.Image
	var listed []string
	for _, l := range layers {
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, l.diffID)
		listed = append(listed, "{"+w.blobs.put(ocispec.MediaTypeImageLayerGzip, string(l.blob))+"}")
	}
	described := w.blobs.put(ocispec.MediaTypeImageConfig, string(value(json.Marshal(config))))
	w.blobs.put(ocispec.MediaTypeImageManifest, `{"schemaVersion":2,"config":{`+described+`},"layers":[`+strings.Join(listed, ",")+`]}`, name)
	return w.host + "/" + name + ":" + name
}

// hold makes the next download of a layer stop halfway, until the test calls release.
func (w *workshop) hold(l testLayer) (release func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	gate := make(chan struct{})
	w.gates[l.digest()] = gate
	return func() { close(gate) }
}

func (w *workshop) downloads(l testLayer) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.requests[l.digest()]
}

func (w *workshop) pull(name string, who images.Requester) error {
	_, err := w.Ensure(w.ctx, name, images.Always, who, nil)
	return err
}

// start begins a pull, and returns its result later.
func (w *workshop) start(name string, who images.Requester) <-chan error {
	result := make(chan error, 1)
	go func() { result <- w.pull(name, who) }()
	return result
}

func (w *workshop) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// committed returns the number of layers that an image could use.
func (w *workshop) committed() (n int) {
	value(0, w.daemon.Client().SnapshotService("overlayfs").Walk(w.ctx, func(_ context.Context, info snapshots.Info) error {
		if info.Kind == snapshots.KindCommitted {
			n++
		}
		return nil
	}))
	return n
}

// expectNothingUnderWay checks that no staging area, claim or charge is left.
func (w *workshop) expectNothingUnderWay() {
	w.t.Helper()
	waitForNoLeases(w.t, w.daemon.Client())
	if n, files := w.UnderWay(), w.staged("*"); n > 0 || len(files) > 0 {
		w.t.Errorf("%d claims and charges are left, and the files %v", n, files)
	}
}

// staged returns the files in staging areas that match a pattern.
func (w *workshop) staged(pattern string) (all []string) {
	for _, root := range w.daemon.Dirs() {
		all = append(all, value(filepath.Glob(root+"/snapshots/*/fs/[0-9]/"+pattern))...)
	}
	return all
}

// describeLayers lists each file of each layer of a snapshot, the top layer first.
func (w *workshop) describeLayers(ctx context.Context, snapshot string) string {
	ctx, done, err := w.daemon.Client().WithLease(ctx)
	w.must(err)
	defer done(ctx)
	var text strings.Builder
	mounts := value(w.daemon.Client().SnapshotService("overlayfs").Prepare(ctx, rand.Text(), snapshot))
	_, lower, _ := strings.Cut(strings.Join(mounts[0].Options, ",")+",", "lowerdir=")
	for root := range strings.SplitSeq(lower[:strings.Index(lower, ",")], ":") {
		w.must(filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
			st, opaque, color := info.Sys().(*syscall.Stat_t), make([]byte, 1), make([]byte, 3)
			_, _ = unix.Lgetxattr(name, "trusted.overlay.opaque", opaque)
			_, _ = unix.Lgetxattr(name, "user.color", color)
			target, _ := os.Readlink(name)
			fmt.Fprintf(&text, "%q %v %d %d %q %q %q\n", name[len(root):], info.Mode(), st.Uid, st.Nlink, opaque, color, target)
			return err
		}))
	}
	return text.String()
}

// TestCostOfPull counts the work of a pull: each byte is downloaded and inflated once, and the disk is synced once.
func TestCostOfPull(t *testing.T) {
	w := newWorkshop(t, images.Config{})
	var layers []testLayer
	size := int64(0)
	for i := range 5 {
		layers = append(layers, layerOf(file(fmt.Sprint("f", i), 300<<10)))
		size += layers[i].size
	}
	name := w.push("five", layers...)
	for range 2 {
		w.must(w.pull(name, nobody))
		if w.Inflated() != size || w.syncs.Load() != 1 {
			t.Errorf("%d bytes were inflated, with %d syncs; want %d and 1", w.Inflated(), w.syncs.Load(), size)
		}
	}
	for _, l := range layers {
		if _, err := w.daemon.Client().ContentStore().Info(w.ctx, l.digest()); err == nil || w.downloads(l) != 1 {
			t.Errorf("a layer was downloaded %d times, and containerd's answer for its blob is %v", w.downloads(l), err)
		}
	}
	w.expectNothingUnderWay()

	// The image keeps its parts through a garbage collection, and they go with it.
	manager := w.daemon.Client().LeasesService()
	w.must(manager.Delete(w.ctx, value(manager.Create(w.ctx, leases.WithRandomID())), leases.SynchronousDelete))
	restarted := newStore(t, w.daemon.Client(), images.Config{PruneGrace: time.Nanosecond})
	if _, err := restarted.Ensure(w.ctx, name, images.IfAbsent, nobody, nil); err != nil || restarted.Inflated() > 0 {
		t.Errorf("after a restart: %v, and %d bytes were inflated", err, restarted.Inflated())
	}
	if _, err := restarted.Prune(w.ctx, func(images.Ref) bool { return false }); err != nil || w.committed() > 0 {
		t.Errorf("after Prune: %v, and %d layers are left", err, w.committed())
	}
}

// TestLayersAreDurableBeforeUse checks that upper layers are unpacked while the lowest one arrives, and that none can be used
// before a sync has succeeded.
func TestLayersAreDurableBeforeUse(t *testing.T) {
	w := newWorkshop(t, images.Config{MaxPulls: 1})
	base := layerOf(file("base", 1<<20))
	name := w.push("app", base, layerOf(dir("d", 0o755, 0), file("d/middle", 1)), layerOf(file("top", 1)))
	w.SetSyncfs(func(int) error {
		if w.committed() > 0 || len(w.staged("*")) != 3 {
			t.Errorf("at the sync, %d layers are committed, and %v are staged", w.committed(), w.staged("*"))
		}
		return unix.EIO
	})
	release := w.hold(base)
	result := w.start(name, images.Requester{Principal: "ann"})
	testenv.Until(t, "all layers are being written", func() bool { return len(w.staged("*")) == 3 && len(w.staged("d/middle")) == 1 })
	testenv.Until(t, "ann is charged for them", func() bool { return value(w.DiskUse(w.ctx, "ann")).Files >= 2+3 }) // and for 2 blobs
	release()
	if err := <-result; !errors.Is(err, unix.EIO) || w.committed() > 0 || len(value(w.daemon.Client().ListImages(w.ctx))) > 0 {
		t.Errorf("got %v and %d layers; want EIO, and neither a layer nor an image", err, w.committed())
	}
	w.expectNothingUnderWay()
}

// TestLayersAreLikeContainerds compares the layers with those that containerd unpacks. They refer to lower layers in each way,
// and try to reach a directory of the host.
func TestLayersAreLikeContainerds(t *testing.T) {
	w := newWorkshop(t, images.Config{})
	outside := t.TempDir()
	w.must(os.WriteFile(outside+"/victim", nil, 0o600))
	home := dir("home", 0o2750, 7)
	home.PAXRecords = map[string]string{"SCHILY.xattr.user.color": "red"}
	base := layerOf(file("padding", 1<<20), home, dir("tmp", 0o1777, 0), file("tmp/old", 1), file("gone", 1), symlink("out", outside),
		file("early", 1), file(".wh.early", 0))
	forged := dir("forged", 0o755, 0)
	forged.PAXRecords = map[string]string{"SCHILY.xattr.trusted.overlay.opaque": "y"}
	layers := []testLayer{
		base,
		layerOf(file("first", 1), file("home/new", 1), file("tmp/.wh..wh..opq", 0), file(".wh.gone", 0), hardLink("twin", "first"), forged),
		layerOf(file("out/victim", 1), file("out/.wh.other", 0), file("../../up", 1), file(outside+"/absolute", 1),
			symlink("own", outside), file("own/through", 1), file("own/.wh.victim", 0), symlink("dots", "../../.."), file("dots/file", 1)),
	}
	name := w.push("app", layers...)
	release := w.hold(base) // so that "home" is missing when the second layer needs it
	result := w.start(name, nobody)
	testenv.Until(t, "the second layer has begun", func() bool { return len(w.staged("first")) == 1 })
	release()
	w.must(<-result)

	reference := namespaces.WithNamespace(t.Context(), "reference")
	value(w.daemon.Client().Pull(reference, name, containerd.WithPullUnpack))
	top := identity.ChainID([]digest.Digest{layers[0].diffID, layers[1].diffID, layers[2].diffID}).String()
	// Releases of containerd differ in whether a layer may set attributes of overlayfs.
	want := strings.ReplaceAll(w.describeLayers(reference, top), `"/forged" drwxr-xr-x 0 2 "y"`, `"/forged" drwxr-xr-x 0 2 "\x00"`)
	if got := w.describeLayers(w.ctx, top); got != want {
		t.Errorf("got the files\n%s\ncontainerd has\n%s", got, want)
	}
	if left := value(os.ReadDir(outside)); len(left) != 1 || value(left[0].Info()).Size() != 0 {
		t.Errorf("the host's directory has changed: %v", left)
	}
}

// TestHostileLayers checks that a refused image leaves no layer that another could use.
func TestHostileLayers(t *testing.T) {
	w := newWorkshop(t, images.Config{})
	victim := filepath.Join(t.TempDir(), "victim")
	w.must(os.WriteFile(victim, nil, 0o600))
	base, honest := layerOf(file("lower", 1), symlink("out", filepath.Dir(victim))), layerOf(file("honest", 1))
	poisoned := layerOf(file("poison", 1))
	poisoned.diffID = honest.diffID
	for attack, top := range map[string]testLayer{
		"link-to-lower-layer":     layerOf(hardLink("link", "lower")),
		"link-to-staged-layer":    layerOf(hardLink("link", "../0/lower")),
		"link-to-host":            layerOf(hardLink("link", "../../../../../../../../../../../.."+victim)),
		"link-through-lower-link": layerOf(hardLink("link", "out/victim")),
		"link-through-own-link":   layerOf(symlink("own", filepath.Dir(victim)), hardLink("link", "own/victim")),
		"link-with-long-target":   layerOf(file("f", 1), hardLink("link", strings.Repeat("./", 100_000)+"f")),
		"whiteout-of-parent":      layerOf(file(".wh...", 0)),
		"whiteout-of-root":        layerOf(file(".wh..", 0)),
		"loop":                    layerOf(symlink("a", "b"), symlink("b", "a"), file("a/f", 1)),
		"wrong-diff-id":           poisoned,
		"data-after-the-end":      {blob: append(bytes.Clone(honest.blob), poisoned.blob...), diffID: honest.diffID},
	} {
		if err := w.pull(w.push(attack, base, top), nobody); !errors.Is(err, errs.Invalid) || w.committed() > 0 {
			t.Errorf("%s: got %.300v and %d layers; want a refusal, and none", attack, err, w.committed())
		}
	}
	w.expectNothingUnderWay()
	if st := value(os.Stat(victim)); st.Sys().(*syscall.Stat_t).Nlink != 1 || st.Mode() != 0o600 {
		t.Errorf("the host's file has changed: %+v", st)
	}

	w.SetMaxMemory(3 << 20)
	var many []tar.Header
	for range 1000 {
		many = append(many, dir(strings.Repeat("d", 200), 0o755, 0))
	}
	if err := w.pull(w.push("memory", layerOf(many...)), nobody); !errors.Is(err, errs.Unavailable) {
		t.Errorf("with too little memory: %v", err)
	}
	w.expectNothingUnderWay()
}

// TestProofOfLayers checks who may use the snapshots of a private image.
func TestProofOfLayers(t *testing.T) {
	w := newWorkshop(t, images.Config{})
	ann := images.Requester{Principal: "ann", Credentials: []byte(`{"auths": {}}`)}
	secret, top := layerOf(file("secret", 1)), layerOf(file("top", 1))
	name := w.push("private", secret, top)
	w.must(w.pull(name, ann))

	// The top layer becomes public, and bob lists the name of its snapshot as his only layer.
	stack := identity.ChainID([]digest.Digest{secret.diffID, top.diffID})
	layers := w.daemon.Client().SnapshotService("overlayfs")
	value(layers.Update(w.ctx, snapshots.Info{Name: stack.String(), Labels: map[string]string{"mezzo/public": "true"}}, "labels"))
	if err := w.pull(w.push("stack", testLayer{blob: top.blob, diffID: stack}), nobody); !errors.Is(err, errs.Invalid) {
		t.Errorf("an image that names a stack of layers: %v", err)
	}

	// Another repository delivers a layer once.
	other := w.push("other", secret)
	w.must(errors.Join(w.pull(other, ann), w.pull(other, ann)))
	if w.downloads(secret) != 2 || w.syncs.Load() != 1 {
		t.Errorf("%d downloads and %d syncs; want 2 and 1", w.downloads(secret), w.syncs.Load())
	}
}

// TestRegistryFallsSilent stops a download halfway. The pull must continue there, and inflate nothing again.
func TestRegistryFallsSilent(t *testing.T) {
	w := newWorkshop(t, images.Config{StallTimeout: 2 * time.Second})
	base, top := layerOf(dir("d", 0o755, 0), file("base", 1<<20)), layerOf(file("d/waits", 1<<20))
	w.hold(base)
	w.must(w.pull(w.push("app", base, top), nobody))
	if want := base.size + top.size; w.Inflated() != want || w.downloads(base) < 2 {
		t.Errorf("%d bytes were inflated, in %d downloads; want %d, in 2", w.Inflated(), w.downloads(base), want)
	}
}

// TestImagesShareTheirBase pulls images with the same base, while the first one waits for its own top layer.
func TestImagesShareTheirBase(t *testing.T) {
	w := newWorkshop(t, images.Config{StallTimeout: time.Hour})
	ann, base, slow := images.Requester{Principal: "ann"}, layerOf(dir("d", 0o700, 7), file("base", 1<<20)), layerOf(
		file("slow", 1<<20), file("d/late", 1))
	release := w.hold(slow)
	first := w.start(w.push("first", base, slow), ann)
	testenv.Until(t, "the first pull has begun", func() bool { return len(w.staged("slow")) == 1 })
	w.must(w.pull(w.push("second", base, layerOf(file("quick", 1))), ann))
	// bob does not wait for ann, and commits the same layer before her.
	w.must(w.pull(w.push("third", base, slow, layerOf(file("bob", 1))), images.Requester{Principal: "bob"}))
	release()
	w.must(<-first)
	if w.downloads(base) != 1 || w.committed() != 4 {
		t.Errorf("the base was downloaded %d times, for %d layers; want 1 and 4", w.downloads(base), w.committed())
	}
	w.expectNothingUnderWay()

	// A layer finds the directories of a base that was committed early, and so has moved.
	base = layerOf(dir("d", 0o700, 7), file("another", 1))
	release = w.hold(slow)
	first = w.start(w.push("fourth", base, slow), ann)
	testenv.Until(t, "the fourth pull has begun", func() bool { return len(w.staged("slow")) == 1 })
	w.must(w.pull(w.push("fifth", base), ann))
	release()
	w.must(<-first)
	files := w.describeLayers(w.ctx, identity.ChainID([]digest.Digest{base.diffID, slow.diffID}).String())
	if strings.Count(files, `"/d" drwx------ 7`) != 2 {
		t.Errorf("got the files\n%s", files)
	}
}

// TestUnfinishedPull lets a new Store find the pull of one that has stopped, as after kill -9.
func TestUnfinishedPull(t *testing.T) {
	cfg := images.Config{Owner: "agent", StallTimeout: time.Hour}
	w := newWorkshop(t, cfg)
	top := layerOf(file("top", 1<<20))
	name, release := w.push("app", layerOf(file("base", 1)), top), w.hold(top)
	stopped := w.start(name, nobody)
	testenv.Until(t, "both layers are being written", func() bool { return len(w.staged("*")) == 2 })
	restarted := newStore(t, w.daemon.Client(), cfg)
	w.must(restarted.Collect(w.ctx))
	testenv.Until(t, "the files of the stopped pull are gone", func() bool { return len(w.staged("*")) == 0 })
	release()
	if err := <-stopped; err == nil || w.committed() > 0 {
		t.Errorf("a pull that has lost its files: %v, with %d layers", err, w.committed())
	}
	_, err := restarted.Ensure(w.ctx, name, images.IfAbsent, nobody, nil)
	w.must(err)
}
