package daemon

import (
	"context"
	"os"
	"strings"

	diffapi "github.com/containerd/containerd/api/services/diff/v1"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
)

// syncLayers is the interceptor that writes each unpacked layer to disk before its caller commits it.
//
// containerd syncs its record of a layer, but not the layer's files. After a loss of power the image
// would seem complete, have empty files, and never be unpacked again. Newer releases of containerd
// can sync the files themselves, but older ones ignore that request.
func syncLayers(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	apply, ok := req.(*diffapi.ApplyRequest)
	if !ok {
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	dir, err := os.Open(layerDir(apply))
	if err != nil { // only containerd can reach the layer
		apply.SyncFs = true
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	defer dir.Close()
	if err := invoke(ctx, method, req, reply, cc, opts...); err != nil {
		return err
	}
	return os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd())))
}

// layerDir returns the directory that receives a layer's files, or "" if the snapshotter uses none.
func layerDir(apply *diffapi.ApplyRequest) string {
	for _, m := range apply.GetMounts() {
		if m.GetType() == "bind" {
			return m.GetSource()
		}
		for _, option := range m.GetOptions() {
			if dir, ok := strings.CutPrefix(option, "upperdir="); ok {
				return dir
			}
		}
	}
	return ""
}
