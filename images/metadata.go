package images

import (
	"context"
	"fmt"

	ctdimages "github.com/containerd/containerd/v2/core/images"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// maxMetadataBytes bounds each index, manifest and configuration, because the agent reads them into memory.
const maxMetadataBytes = 4 << 20

// limitMetadata is a handler that ends a pull before it downloads metadata that is too large.
func (s *Store) limitMetadata(ctx context.Context, desc ocispec.Descriptor) ([]ocispec.Descriptor, error) {
	if ctdimages.IsIndexType(desc.MediaType) || ctdimages.IsManifestType(desc.MediaType) || ctdimages.IsConfigType(desc.MediaType) {
		return nil, s.checkMetadataSize(ctx, desc)
	}
	return nil, nil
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
