package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	clog "github.com/containerd/log"
	"github.com/containerd/platforms"
	"github.com/sirupsen/logrus"

	"mezzo/internal/errs"
	"mezzo/internal/lanes"
)

// Config configures a Store.
type Config struct {
	Namespace   string // containerd's; default "mezzo"
	Snapshotter string // default "overlayfs"

	// InsecureRegistries are registries without TLS, as host or host:port. Those on the loopback interface need
	// not be listed.
	InsecureRegistries []string
	// HostsDir has mirrors and certificates, as <host>/hosts.toml in containerd's format. Empty: none.
	HostsDir string
	// DockerConfig is the path of a docker client's config.json with credentials. Empty: none.
	DockerConfig string

	MaxPulls int // images that are fetched from one registry at a time; default 3

	// PruneGrace is how long Prune keeps an image after Ensure returned it, so that the caller can pin it;
	// default 1 minute.
	PruneGrace time.Duration
}

// SetDefaults fills in the fields that are empty.
func (c *Config) SetDefaults() {
	if c.Namespace == "" {
		c.Namespace = "mezzo"
	}
	if c.Snapshotter == "" {
		c.Snapshotter = "overlayfs"
	}
	if c.MaxPulls == 0 {
		c.MaxPulls = 3
	}
	if c.PruneGrace == 0 {
		c.PruneGrace = time.Minute
	}
}

// Validate returns all problems of c.
func (c *Config) Validate() error {
	if c.MaxPulls < 0 {
		return fmt.Errorf("images: %d pulls at a time, want 0 (the default) or more: %w", c.MaxPulls, errs.Invalid)
	}
	return nil
}

// Deps are the parts that a Store uses.
type Deps struct {
	Client *containerd.Client
	Log    *slog.Logger
}

// Store holds the images of one containerd namespace. The images are in containerd; a Store has caches only.
//
// Concurrency: all methods may be called concurrently.
type Store struct {
	cfg      Config // never changes
	client   *containerd.Client
	log      *slog.Logger
	platform platforms.MatchComparer // matches this machine's platform
	flights  flights                 // fetches under way
	known    known                   // images read before
	lately   lately                  // images that Prune must keep for the moment
	slots    *lanes.Lanes            // running fetches, by registry: a tenant's slow registry must not delay the others
}

// New returns a Store.
func New(cfg Config, d Deps) (*Store, error) {
	cfg.SetDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return &Store{
		cfg:      cfg,
		client:   d.Client,
		log:      d.Log.With("component", "images"),
		platform: platforms.Default(),
		lately:   lately{life: cfg.PruneGrace},
		slots:    lanes.New(cfg.MaxPulls),
	}, nil
}

// Policy decides whether an image on this machine is used as it is.
type Policy int

// Policies.
const (
	IfAbsent Policy = iota // ask the registry only if the image is not on this machine
	Always                 // ask the registry each time: a tag may have moved
)

// Ensure returns the image that name refers to, and fetches it first if needed. It calls report
// with the progress of a fetch, a few times a second at most, from another goroutine and never
// after it has returned. login and report may be nil.
//
// Errors: they name the reference. Their classes are errs.Invalid (reference or credentials),
// errs.NotFound, errs.Corrupt, errs.Exhausted (disk full) and errs.Unavailable (registry or
// containerd).
func (s *Store) Ensure(ctx context.Context, name string, p Policy, login Login, report func(Progress)) (Image, error) {
	ref, err := ParseRef(name)
	if err != nil {
		return Image{}, err
	}
	ctx = s.context(ctx)
	s.lately.note(ref.name)
	img, err := s.ensure(ctx, ref, p, login, report)
	if err != nil {
		return Image{}, fmt.Errorf("image %s: %w", ref, classify(err))
	}
	s.lately.note(img.Ref)
	return img, nil
}

// ensure does the work of Ensure for a parsed reference.
func (s *Store) ensure(ctx context.Context, ref Ref, p Policy, login Login, report func(Progress)) (Image, error) {
	if ref.archive == "" && p == IfAbsent {
		img, err := s.local(ctx, ref)
		if !errors.Is(err, errs.NotFound) {
			return img, err
		}
	}
	id := ref.name + " " + string(login) // callers with different logins share no fetch
	return s.flights.do(ctx, id, report, func(ctx context.Context, report func(Progress)) (Image, error) {
		registry, _, _ := strings.Cut(ref.name, "/")
		leave, err := s.slots.Enter(ctx, registry)
		if err != nil {
			return Image{}, err
		}
		defer leave()
		if ref.archive != "" {
			return s.importArchive(ctx, ref)
		}
		return s.pull(ctx, ref, login, report)
	})
}

// Import reads an OCI or docker archive, which may be compressed, and stores its image under this
// name, as if it came from a registry.
func (s *Store) Import(ctx context.Context, name string, r io.Reader) (Image, error) {
	ref, err := ParseRef(name)
	if err != nil {
		return Image{}, err
	}
	img, err := s.importStream(s.context(ctx), ref, r, nil)
	if err != nil {
		return Image{}, fmt.Errorf("import image %s: %w", ref, classify(err))
	}
	return img, nil
}

// leaseLife is when containerd ends the lease of a fetch by itself, in case the agent died during
// the fetch.
const leaseLife = 24 * time.Hour

// leased runs fn with a lease in its context, so that containerd keeps what fn creates until it
// has a name. containerd's client would create such a lease itself, but does not delete it when
// ctx is cancelled.
func (s *Store) leased(ctx context.Context, fn func(context.Context) error) (err error) {
	if _, ok := leases.FromContext(ctx); ok {
		return fn(ctx)
	}
	manager := s.client.LeasesService()
	lease, err := manager.Create(ctx, leases.WithRandomID(), leases.WithExpiration(leaseLife))
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		err = errors.Join(err, manager.Delete(ctx, lease))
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
