package images

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// contents lists the parts of an image for this machine's platform.
type contents struct {
	config  ocispec.Descriptor
	blobs   []ocispec.Descriptor // of the layers, the lowest first; at least one
	diffIDs []digest.Digest      // one for each of blobs
}

// readContents reads the manifest and the configuration of an image.
func (s *Store) readContents(ctx context.Context, from content.Provider, target ocispec.Descriptor) (contents, error) {
	manifest, err := ctdimages.Manifest(ctx, from, target, s.platform) // as Store.read selects it
	if err != nil {
		return contents{}, err
	}
	manifest.Config.Data = nil // the configuration must be in the store, because its labels keep the snapshots
	blob, err := content.ReadBlob(ctx, from, manifest.Config)
	if err != nil {
		return contents{}, err
	}
	var config ocispec.Image
	if err := json.Unmarshal(blob, &config); err != nil {
		return contents{}, fmt.Errorf("image config %s: %w: %w", manifest.Config.Digest, err, errs.Corrupt)
	}
	c := contents{config: manifest.Config, diffIDs: config.RootFS.DiffIDs}
	c.blobs = slices.DeleteFunc(manifest.Layers, func(d ocispec.Descriptor) bool { return !ctdimages.IsLayerType(d.MediaType) })
	if len(c.blobs) != len(c.diffIDs) || len(c.blobs) == 0 {
		return contents{}, fmt.Errorf("the image's manifest lists %d layers, and its configuration %d; build it again: %w",
			len(c.blobs), len(c.diffIDs), errs.Invalid)
	}
	for i, blob := range c.blobs {
		for _, d := range []digest.Digest{blob.Digest, c.diffIDs[i]} {
			if err := d.Validate(); err != nil {
				return contents{}, fmt.Errorf("the image lists the layer %.80q: %w: %w", d, err, errs.Invalid)
			}
		}
	}
	return c, nil
}

// layers returns the layers of c, before any is unpacked.
func (c contents) layers() []*layer {
	layers, parent := make([]*layer, len(c.blobs)), ""
	for i, name := range identity.ChainIDs(slices.Clone(c.diffIDs)) {
		layers[i] = &layer{blob: c.blobs[i], diffID: c.diffIDs[i], name: name.String(), parent: parent, verified: make(chan struct{})}
		parent = name.String()
	}
	return layers
}

// storedLayers is the layerSource of an archive, whose blobs containerd has verified and stored.
type storedLayers struct {
	blobs content.Provider
	// delivered reports whether a blob belongs to the image. Those of other tenants are in the same store.
	delivered func(digest.Digest) bool
}

func (storedLayers) name() string       { return "" }
func (storedLayers) owes(l *layer) bool { return l.labels[labelPublic] == "" }
func (storedLayers) expect(int64)       {}
func (storedLayers) label() string      { return "" }

func (s storedLayers) open(ctx context.Context, blob ocispec.Descriptor) (io.ReadCloser, error) {
	if !s.delivered(blob.Digest) {
		return nil, fmt.Errorf("layer %s: %w", blob.Digest, errs.NotFound)
	}
	stored, err := s.blobs.ReaderAt(ctx, ocispec.Descriptor{Digest: blob.Digest}) // not the manifest's size or data
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(stored, 0, stored.Size()), stored}, nil
}
