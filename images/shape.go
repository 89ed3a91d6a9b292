package images

// JSON can grow a hundredfold when it is decoded: "{}," becomes a descriptor of 120 bytes. The agent and containerd's
// client decode indexes, manifests and configurations in many places, but all of them read through guardedContent.ReaderAt.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

const (
	// maxMetadataTokens bounds the keys, values and brackets of an index, a manifest or a configuration.
	maxMetadataTokens = 50_000
	// maxLayers is more than overlayfs can mount.
	maxLayers = 512
	// maxInlineBytes bounds a blob inside a descriptor, in base64. containerd decodes such a blob without reading from the store.
	maxInlineBytes = 64 << 10
)

// ReaderAt returns a reader for an index, a manifest or a configuration. It ignores the media type, which the tenant
// chooses, so layers must be read from another store.
//
// Errors: those of checkMetadataSize and checkShape.
func (g guardedContent) ReaderAt(ctx context.Context, desc ocispec.Descriptor) (content.ReaderAt, error) {
	stored, err := g.Store.ReaderAt(ctx, ocispec.Descriptor{Digest: desc.Digest})
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	if err := checkMetadataSize(stored.Size()); err != nil {
		return nil, err
	}
	blob := make([]byte, stored.Size())
	if _, err := io.ReadFull(io.NewSectionReader(stored, 0, stored.Size()), blob); err != nil {
		return nil, err
	}
	if err := checkShape(blob); err != nil {
		return nil, fmt.Errorf("the image's manifest or configuration %s %w", desc.Digest, err)
	}
	return checkedBlob{bytes.NewReader(blob)}, nil
}

// checkedBlob implements content.ReaderAt.
type checkedBlob struct{ *bytes.Reader }

func (checkedBlob) Close() error { return nil }

// checkShape returns an error unless a blob is JSON that is cheap to decode and names few other blobs.
//
// Errors: errs.Invalid; errs.Corrupt if it is not JSON.
func checkShape(blob []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(blob))
	decoder.UseNumber()
	previous := ""
	for count := 0; ; count++ {
		token, err := decoder.Token()
		if errors.Is(err, io.EOF) {
			return checkLists(blob)
		}
		text, _ := token.(string)
		switch {
		case err != nil:
			return fmt.Errorf("is not JSON: %w: %w", err, errs.Corrupt)
		case count == maxMetadataTokens:
			return fmt.Errorf("has more than %d keys and values; shorten its history, labels or annotations: %w", maxMetadataTokens, errs.Invalid)
		case len(text) > maxInlineBytes && strings.EqualFold(previous, "data"):
			return fmt.Errorf("has a field \"data\" of more than %d bytes; push that as a blob: %w", maxInlineBytes, errs.Invalid)
		}
		previous = text
	}
}

// checkLists bounds the lists of blobs. A pull does some work for each entry, also in containerd.
func checkLists(blob []byte) error {
	var lists struct {
		Manifests, Layers []struct{}
		RootFS            struct {
			DiffIDs []string `json:"diff_ids"`
		}
	}
	_ = json.Unmarshal(blob, &lists) // it skips values of a wrong type, which the blob's reader reports
	if n := len(lists.Manifests); n > maxManifests {
		return fmt.Errorf("lists %d images, with %d allowed: %w", n, maxManifests, errs.Invalid)
	}
	if n := max(len(lists.Layers), len(lists.RootFS.DiffIDs)); n > maxLayers {
		return fmt.Errorf("lists %d layers, with %d allowed; merge some: %w", n, maxLayers, errs.Invalid)
	}
	return nil
}
