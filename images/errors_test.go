package images

import (
	"errors"
	"fmt"
	"testing"

	"github.com/containerd/errdefs"

	"mezzo/api/errs"
)

// A full disk makes the store evict the images of all tenants, so no manifest may look like one.
func TestLargeManifestIsNoFullDisk(t *testing.T) {
	err := classify(fmt.Errorf("too many descriptors (limit 10000): %w", errdefs.ErrResourceExhausted))
	if errors.Is(err, errs.Exhausted) || !errors.Is(err, errs.Invalid) {
		t.Errorf("got %v, want an invalid image", err)
	}
}
