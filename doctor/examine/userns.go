package examine

import (
	"context"

	"mezzo/containerizer"
	"mezzo/containerizer/ociruntime"
)

// TryUserNamespaces returns an error if an agent with this --work_dir and --oci_runtime could not run containers in user namespaces.
// The directory need not exist. A missing runtime is no error here, because the agent reports it at its start.
func TryUserNamespaces(ctx context.Context, workDir, runtime string) error {
	if found, err := ociruntime.Find(ctx, ociruntime.Choose(ctx, runtime)); err == nil {
		if err := found.CheckUserNamespaces(); err != nil {
			return err
		}
	}
	dir := existing(workDir)
	if err := containerizer.TryUserNamespaces(dir); !containerizer.IsInconclusive(err, dir) {
		return err
	}
	return nil
}
