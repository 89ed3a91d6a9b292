package images

import (
	"context"
	"errors"
	"strings"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes/docker"

	"mezzo/api/errs"
	"mezzo/internal/liveness/transfer"
	"mezzo/internal/pause"
)

// maxConcurrentLayers limits how many layers of one image are downloaded in parallel.
const maxConcurrentLayers = 3

// A pull that receives less than minProgress bytes in yieldAfter gives its slot to the next one. A failed
// attempt that stored that many new bytes does not count toward the limit of attempts.
const (
	minProgress = 64 << 10
	yieldAfter  = 5 * time.Second
)

// pullJob is one pull of an image.
type pullJob struct {
	ref      Ref
	creds    Credentials
	masters  docker.RegistryHosts // where an uploaded image is; nil for others
	once     bool                 // don't retry if a server fails, because the caller has a copy to fall back on
	verifier *digestVerifier      // sees the downloads of all attempts; set by pull
}

// private reports whether other tenants might be unable to pull the image.
func (j pullJob) private() bool { return len(j.creds) > 0 || j.ref.isUpload() }

// pull fetches an image from its registry and unpacks it. If the received data does not match its
// digest, pull retries once.
func (s *Store) pull(ctx context.Context, job pullJob, report func(Progress)) (img Image, err error) {
	ref := job.ref
	job.verifier = &digestVerifier{}
	s.log.Info("image pull started", "image", ref.name)
	// The lease protects the downloads from containerd's garbage collector until the image refers to
	// them. So each attempt continues where the last one ended.
	err = s.withLease(ctx, func(ctx context.Context) (err error) {
		img, err = s.pullWithRetries(ctx, job, report)
		if errors.Is(err, errs.Corrupt) {
			s.log.Warn("image content does not match its digest, fetching it again", "image", ref.name, "err", err)
			img, err = s.pullWithRetries(ctx, job, report)
		}
		return err
	})
	if err == nil {
		s.log.Info("image pulled", "image", ref.name, "digest", img.Digest)
	}
	return img, classify(err)
}

// pullWithRetries repeats a pull after failures of a server or the network. It discards data that does
// not match its digest, because containerd would otherwise reuse it in the next pull.
func (s *Store) pullWithRetries(ctx context.Context, job pullJob, report func(Progress)) (Image, error) {
	retries := transfer.NewRetries(s.cfg.Backoff)
	stored := int64(0)
	requests := &traffic{fence: newFence(ctx, s.clusterRange), upload: job.masters != nil, stall: s.cfg.StallTimeout}
	for ; ; requests = requests.next() {
		img, downloads, err := s.pullOnce(ctx, job, requests, report)
		if refusal := requests.fence.refused(); err != nil && refusal != nil {
			return Image{}, refusal
		}
		if errors.Is(err, errs.Corrupt) {
			return Image{}, errors.Join(err, downloads.abortPoisoned(ctx))
		}
		failure, curable := requests.cause(err)
		if err == nil || !curable || ctx.Err() != nil {
			return img, err
		}
		p, _ := downloads.progress(ctx) // zero after an error
		if p.DoneBytes >= stored+minProgress {
			stored = p.DoneBytes
			retries.Reset()
		}
		wait, again := retries.Next(failure.Failure)
		if !again || job.once {
			return Image{}, failure.explained()
		}
		s.log.Warn("image pull failed; retrying", "image", job.ref.name, "wait", wait, "err", failure.explained())
		p.Problem = errs.Text(failure.explained()) + "; retrying"
		stop := repeat(ctx, func(context.Context) { report(p) })
		err = pause.For(ctx, wait)
		stop()
		if err != nil {
			return Image{}, err
		}
	}
}

// takeSlot waits until fewer than Config.MaxPulls of the payer's fetches use the registry of ref. release is idempotent.
func (s *Store) takeSlot(ctx context.Context, ref Ref, report func(Progress)) (release func(), err error) {
	stop := repeat(ctx, func(context.Context) { report(Progress{Queued: true}) })
	defer stop()
	registry, _, _ := strings.Cut(ref.name, "/") // "file:" for all archives
	return s.slots.Enter(ctx, s.guard.payerOf(ctx).key+" "+registry)
}

// pullOnce makes one attempt to pull an image. The tracker lists the attempt's downloads. It is
// returned even on error, so that the caller can discard the corrupt ones.
func (s *Store) pullOnce(
	ctx context.Context, job pullJob, requests *traffic, report func(Progress),
) (img Image, t *tracker, err error) {
	t = &tracker{store: s.client.ContentStore(), blobs: make(map[string]*trackedBlob)}
	hosts := job.masters
	if hosts == nil {
		if hosts, err = s.registryHosts(ctx, job.creds); err != nil {
			return Image{}, t, err
		}
	}

	release, err := s.takeSlot(ctx, job.ref, report)
	if err != nil {
		return Image{}, t, err
	}
	defer release()

	// Report progress in the background, and make way for other pulls if there is hardly any.
	received, movedAt := int64(0), time.Now()
	stop := repeat(ctx, func(ctx context.Context) {
		p, err := t.progress(ctx)
		if err != nil {
			return
		}
		if n := requests.received.Load(); n >= received+minProgress || p.unpacking() {
			received = n
			movedAt = time.Now()
		}
		if time.Since(movedAt) >= yieldAfter {
			release()
			p.Problem = "waiting for data from the registry"
		}
		report(p)
	})
	defer stop()

	metadata, forget := s.limitMetadata()
	defer forget()
	resolver := &verifyingResolver{ResolverWithOptions: requests.resolver(hosts), verifier: job.verifier}
	pulled, err := s.client.Pull(ctx, job.ref.name,
		containerd.WithResolver(resolver),
		containerd.WithPlatformMatcher(s.platform),
		containerd.WithMaxConcurrentDownloads(maxConcurrentLayers),
		containerd.WithImageHandler(metadata),
		containerd.WithImageHandler(ctdimages.HandlerFunc(t.Handle)),
		containerd.WithPullLabels(map[string]string{labelRestricted: "true"}),
		containerd.WithPullUnpack,
		containerd.WithUnpackOpts([]containerd.UnpackOpt{s.guard.payerOf(ctx).labelSnapshots}),
		containerd.WithPullSnapshotter(s.cfg.Snapshotter),
	)
	if err == nil {
		err = s.prove(ctx, job, resolver)
	}
	if err != nil {
		return Image{}, t, classify(err)
	}
	img, err = s.ensureUnpacked(ctx, pulled.Metadata())
	return img, t, classify(err)
}
