package catalog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
)

// Docker's names for a manifest and an index.
const (
	dockerManifest = "application/vnd.docker.distribution.manifest.v2+json"
	dockerIndex    = "application/vnd.docker.distribution.manifest.list.v2+json"
)

func isIndexType(mediaType string) bool {
	return mediaType == ocispec.MediaTypeImageIndex || mediaType == dockerIndex
}

// maxParts limits the layers of an image and the manifests of an index. overlayfs takes fewer.
const maxParts = 256

// Manifest is a parsed manifest or index.
type Manifest struct {
	mediaType string
	parts     []ocispec.Descriptor
	bundle    digest.Digest
	directory bool
}

// ParseManifest parses a manifest or an index. mediaType applies if the content names none.
//
// Errors: errs.Invalid.
func ParseManifest(mediaType string, content []byte) (Manifest, error) {
	var doc struct {
		ocispec.Manifest
		Manifests []ocispec.Descriptor `json:"manifests"`
	}
	// Decoding a long list of empty objects would take much more memory than its text.
	if bytes.Count(content, []byte("{")) > 8*maxParts || bytes.Count(content, []byte(",")) > 64*maxParts {
		return Manifest{}, errFormat
	}
	if err := json.Unmarshal(content, &doc); err != nil {
		return Manifest{}, fmt.Errorf("the manifest is not valid JSON: %.200s: %w", err.Error(), errs.Invalid)
	}
	m := Manifest{mediaType: cmp.Or(doc.MediaType, mediaType)}
	switch {
	case isIndexType(m.mediaType) && len(doc.Layers) == 0:
		m.parts = doc.Manifests
	case (m.mediaType == ocispec.MediaTypeImageManifest || m.mediaType == dockerManifest) && len(doc.Manifests) == 0:
		m.parts = append(doc.Layers, doc.Config)
	}
	if len(m.parts) == 0 || len(m.parts) > maxParts {
		return Manifest{}, errFormat
	}
	if slices.ContainsFunc(m.parts, func(d ocispec.Descriptor) bool { return len(d.URLs) > 0 }) {
		return Manifest{}, fmt.Errorf("the manifest refers to a layer by URL: upload that layer too: %w", errs.Invalid)
	}
	if doc.ArtifactType == uploads.BundleType && len(doc.Layers) == 1 {
		m.bundle = doc.Layers[0].Digest
	}
	m.directory = doc.ArtifactType == uploads.DirectoryType
	return m, nil
}

var errFormat = fmt.Errorf("want a manifest or an index in OCI's or Docker's format, with 1 to %d parts: %w", maxParts, errs.Invalid)

var errNesting = fmt.Errorf("an index can list only manifests, and a manifest only blobs: %w", errs.Invalid)

// mayList reports whether the manifest or index b may list a part. The rule bounds the depth, and thus the cost of a listing.
func mayList(b, part Blob) bool {
	return !isIndexType(part.MediaType) && isIndexType(b.MediaType) == (part.MediaType != "")
}

// Describe returns the record for a manifest, without its size, name and time. It checks that the owner has
// every blob that the manifest lists.
//
// Errors: errs.Invalid, errs.NotFound.
func (c *Catalog) Describe(owner string, m Manifest) (Blob, error) {
	b := Blob{MediaType: m.mediaType, Bundle: m.bundle, Directory: m.directory}
	for _, part := range m.parts {
		stored, ok := c.Blob(owner, part.Digest)
		switch {
		case !ok:
			return Blob{}, uploads.NotFound(owner, "the blob "+part.Digest.String())
		case !mayList(b, stored):
			return Blob{}, errNesting
		case stored.Size != part.Size:
			return Blob{}, fmt.Errorf("the blob %s has %d bytes, not %d: %w", part.Digest, stored.Size, part.Size, errs.Invalid)
		}
		b.Refs = append(b.Refs, part.Digest)
	}
	slices.Sort(b.Refs)
	b.Refs = slices.Compact(b.Refs)
	return b, nil
}
