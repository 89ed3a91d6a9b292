package images_test

import (
	"bytes"
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
	"mezzo/internal/diskspace"
	"mezzo/internal/testenv"
)

// smallStore is a Store whose containerd has about 50 MB of disk, with a registry.
type smallStore struct {
	*images.Store
	t        *testing.T
	daemon   *daemontest.Server
	registry *imagetest.Registry
	disk     string
}

func newSmallStore(t *testing.T) *smallStore {
	t.Parallel()
	disk := testenv.SmallDisk(t, 64)
	return &smallStore{t: t, disk: disk, daemon: daemontest.StartIn(t, disk), registry: imagetest.NewRegistry(t)}
}

func (s *smallStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// restart replaces the Store, as a restart of the agent does.
func (s *smallStore) restart(cfg images.Config) {
	cfg.Owner = "agent"
	var err error
	s.Store, err = images.New(cfg, images.Deps{Client: s.daemon.Client(), Log: daemontest.Log(s.t), Dirs: s.daemon.Dirs()})
	s.must(err)
}

func (s *smallStore) ensure(name string, megabytes int) (images.Image, error) {
	img := buildImage(s.t, imagetest.Options{Files: map[string]string{"name": name}, Padding: megabytes << 20})
	return s.Ensure(s.t.Context(), s.registry.Push(s.t, "test/"+name+":1", img), images.IfAbsent, nobody, nil)
}

// start does what the launch of a task does, and returns what its end does.
func (s *smallStore) start(name string, megabytes int) (end func()) {
	s.t.Helper()
	ctx := namespaces.WithNamespace(s.t.Context(), "mezzo")
	img, err := s.ensure(name, megabytes)
	s.must(err)
	_, err = s.Pin(ctx, "agent", name, img)
	s.must(err)
	return func() { s.must(s.Unpin(ctx, name)) }
}

func (s *smallStore) expect(namespace, want string) {
	s.t.Helper()
	list, err := s.daemon.Client().ImageService().List(namespaces.WithNamespace(s.t.Context(), namespace))
	s.must(err)
	var names []string
	for _, rec := range list {
		names = append(names, strings.TrimSuffix(path.Base(rec.Name), ":1"))
	}
	slices.Sort(names)
	if got := strings.Join(names, " "); got != want {
		s.t.Fatalf("got the images %q, want %q", got, want)
	}
}

func (s *smallStore) free() float64 {
	diskspace.Settle(s.disk)
	space, err := diskspace.Of(s.disk)
	s.must(err)
	return space.Free()
}

// TestCollect checks the order in which images are removed, and that no more are removed than needed.
func TestCollect(t *testing.T) {
	s := newSmallStore(t)
	s.restart(images.Config{Headroom: 0.01, PruneGrace: time.Nanosecond})
	end := s.start("a", 8)
	s.start("b", 8)()
	s.start("c", 8)()
	end() // a was pulled first, but used last
	s.must(s.Collect(t.Context()))
	s.expect("mezzo", "a b c")

	s.restart(images.Config{Headroom: s.free() + 0.02, PruneGrace: time.Nanosecond})
	s.must(s.Collect(t.Context()))
	s.expect("mezzo", "a c")

	// An image that fits, but leaves too little for its container, displaces another.
	needed := s.free() - 0.05
	s.restart(images.Config{Headroom: 0.01, Roomy: func(d diskspace.Space) bool { return d.Free() > needed }})
	s.start("d", 8)
	s.expect("mezzo", "a d")
}

// TestCollectSpares checks which images stay although there is never enough space, as on a disk that
// other data fills.
func TestCollectSpares(t *testing.T) {
	s := newSmallStore(t)
	s.restart(images.Config{Namespace: "other"})
	_, err := s.ensure("foreign", 0)
	s.must(err)
	excluded, err := images.ParseRef(s.registry.Host + "/test/excluded:1")
	s.must(err)
	cfg := images.Config{Headroom: 1, PruneGrace: time.Nanosecond, Excluded: []images.Ref{excluded}}
	s.restart(cfg)
	s.start("running", 0)
	s.start("excluded", 0)()
	for _, want := range []string{"excluded running", "cron excluded running"} { // cron is not fetched a third time
		s.start("cron", 0)()
		s.must(s.Collect(t.Context()))
		s.expect("mezzo", want)
	}

	cfg.PruneGrace = time.Hour
	cfg.Roomy = func(d diskspace.Space) bool { return d.Free() > 0.1 }
	s.restart(cfg)
	_, err = s.ensure("launching", 0)
	s.must(err)
	testenv.FillDisk(t, s.disk)
	s.must(s.Reclaim(t.Context()))
	s.expect("mezzo", "excluded launching running")
	s.expect("other", "foreign")
}

// TestPullMakesRoom checks that a pull that runs out of space removes an old image and what a crashed
// agent left, and that a pull that can't fit leaves nothing behind.
func TestPullMakesRoom(t *testing.T) {
	s := newSmallStore(t)
	s.restart(images.Config{Headroom: images.DefaultHeadroom})
	s.start("old", 24)()
	ctx := namespaces.WithNamespace(t.Context(), "mezzo")
	lease, err := s.daemon.Client().LeasesService().Create(ctx, leases.WithRandomID(), leases.WithLabel("mezzo/fetcher", "agent"))
	s.must(err)
	blob := make([]byte, 20<<20)
	s.must(content.WriteBlob(leases.WithLease(ctx, lease.ID), s.daemon.Client().ContentStore(), "left", bytes.NewReader(blob),
		ocispec.Descriptor{Digest: digest.FromBytes(blob), Size: int64(len(blob))}))
	s.start("new", 36)
	s.expect("mezzo", "new")

	before := s.free()
	if _, err := s.ensure("huge", 40); !errors.Is(err, errs.Exhausted) {
		t.Errorf("got %v, want errs.Exhausted", err)
	}
	if after := s.free(); after < before-0.05 {
		t.Errorf("%.2f of the disk was free before the failed pull, and %.2f after it", before, after)
	}
}
