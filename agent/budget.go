package agent

import (
	"context"
	"time"

	"mezzo/agent/volume"
	"mezzo/agent/volume/blobstore"
	"mezzo/internal/cadence"
)

// reportExcess keeps the inventory's list of the teams that must delete snapshots current, until ctx ends. The budget shrinks when
// tasks use or reserve more of the disk, even while no snapshot arrives.
func reportExcess(ctx context.Context, blobs *blobstore.Store, to *volume.Store) {
	for cadence.Wait(ctx, 5*time.Second) == nil {
		teams, _ := blobs.Excess() // the masters ask for theirs
		to.SetExcess(teams)
	}
}
