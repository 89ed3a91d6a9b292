package images

import (
	"encoding/json"
	"fmt"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// maxManifests is the largest number of images that an index may have.
const maxManifests = 1024

// parseIndex parses and validates the OCI index of an archive, which lists the archive's images.
func parseIndex(blob []byte) (ocispec.Index, error) {
	var list ocispec.Index
	if err := json.Unmarshal(blob, &list); err != nil {
		return list, fmt.Errorf("the archive's index: %w: %w", err, errs.Corrupt)
	}
	if n := len(list.Manifests); n == 0 || n > maxManifests {
		return list, fmt.Errorf("the archive's index has %d images, want 1 to %d: %w", n, maxManifests, errs.Invalid)
	}
	for _, m := range list.Manifests {
		if err := m.Digest.Validate(); err != nil {
			return list, fmt.Errorf("the archive's index: digest %q: %w: %w", m.Digest, err, errs.Corrupt)
		}
	}
	return list, nil
}
