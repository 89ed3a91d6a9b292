package images

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	clog "github.com/containerd/log"
	"github.com/containerd/platforms"
	"github.com/sirupsen/logrus"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/diskspace"
	"mezzo/internal/lanes"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/tenantfs/tarball"
)

// Config configures a Store.
type Config struct {
	Namespace   string // containerd namespace; default "mezzo"
	Snapshotter string // default "overlayfs"; another one must have its directories

	// InsecureRegistries are registries without TLS, as host or host:port. Those on the loopback interface need
	// not be listed.
	InsecureRegistries []string
	// HostsDir configures mirrors and certificates, as <host>/hosts.toml in containerd's format. Empty: none.
	HostsDir string
	// DockerConfig is the path of a docker client's config.json with credentials. Empty: none.
	DockerConfig string

	// MaxPulls is how many images each principal may pull from one registry at once, without stalled pulls, and how many
	// layers it may unpack at once; default 3.
	MaxPulls int
	// Unpack limits the layers of one image together. Its time does not include downloads. Set all of its fields or none.
	Unpack tarball.Limits
	// StallTimeout is how long a request may receive little or no data; default liveness.StallTimeout.
	StallTimeout time.Duration
	// Backoff spaces the attempts of a pull; zero means backoff.External.
	Backoff backoff.Policy

	// PruneGrace is how long Prune keeps an image after Ensure returned it, so that the caller can pin it;
	// default 1 minute.
	PruneGrace time.Duration

	// Headroom is the fraction of the disk that unused images must leave free. If it is 0, only Prune
	// removes images.
	Headroom float64
	// Roomy reports whether a disk has enough free to run containers. If it is nil, every disk has.
	Roomy func(diskspace.Space) bool
	// Excluded are the images that are never removed.
	Excluded []Ref
	// Owner tells this Store from others that share its containerd, and stays the same after a restart.
	// If it is empty, what a crash leaves of a fetch stays for a day.
	Owner string
}

// SetDefaults fills in the fields that are empty.
func (c *Config) SetDefaults() {
	if c.Namespace == "" {
		c.Namespace = "mezzo"
	}
	if c.Snapshotter == "" {
		c.Snapshotter = "overlayfs"
	}
	if c.StallTimeout == 0 {
		c.StallTimeout = liveness.StallTimeout
	}
	if c.MaxPulls == 0 {
		c.MaxPulls = 3
	}
	if c.Unpack == (tarball.Limits{}) {
		c.Unpack = defaultUnpack
	}
	if c.PruneGrace == 0 {
		c.PruneGrace = time.Minute
	}
}

// Validate returns an error if c is invalid.
func (c *Config) Validate() error {
	if c.MaxPulls < 0 {
		return fmt.Errorf("images: the limit of concurrent pulls must not be negative, got %d: %w", c.MaxPulls, errs.Invalid)
	}
	return nil
}

// Deps are the dependencies of a Store.
type Deps struct {
	Client *containerd.Client
	Log    *slog.Logger
	Dirs   []string // where containerd stores images
	// ClusterRange returns the addresses of the cluster network, to which no pull may lead, or the zero value. It may be nil.
	ClusterRange func() netip.Prefix
}

// Store pulls, imports, pins and prunes the images of one containerd namespace. All persistent state
// is in containerd.
//
// Concurrency: all methods may be called concurrently.
type Store struct {
	cfg      Config             // never changes
	client   *containerd.Client // obeys guard
	log      *slog.Logger
	platform platforms.MatchComparer // matches this machine's platform
	flights  flights                 // fetches under way; concurrent callers for the same image share one
	cache    imageCache              // image metadata by digest
	uses     *uses                   // when images were used, and which ones launches are about to pin
	slots    *lanes.Lanes            // by principal and registry, so that neither a tenant nor a slow registry delays the others
	guard    *guard                  // limits downloads and unpacking
	claims   claims                  // the layers that are being unpacked
	bases    bases                   // the writable layers of containers

	syncfs   func(fd int) error // unix.Syncfs, except in tests
	inflated byteCounter        // the uncompressed bytes of all layers that were read

	dirs     []string      // where containerd stores images
	leases   sync.Map      // the IDs of the leases of fetches under way
	removing sync.Mutex    // held while images are chosen and removed
	removals atomic.Uint64 // counts removed images, stale leases and lost blobs

	clusterRange func() netip.Prefix // see Deps

	blobsChecked bool // forgetLostBlobs has run; guarded by removing
}

// byteCounter is an io.Writer that only counts. It is safe for concurrent use.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// New returns a Store.
func New(cfg Config, d Deps) (*Store, error) {
	cfg.SetDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Store{
		cfg:      cfg,
		log:      d.Log.With("component", "images"),
		platform: platforms.Default(),
		uses:     newUses(cfg.PruneGrace),
		dirs:     d.Dirs,
		slots:    lanes.New(cfg.MaxPulls),
		syncfs:   unix.Syncfs,

		clusterRange: d.ClusterRange,
	}
	var err error
	s.guard, s.client, err = newGuard(cfg, d)
	return s, err
}

// Policy is the pull policy. It decides whether Ensure may use a local image without contacting the
// registry.
type Policy int

// Policies.
const (
	IfAbsent Policy = iota // ask the registry only if the image is not on this machine
	Always                 // ask the registry each time for a tag, which may have moved
)

// Ensure returns the image that name refers to, and fetches it first if needed. It calls report
// with the progress of a fetch, a few times a second at most, from another goroutine and never
// after Ensure has returned. report may be nil.
//
// Errors: they name the reference. Their classes are errs.Invalid (reference, credentials or size),
// errs.NotFound, errs.Corrupt, errs.Exhausted (the disk or the principal's share of it) and errs.Unavailable (registry or
// containerd).
func (s *Store) Ensure(ctx context.Context, name string, p Policy, who Requester, report func(Progress)) (Image, error) {
	given, err := ParseRef(name)
	if err != nil {
		return Image{}, err
	}
	ref := given
	if given.isUpload() {
		if ref, err = resolveUpload(ctx, given, who); err != nil {
			return Image{}, fmt.Errorf("image %s: %w", given, err)
		}
	}
	ctx = withReach(s.context(ctx), who.Reach)
	s.uses.beginEnsure(ctx, ref.name)
	s.useTag(ctx, ref)
	img, err := s.withRoom(ctx, func() (Image, error) {
		return s.ensure(s.guard.withPayer(ctx, who.Principal), ref, p, who, report)
	})
	s.uses.endEnsure(ref.name, err == nil)
	if err != nil {
		return Image{}, fmt.Errorf("image %s: %w", given, classify(err))
	}
	return img, nil
}

// ensure does the work of Ensure for a parsed reference.
func (s *Store) ensure(ctx context.Context, ref Ref, p Policy, who Requester, report func(Progress)) (Image, error) {
	switch {
	case ref.archive != "":
		return s.ensureArchive(ctx, ref, who, report)
	case ref.isUpload():
		return s.ensureUpload(ctx, ref, who, report)
	case strings.HasPrefix(ref.name, uploadHost):
		return Image{}, fmt.Errorf("name an uploaded image as upload://NAME: %w", errs.Invalid)
	}
	if p == IfAbsent || ref.digest() != "" {
		if img, err := s.findLocal(ctx, ref, who); !errors.Is(err, errs.NotFound) {
			return img, err
		}
	}
	job := pullJob{ref: ref, creds: who.Credentials}
	id := fmt.Sprintf("%s %s", ref.name, job.creds) // callers with different credentials must not share a fetch
	keepEarlier := s.watchTag(ctx, ref)
	img, err := s.flights.do(ctx, s.guard.flightID(ctx, id), report, func(ctx context.Context, report func(Progress)) (Image, error) {
		return s.pull(ctx, job, report)
	})
	if err != nil {
		return Image{}, err
	}
	keepEarlier(img)
	return img, s.addReader(ctx, ref, img, who)
}

// ensureArchive imports an archive. The policy does not matter, because importArchive checks whether the
// file has changed.
func (s *Store) ensureArchive(ctx context.Context, ref Ref, who Requester, report func(Progress)) (Image, error) {
	return s.flights.do(ctx, s.guard.flightID(ctx, ref.name), report, func(ctx context.Context, report func(Progress)) (Image, error) {
		stop := repeat(ctx, func(context.Context) { report(Progress{Queued: true}) })
		release, err := s.takeSlot(ctx, ref)
		stop()
		if err != nil {
			return Image{}, err
		}
		defer release()
		return s.importArchive(ctx, ref, who)
	})
}

// Import reads an OCI or docker archive, which may be compressed, and stores its image under this
// name, as if it came from a registry.
func (s *Store) Import(ctx context.Context, name string, r io.Reader) (Image, error) {
	ref, err := ParseRef(name)
	if err != nil {
		return Image{}, err
	}
	img, err := s.importStream(s.guard.withPayer(s.context(ctx), ""), ref, r, nil)
	if err != nil {
		return Image{}, fmt.Errorf("import image %s: %w", ref, classify(err))
	}
	return img, nil
}

// leaseTTL is how long the containerd lease of a fetch lasts if the agent crashes before deleting it.
const leaseTTL = 24 * time.Hour

// cleanupTimeout limits a call that cleans up after a fetch, whose own context may have ended.
const cleanupTimeout = 10 * time.Second

// withLease runs fn under a containerd lease, which protects the content that fn creates from
// garbage collection until an image record refers to it. If ctx already has a lease, fn uses that.
// containerd's client would create such a lease itself, but it leaks the lease when ctx is
// cancelled.
func (s *Store) withLease(ctx context.Context, fn func(context.Context) error) error {
	if _, ok := leases.FromContext(ctx); ok {
		return fn(ctx)
	}
	manager := s.client.LeasesService()
	id := "fetch-" + rand.Text()
	s.leases.Store(id, nil)
	defer s.leases.Delete(id)
	lease, err := manager.Create(ctx, leases.WithID(id), leases.WithLabel(labelFetcher, s.cfg.Owner), leases.WithExpiration(leaseTTL))
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		if err := manager.Delete(ctx, lease); err != nil { // Collect tries again
			s.log.Warn("can't delete the lease of a fetch", "err", err)
		}
	}()
	return fn(leases.WithLease(ctx, lease.ID))
}

// context returns ctx with containerd's namespace. It also silences the client's log, which
// repeats returned errors.
func (s *Store) context(ctx context.Context) context.Context {
	silent := logrus.New()
	silent.SetOutput(io.Discard)
	ctx = clog.WithLogger(ctx, logrus.NewEntry(silent))
	return namespaces.WithNamespace(ctx, s.cfg.Namespace)
}
