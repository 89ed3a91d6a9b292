package images

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// Image is an image on this machine whose layers are unpacked.
type Image struct {
	Ref     string        // the full reference
	Digest  digest.Digest // digest of the index or manifest that Ref resolved to
	ChainID string        // name of the snapshot from which containerd creates a container's root file system
	// Config holds the image's defaults, such as its entrypoint, environment and user, but no labels or ports. It is
	// untrusted input, so validate each value before use. Ownership: shared, read only.
	Config *ocispec.ImageConfig
	// Healthcheck is the image's HEALTHCHECK, or nil. Like Config, it is untrusted, shared and read only.
	Healthcheck *Healthcheck
}

// Healthcheck is the HEALTHCHECK of an image, which Docker adds to the OCI configuration. A zero number means
// Docker's default.
type Healthcheck struct {
	// Test is ["CMD", program, arguments…], ["CMD-SHELL", command line], or ["NONE"].
	Test                                          []string
	Interval, Timeout, StartPeriod, StartInterval time.Duration
	Retries                                       int
}

// healthcheckOf returns the HEALTHCHECK in the configuration of an image, or nil if it has no readable one.
func healthcheckOf(config []byte) *Healthcheck {
	var image struct {
		Config struct{ Healthcheck *Healthcheck }
	}
	if json.Unmarshal(config, &image) != nil {
		return nil
	}
	return image.Config.Healthcheck
}

// findLocal returns an image that containerd already stores, and unpacks it if needed.
//
// Errors: errs.NotFound if the image, or a part of it, is not on this machine, or if it is private to
// other tenants.
func (s *Store) findLocal(ctx context.Context, ref Ref, who Requester) (Image, error) {
	rec, err := s.client.ImageService().Get(ctx, ref.name)
	if err != nil {
		return Image{}, classify(err)
	}
	allowed, err := s.mayRead(ctx, ref, rec, who)
	if err != nil {
		return Image{}, classify(err)
	}
	if !allowed {
		return Image{}, errs.NotFound
	}
	return s.ensureUnpacked(ctx, rec)
}

// ensureUnpacked returns the Image for containerd's image record rec, and unpacks its stored layers if
// there is no snapshot of them yet. A pull stores none, so for its image that fails with errs.NotFound.
// The image must have passed its proof.
func (s *Store) ensureUnpacked(ctx context.Context, rec ctdimages.Image) (Image, error) {
	img, err := s.describe(ctx, rec)
	if err != nil {
		return Image{}, err
	}
	snapshots := s.client.SnapshotService(s.cfg.Snapshotter)
	if _, err := snapshots.Stat(ctx, img.ChainID); err == nil {
		return img, nil
	} else if !errdefs.IsNotFound(err) {
		return Image{}, classify(err)
	}
	err = s.withLease(ctx, func(ctx context.Context) error {
		c, err := s.readContents(ctx, s.client.ContentStore(), rec.Target)
		if err != nil {
			return err
		}
		return s.unpack(ctx, c, storedLayers{s.guard.shares.blobs, func(digest.Digest) bool { return true }})
	})
	if err != nil {
		return Image{}, fmt.Errorf("unpack: %w", classify(err))
	}
	return img, nil
}

// describe returns the Image for rec without unpacking it. The result is cached by digest, since the
// content behind a digest never changes. A tenant reads one image at a time, because that can take several MiB.
func (s *Store) describe(ctx context.Context, rec ctdimages.Image) (Image, error) {
	img, ok := s.cache.get(rec.Target.Digest)
	if !ok {
		leave, err := s.guard.describing.Enter(ctx, s.guard.payerOf(ctx).key)
		if err != nil {
			return Image{}, err
		}
		defer leave()
		img, ok = s.cache.get(rec.Target.Digest) // the previous turn may have read it
	}
	if !ok {
		var err error
		if img, err = s.read(ctx, rec); err != nil {
			return Image{}, err
		}
		s.cache.put(rec.Target.Digest, img)
	}
	img.Ref = rec.Name
	return img, nil
}

// read reads the manifest and the configuration of an image.
func (s *Store) read(ctx context.Context, rec ctdimages.Image) (Image, error) {
	store := s.client.ContentStore()
	desc, err := rec.Config(ctx, store, s.platform)
	if err != nil {
		return Image{}, classify(err)
	}
	blob, err := content.ReadBlob(ctx, store, desc)
	if err != nil {
		return Image{}, classify(err)
	}
	var config ocispec.Image
	if err := json.Unmarshal(blob, &config); err != nil {
		return Image{}, fmt.Errorf("image config %s: %w: %w", desc.Digest, err, errs.Corrupt)
	}
	if len(config.RootFS.DiffIDs) == 0 {
		return Image{}, fmt.Errorf("image config %s lists no layers: %w", desc.Digest, errs.Corrupt)
	}
	// containerd checks the platform only when it picks an image from a multi-platform index.
	if p := config.Platform; p.OS != "" && p.Architecture != "" && !s.platform.Match(platforms.Normalize(p)) {
		return Image{}, fmt.Errorf("the image was built for %.100s, but this machine is %s; build it with `platform: %[2]s` "+
			"in the Compose file, or with --platform: %[3]w", platforms.Format(p), platforms.DefaultString(), errs.Invalid)
	}
	defaults := config.Config // a copy, so that the history does not stay in memory
	defaults.Labels = nil
	defaults.ExposedPorts = nil
	img := Image{
		Digest:  rec.Target.Digest,
		ChainID: identity.ChainID(config.RootFS.DiffIDs).String(),
		Config:  &defaults,

		Healthcheck: healthcheckOf(blob),
	}
	return img, img.checkDefaults()
}
