package images

import (
	"context"
	"errors"
	"sync"

	containerd "github.com/containerd/containerd/v2/client"
	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes/docker"

	"mezzo/internal/errs"
)

// maxConcurrentLayers limits how many layers of one image are downloaded in parallel.
const maxConcurrentLayers = 3

// pull fetches an image from its registry and unpacks it. If the received data does not match its
// digest, pull retries once. It discards such poisoned data after either attempt, because containerd
// would otherwise reuse it in the next pull.
func (s *Store) pull(ctx context.Context, ref Ref, creds Credentials, report func(Progress)) (Image, error) {
	s.log.Info("image pull started", "image", ref.name)
	img, downloads, err := s.pullOnce(ctx, ref, creds, report)
	if errors.Is(err, errs.Corrupt) {
		s.log.Warn("image content does not match its digest, fetching it again", "image", ref.name, "err", err)
		if err := downloads.abortPoisoned(ctx); err != nil {
			return Image{}, classify(err)
		}
		img, downloads, err = s.pullOnce(ctx, ref, creds, report)
		if errors.Is(err, errs.Corrupt) {
			return Image{}, errors.Join(err, downloads.abortPoisoned(ctx))
		}
	}
	if err == nil {
		s.log.Info("image pulled", "image", ref.name, "digest", img.Digest)
	}
	return img, err
}

// pullOnce makes one attempt to pull an image. The tracker lists the attempt's downloads. It is
// returned even on error, so that the caller can discard the corrupt ones.
func (s *Store) pullOnce(ctx context.Context, ref Ref, creds Credentials, report func(Progress)) (img Image, t *tracker, err error) {
	t = &tracker{store: s.client.ContentStore(), blobs: make(map[string]*trackedBlob)}
	hosts, err := s.registryHosts(ctx, creds)
	if err != nil {
		return Image{}, t, err
	}

	// Report progress in the background. On return, stop the reporter first and then wait for it.
	progressCtx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { t.run(progressCtx, report) })
	defer wg.Wait()
	defer stop()

	// The lease protects the downloads from containerd's garbage collector until the image refers to
	// them.
	err = s.withLease(ctx, func(ctx context.Context) error {
		pulled, err := s.client.Pull(ctx, ref.name,
			containerd.WithResolver(docker.NewResolver(docker.ResolverOptions{Hosts: hosts})),
			containerd.WithPlatformMatcher(s.platform),
			containerd.WithMaxConcurrentDownloads(maxConcurrentLayers),
			containerd.WithImageHandler(ctdimages.HandlerFunc(t.Handle)),
			containerd.WithPullLabels(creds.labels()), // marks the image as private if the task supplied credentials
			containerd.WithPullUnpack,
			containerd.WithPullSnapshotter(s.cfg.Snapshotter),
		)
		if err != nil {
			return err
		}
		img, err = s.ensureUnpacked(ctx, pulled.Metadata())
		return err
	})
	return img, t, classify(err)
}
