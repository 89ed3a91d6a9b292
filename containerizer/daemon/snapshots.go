package daemon

import (
	"context"
	"strings"

	snapshotsapi "github.com/containerd/containerd/api/services/snapshots/v1"
	"google.golang.org/grpc"
)

// retrySnapshots is the interceptor that gets past the directory of an unfinished snapshot.
//
// If containerd dies while it creates a snapshot, the next snapshot gets the same directory, and fails
// because that exists. This failure removes the directory. containerd reports the cause only as text.
//
//mezzo:readstext of containerd
func retrySnapshots(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	err := invoke(ctx, method, req, reply, cc, opts...)
	if _, ok := req.(*snapshotsapi.PrepareSnapshotRequest); ok && err != nil && strings.Contains(err.Error(), "failed to rename") {
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	return err
}
