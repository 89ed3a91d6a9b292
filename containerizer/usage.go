package containerizer

import (
	"context"
	"errors"
	"fmt"

	"mezzo/api/ids"
	"mezzo/internal/errs"
	"mezzo/isolator"
)

// Usage returns a container's current resource usage, as measured by the isolators. If no isolator
// measures usage, it falls back on the shim's metrics.
//
// Errors: errs.NotFound if there is no such container.
func (c *Containerizer) Usage(ctx context.Context, id ids.ContainerID) (isolator.Usage, error) {
	u, err := c.isolators.Usage(ctx, id)
	if errors.Is(err, errs.Unsupported) {
		u, err = c.engine.usage(ctx, id)
	}
	if err != nil {
		return isolator.Usage{}, fmt.Errorf("usage of container %s: %w", id, err)
	}
	return u, nil
}

// DiskUsage returns how much a container wrote to the file system of its image, in bytes and in
// inodes. Without an image it is 0.
//
// Errors: errs.NotFound if there is no such container.
func (c *Containerizer) DiskUsage(ctx context.Context, id ids.ContainerID) (bytes, files int64, err error) {
	if bytes, files, err = c.engine.diskUsage(ctx, id); err != nil {
		return 0, 0, fmt.Errorf("disk usage of container %s: %w", id, err)
	}
	return bytes, files, nil
}
