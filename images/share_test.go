package images

import (
	"context"
	"errors"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/snapshots"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/tarball"
)

// noBlobs is an empty store that calls a function while it is listed.
type noBlobs struct {
	content.Store
	meanwhile func()
}

func (b noBlobs) Walk(context.Context, content.WalkFunc, ...string) error {
	b.meanwhile()
	return nil
}

type noSnapshots struct{ snapshots.Snapshotter }

func (noSnapshots) Walk(context.Context, snapshots.WalkFunc, ...string) error { return nil }

// TestRefusedSpaceIsNeverReserved checks that a blob which exceeds its tenant's share takes nothing from others while it is being
// checked. A manifest can declare any size, and a tenant can repeat its pulls without a pause.
func TestRefusedSpaceIsNeverReserved(t *testing.T) {
	d := &diskShares{dirs: []string{t.TempDir()}, snapshots: noSnapshots{}, pending: map[string]tarball.Cost{}}
	d.blobs = noBlobs{meanwhile: func() {
		d.blobs = noBlobs{meanwhile: func() {}}
		release, err := d.reserve(t.Context(), &payer{principal: "ann", key: "a"}, tarball.Cost{Bytes: 1000})
		if err != nil {
			t.Fatal(err)
		}
		release()
	}}
	_, err := d.reserve(t.Context(), &payer{principal: "greedy", key: "g"}, tarball.Cost{Bytes: 1 << 55})
	if !errors.Is(err, errs.Exhausted) || len(d.pending) > 0 {
		t.Errorf("got %v, and %v is pending", err, d.pending)
	}
}
