package images

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// maxMetadataBytes bounds each index, manifest and configuration, because the agent reads them into memory.
const maxMetadataBytes = 4 << 20

// maxMetadataParts bounds the indexes, manifests and configurations of one pull. An image needs three, but an index can name
// another.
const maxMetadataParts = 8

// smallMetadataBytes is more than the metadata of any common image.
const smallMetadataBytes = 256 << 10

// metadata is the content.Provider for the index, the manifest and the configuration of one pull. It downloads each blob that
// the pull may not use yet. It is not safe for concurrent use.
type metadata struct {
	pull  *pull
	parts []digest.Digest // the blobs so far
	bytes int64           // their sum
	// A tenant's pulls with more than smallMetadataBytes take turns, because the agent holds that in memory until the pull
	// ends. The caller must call leave then.
	leave func()
}

func (m *metadata) ReaderAt(ctx context.Context, desc ocispec.Descriptor) (content.ReaderAt, error) {
	if !slices.Contains(m.parts, desc.Digest) {
		if err := m.get(ctx, desc); err != nil {
			return nil, err
		}
		m.parts = append(m.parts, desc.Digest)
	}
	return m.pull.store.client.ContentStore().ReaderAt(ctx, desc)
}

// get makes sure that a blob is stored, leased, and proven for the pull.
func (m *metadata) get(ctx context.Context, desc ocispec.Descriptor) error {
	s := m.pull.store
	if err := desc.Digest.Validate(); err != nil {
		return fmt.Errorf("the image lists the blob %.80q: %w: %w", desc.Digest, err, errs.Invalid)
	}
	lease, _ := leases.FromContext(ctx)
	resource := leases.Resource{ID: desc.Digest.String(), Type: "content"}
	if err := s.client.LeasesService().AddResource(ctx, leases.Lease{ID: lease}, resource); err != nil {
		return err
	}
	blobs := s.client.ContentStore()
	stored, err := blobs.Info(ctx, desc.Digest)
	if err == nil {
		desc.Size = stored.Size // only a download verifies the declared size
	} else if !errdefs.IsNotFound(err) {
		return err
	}
	if err := m.admit(ctx, desc.Size); err != nil || m.pull.mayUse(stored.Labels) {
		return err
	}
	body, err := m.pull.open(ctx, desc)
	if err != nil {
		return err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	label := content.WithLabels(map[string]string{m.pull.label(): "true"})
	if err := content.WriteBlob(ctx, blobs, rand.Text(), bytes.NewReader(data), desc, label); err != nil {
		return err
	}
	return s.markBlob(ctx, desc.Digest, m.pull.label()) // if the blob existed
}

// admit ends the pull before it downloads metadata that is too large, or too much of it.
func (m *metadata) admit(ctx context.Context, size int64) error {
	if len(m.parts) == maxMetadataParts {
		return fmt.Errorf("the image has more than %d manifests and configurations for this platform: %w", maxMetadataParts, errs.Invalid)
	}
	if err := checkMetadataSize(size); err != nil {
		return err
	}
	hasTurn := m.bytes > smallMetadataBytes
	m.bytes += size
	if hasTurn || m.bytes <= smallMetadataBytes {
		return nil
	}
	g := m.pull.store.guard
	leave, err := g.largeMetadata.Enter(ctx, g.payerOf(ctx).key)
	if err == nil {
		m.leave = leave
	}
	return err
}

// keep makes containerd's garbage collector keep all the blobs for as long as target.
func (m *metadata) keep(ctx context.Context, target ocispec.Descriptor) error {
	labels := map[string]string{}
	for _, part := range m.parts {
		if part != target.Digest {
			labels["containerd.io/gc.ref.content."+part.Encoded()] = part.String()
		}
	}
	return m.pull.store.labelBlob(ctx, target.Digest, labels)
}

// checkMetadataSize returns errs.Invalid if size exceeds maxMetadataBytes.
func checkMetadataSize(size int64) error {
	if size < 0 || size > maxMetadataBytes {
		return fmt.Errorf("the image's manifest or configuration has %d bytes, with %d bytes allowed: %w",
			size, maxMetadataBytes, errs.Invalid)
	}
	return nil
}
