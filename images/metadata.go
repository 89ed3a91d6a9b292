package images

import (
	"context"
	"fmt"
	"sync"

	ctdimages "github.com/containerd/containerd/v2/core/images"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// maxMetadataBytes bounds each index, manifest and configuration, because the agent reads them into memory.
const maxMetadataBytes = 4 << 20

// maxMetadataParts bounds how often one pull meets an index, a manifest or a configuration. An image needs three. A manifest
// can name others as its layers, and containerd keeps the list of layers in memory for each mention.
const maxMetadataParts = 8

// smallMetadataBytes is more than the metadata of any common image.
const smallMetadataBytes = 256 << 10

// limitMetadata returns a handler that ends one pull before it downloads metadata that is too large, or too much of it. A
// tenant's pulls with more than smallMetadataBytes take turns, because the agent holds that in memory until the pull ends.
// The caller must call done then.
func (s *Store) limitMetadata() (_ ctdimages.HandlerFunc, done func()) {
	var (
		mu           sync.Mutex // guards the variables below
		parts, bytes int64
		leave        func() // nil until the pull has its turn
	)
	handle := func(ctx context.Context, desc ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		if !ctdimages.IsIndexType(desc.MediaType) && !ctdimages.IsManifestType(desc.MediaType) && !ctdimages.IsConfigType(desc.MediaType) {
			return nil, nil
		}
		mu.Lock()
		defer mu.Unlock()
		if parts++; parts > maxMetadataParts {
			return nil, fmt.Errorf("the image has more than %d manifests and configurations for this platform: %w", maxMetadataParts, errs.Invalid)
		}
		size, err := s.metadataSize(ctx, desc)
		if bytes += size; err == nil && bytes > smallMetadataBytes && leave == nil {
			leave, err = s.guard.largeMetadata.Enter(ctx, s.guard.payerOf(ctx).key)
		}
		return nil, err
	}
	return handle, func() {
		mu.Lock()
		defer mu.Unlock()
		if leave != nil {
			leave()
		}
	}
}

// metadataSize returns the bytes of a blob, or errs.Invalid if they exceed maxMetadataBytes.
func (s *Store) metadataSize(ctx context.Context, desc ocispec.Descriptor) (int64, error) {
	size := desc.Size
	if stored, err := s.client.ContentStore().Info(ctx, desc.Digest); err == nil { // only a download verifies desc.Size
		size = stored.Size
	}
	return size, checkMetadataSize(size)
}

// checkMetadataSize returns errs.Invalid if size exceeds maxMetadataBytes.
func checkMetadataSize(size int64) error {
	if size < 0 || size > maxMetadataBytes {
		return fmt.Errorf("the image's manifest or configuration has %d bytes, with %d bytes allowed: %w",
			size, maxMetadataBytes, errs.Invalid)
	}
	return nil
}
