package images

// containerd stores and unpacks whatever it is given, for as long as that takes. So a Store uses a client in which these
// services are replaced, and every download, import and unpacking passes through one of them:
//
//   - guardedContent admits a blob by the size that its manifest declares, and returns only metadata that is cheap to
//     decode (see shape.go).
//   - guardedDiff reads each layer itself first, and gives containerd only those that are within the limits.
//
// Both find the tenant that pays for the work in their context, and keep it within its share of the disk (see share.go).

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/grpc"

	"mezzo/api/errs"
	"mezzo/internal/lanes"
	"mezzo/internal/tenantfs/tarball"
)

// defaultUnpack is the default of Config.Unpack. The largest common images, with CUDA and models, take a fifth of it.
var defaultUnpack = tarball.Limits{Bytes: 256 << 30, Entries: 10_000_000, Time: 2 * time.Hour}

// guard applies the limits of a Store. It is safe for concurrent use.
type guard struct {
	limits    tarball.Limits // Config.Unpack
	unpacking *lanes.Lanes   // by principal
	shares    *diskShares

	largeMetadata *lanes.Lanes // by principal; see limitMetadata
	describing    *lanes.Lanes // by principal; see describe
}

// newGuard returns a guard, and a client that obeys it and shares the connection of d.Client.
func newGuard(cfg Config, d Deps) (*guard, *containerd.Client, error) {
	c := d.Client
	g := &guard{limits: cfg.Unpack, unpacking: lanes.New(cfg.MaxPulls), largeMetadata: lanes.New(1), describing: lanes.New(1)}
	g.shares = &diskShares{blobs: c.ContentStore(), snapshots: c.SnapshotService(cfg.Snapshotter)}
	conn, ok := c.Conn().(*grpc.ClientConn)
	if !ok {
		return nil, nil, errors.New("images: containerd's client has no gRPC connection")
	}
	guarded, err := containerd.NewWithConn(conn, containerd.WithDefaultNamespace(cfg.Namespace), containerd.WithServices(
		containerd.WithContentStore(guardedContent{c.ContentStore(), g}), containerd.WithDiffService(guardedDiff{c.DiffService(), g}),
		containerd.WithSnapshotters(map[string]snapshots.Snapshotter{
			cfg.Snapshotter: leasedSnapshots{g.shares.snapshots, cfg.Snapshotter, c.LeasesService()},
		}),
	))
	return g, guarded, err
}

// payer is the tenant for which one attempt to get an image runs.
type payer struct {
	principal string
	key       string // stands for the principal in containerd; empty if the principal is

	mu   sync.Mutex
	left tarball.Limits // what further layers of the image may cost; each field is positive
}

type payerKey struct{}

// withPayer returns a context in which a principal gets one image.
func (g *guard) withPayer(ctx context.Context, principal string) context.Context {
	p := &payer{principal: principal, left: g.limits}
	if principal != "" {
		p.key = keyOf(principal)
	}
	return context.WithValue(ctx, payerKey{}, p)
}

// payerOf returns the payer of a context from withPayer. Any other context has one without a name.
func (g *guard) payerOf(ctx context.Context) *payer {
	if p, ok := ctx.Value(payerKey{}).(*payer); ok {
		return p
	}
	return &payer{left: g.limits}
}

// flightID returns the ID of the payer's own fetch. Tenants share no fetch, because it waits for the slots of the one that
// began it.
func (g *guard) flightID(ctx context.Context, id string) string { return g.payerOf(ctx).key + " " + id }

func (p *payer) limits() tarball.Limits {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.left
}

// spend subtracts the cost of a layer from what is left for the image.
func (p *payer) spend(c tarball.Cost, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left = tarball.Limits{Bytes: max(1, p.left.Bytes-c.Bytes), Entries: max(1, p.left.Entries-c.Files), Time: max(1, p.left.Time-took)}
}

// tooCostly returns the error for an image that exceeds Config.Unpack. Its class is not errs.Exhausted, because removing
// other images would not help.
func (g *guard) tooCostly(why string) error {
	l := g.limits
	return fmt.Errorf("%s; an image may unpack to %d GiB in %d files, within %v: make it smaller: %w",
		why, l.Bytes>>30, l.Entries, l.Time, errs.Invalid)
}

// inspect reads a stored layer within the limits that its image has left, and calls use with what it would unpack to. The
// time of use counts too. uncompressed receives the layer without its compression.
//
// Errors: errs.Invalid if the layer is damaged or too costly; those of use.
func (g *guard) inspect(
	ctx context.Context, layer ocispec.Descriptor, uncompressed io.Writer, use func(context.Context, tarball.Cost) error,
) error {
	p := g.payerOf(ctx)
	leave, err := g.unpacking.Enter(ctx, p.principal)
	if err != nil {
		return err
	}
	defer leave()
	began, limits := time.Now(), p.limits()
	tooSlow := g.tooCostly("unpacking takes too long")
	ctx, cancel := context.WithTimeoutCause(ctx, limits.Time, tooSlow)
	defer cancel()
	cost, err := g.readLayer(ctx, layer, tarball.NewBudget(ctx, limits), uncompressed)
	if err == nil {
		err = use(ctx, cost)
	}
	if err != nil && errors.Is(context.Cause(ctx), tooSlow) {
		return tooSlow
	}
	if err == nil {
		p.spend(cost, time.Since(began))
	}
	return err
}

func (g *guard) readLayer(ctx context.Context, layer ocispec.Descriptor, b *tarball.Budget, uncompressed io.Writer) (tarball.Cost, error) {
	stored, err := g.shares.blobs.ReaderAt(ctx, ocispec.Descriptor{Digest: layer.Digest}) // not the manifest's size or data
	if err != nil {
		return tarball.Cost{}, err
	}
	defer stored.Close()
	cost, err := tarball.InspectLayer(io.NewSectionReader(stored, 0, stored.Size()), b, uncompressed)
	if errors.Is(err, errs.Exhausted) {
		return cost, g.tooCostly(fmt.Sprintf("layer %s: %s", layer.Digest, errs.Text(err)))
	}
	return cost, err
}

// guardedDiff is containerd's service that unpacks layers.
type guardedDiff struct {
	containerd.DiffService
	guard *guard
}

func (g guardedDiff) Apply(
	ctx context.Context, layer ocispec.Descriptor, to []mount.Mount, opts ...diff.ApplyOpt,
) (applied ocispec.Descriptor, err error) {
	layer.Data = nil // containerd must read the blob that was inspected
	err = g.guard.inspect(ctx, layer, io.Discard, func(ctx context.Context, cost tarball.Cost) error {
		release, err := g.guard.shares.reserve(ctx, g.guard.payerOf(ctx), cost)
		if err != nil {
			return err
		}
		defer release()
		applied, err = g.DiffService.Apply(ctx, layer, to, opts...)
		return err
	})
	return applied, err
}

// guardedContent is containerd's store of blobs. Each payer has ingests of its own there: containerd lets one download at
// a time write to an ingest, so a tenant's registry could otherwise block any layer by sending it slowly.
type guardedContent struct {
	content.Store
	guard *guard
}

func (g guardedContent) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	var o content.WriterOpts
	for _, opt := range opts {
		if err := opt(&o); err != nil {
			return nil, err
		}
	}
	if o.Desc.Size > g.guard.limits.Bytes {
		return nil, g.guard.tooCostly(fmt.Sprintf("a part of the image has %d bytes", o.Desc.Size))
	}
	p := g.guard.payerOf(ctx)
	w, err := prefixedIngests{g.Store, p.key}.Writer(ctx, opts...)
	if err != nil {
		return nil, err
	}
	release, err := g.guard.shares.reserve(ctx, p, tarball.Cost{Bytes: max(o.Desc.Size, 0), Files: 1}) // only now: the blob may exist
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return &guardedWriter{Writer: w, payer: p, release: release}, nil
}

// ListStatuses returns only the payer's ingests.
func (g guardedContent) ListStatuses(ctx context.Context, filters ...string) ([]content.Status, error) {
	key := g.guard.payerOf(ctx).key
	all, err := g.Store.ListStatuses(ctx, filters...)
	all = slices.DeleteFunc(all, func(st content.Status) bool { return !strings.HasPrefix(st.Ref, key) })
	for i := range all {
		all[i].Ref = all[i].Ref[len(key):]
	}
	return all, err
}

func (g guardedContent) Abort(ctx context.Context, ref string) error {
	return g.Store.Abort(ctx, g.guard.payerOf(ctx).key+ref)
}

// guardedWriter receives one blob. containerd's client ends a download at its declared size.
type guardedWriter struct {
	content.Writer
	payer   *payer
	release func() // ends the reservation of its space
}

func (w *guardedWriter) Commit(ctx context.Context, size int64, expected digest.Digest, opts ...content.Opt) error {
	return w.Writer.Commit(ctx, size, expected, append(slices.Clip(opts), w.payer.labelBlob)...)
}

func (w *guardedWriter) Close() error {
	defer w.release()
	return w.Writer.Close()
}
