package images

// containerd stores whatever it is given, and its client decodes that without a limit. So a Store uses a client whose store of
// blobs is guardedContent. That admits a blob by its declared size, and returns only metadata that is cheap to decode (see
// shape.go). Layers have limits of their own (see budget.go).
//
// Both find the tenant that pays for the work in their context, and keep it within its share of the disk (see share.go).

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/opencontainers/go-digest"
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
	maxMemory int64          // bytes for all the layers that one principal is unpacking
	unpacking *lanes.Lanes   // by principal; see turn
	shares    *diskShares

	largeMetadata *lanes.Lanes // by principal; see metadata
	describing    *lanes.Lanes // by principal; see describe
}

// newGuard returns a guard, and a client that obeys it and shares the connection of d.Client.
func newGuard(cfg Config, d Deps) (*guard, *containerd.Client, error) {
	c := d.Client
	g := &guard{limits: cfg.Unpack, unpacking: lanes.New(cfg.MaxPulls), largeMetadata: lanes.New(1), describing: lanes.New(1)}
	g.maxMemory = int64(max(cfg.MaxPulls, maxConcurrentLayers)+1) * tarball.MaxLayerMemory // any one image fits
	g.shares = &diskShares{blobs: c.ContentStore(), snapshots: c.SnapshotService(cfg.Snapshotter), underWay: map[string]underWay{}}
	conn, ok := c.Conn().(*grpc.ClientConn)
	if !ok {
		return nil, nil, errors.New("images: containerd's client has no gRPC connection")
	}
	guarded, err := containerd.NewWithConn(conn, containerd.WithDefaultNamespace(cfg.Namespace), containerd.WithServices(
		containerd.WithContentStore(guardedContent{c.ContentStore(), g}),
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
}

type payerKey struct{}

// withPayer returns a context in which a principal gets one image.
func (g *guard) withPayer(ctx context.Context, principal string) context.Context {
	p := &payer{principal: principal}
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
	return &payer{}
}

// flightID returns the ID of the payer's own fetch. Tenants share no fetch, because it waits for the slots of the one that
// began it.
func (g *guard) flightID(ctx context.Context, id string) string { return g.payerOf(ctx).key + " " + id }

// tooCostly returns the error for an image that exceeds Config.Unpack. Its class is not errs.Exhausted, because removing
// other images would not help.
func (g *guard) tooCostly(why string) error {
	l := g.limits
	return fmt.Errorf("%s; an image may unpack to %d GiB in %d files, within %v: make it smaller: %w",
		why, l.Bytes>>30, l.Entries, l.Time, errs.Invalid)
}

// checkBlobSize returns errs.Invalid unless a part of an image may have this many bytes.
func (g *guard) checkBlobSize(size int64) error {
	if size < 0 || size > g.limits.Bytes {
		return g.tooCostly(fmt.Sprintf("a part of the image has %d bytes", size))
	}
	return nil
}

// guardedContent is containerd's store of blobs.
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
	if err := g.guard.checkBlobSize(o.Desc.Size); err != nil {
		return nil, err
	}
	p := g.guard.payerOf(ctx)
	w, err := g.Store.Writer(ctx, opts...)
	if err != nil {
		return nil, err
	}
	release, err := g.guard.shares.reserve(ctx, p, tarball.Cost{Bytes: o.Desc.Size, Files: 1}) // only now: the blob may exist
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return &guardedWriter{Writer: w, payer: p, release: release}, nil
}

// guardedWriter receives one blob.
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
