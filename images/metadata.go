package images

import (
	"context"
	"fmt"
	"sync/atomic"

	ctdimages "github.com/containerd/containerd/v2/core/images"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// maxMetadataBytes bounds each index, manifest and configuration, because the agent reads them into memory.
const maxMetadataBytes = 4 << 20

// maxMetadataParts bounds how often one pull meets an index, a manifest or a configuration. An image needs three. A manifest
// can name others as its layers, and containerd keeps the list of layers in memory for each mention.
const maxMetadataParts = 8

// limitMetadata returns a handler that ends one pull before it downloads metadata that is too large, or too much of it.
func (s *Store) limitMetadata() ctdimages.HandlerFunc {
	var parts atomic.Int64
	return func(ctx context.Context, desc ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		if !ctdimages.IsIndexType(desc.MediaType) && !ctdimages.IsManifestType(desc.MediaType) && !ctdimages.IsConfigType(desc.MediaType) {
			return nil, nil
		}
		if parts.Add(1) > maxMetadataParts {
			return nil, fmt.Errorf("the image has more than %d manifests and configurations for this platform: %w", maxMetadataParts, errs.Invalid)
		}
		return nil, s.checkMetadataSize(ctx, desc)
	}
}

// checkMetadataSize returns errs.Invalid if a blob exceeds maxMetadataBytes.
func (s *Store) checkMetadataSize(ctx context.Context, desc ocispec.Descriptor) error {
	size := desc.Size
	if stored, err := s.client.ContentStore().Info(ctx, desc.Digest); err == nil { // only a download verifies desc.Size
		size = stored.Size
	}
	if size < 0 || size > maxMetadataBytes {
		return fmt.Errorf("the image's manifest or configuration has %d bytes, with %d bytes allowed: %w", size, maxMetadataBytes, errs.Invalid)
	}
	return nil
}
