package images

import (
	"context"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
)

// leasedSnapshots is containerd's store of unpacked layers, in which a fetch keeps each layer that it has looked up.
//
// A fetch skips a layer that is already unpacked. If that was left by a failed fetch or a removed image, the garbage collector
// could take it before the next layer refers to it.
type leasedSnapshots struct {
	snapshots.Snapshotter
	name   string // of the snapshotter
	leases leases.Manager
}

func (l leasedSnapshots) Stat(ctx context.Context, key string) (snapshots.Info, error) {
	if id, ok := leases.FromContext(ctx); ok {
		if err := l.leases.AddResource(ctx, leases.Lease{ID: id}, leases.Resource{ID: key, Type: "snapshots/" + l.name}); err != nil {
			return snapshots.Info{}, err
		}
	}
	return l.Snapshotter.Stat(ctx, key)
}
