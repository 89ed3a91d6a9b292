package containerizer

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer/cache"
	"mezzo/images/bundles"
	"mezzo/isolator"
	"mezzo/isolator/cgroups1"
)

// Usage returns a container's current resource usage, as measured by the isolators. If no isolator
// measures usage, it reads the cgroup that the runtime has made.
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
	// The other counters are still of use if these can't be read.
	u.Network.InBytes, u.Network.OutBytes, u.Network.Measured, err = c.networks.store.Traffic(id)
	if err != nil {
		c.log.Debug("cannot measure the container's network", "container_id", id, "err", err)
	}
	return u, nil
}

// CPUTime returns the field CPU of a container's Usage. It reads one file, and never asks containerd. After any error, the
// caller should assume that the container has run.
func (c *Containerizer) CPUTime(id ids.ContainerID) (time.Duration, error) {
	used, err := c.isolators.CPUTime(id)
	if errors.Is(err, errs.Unsupported) {
		return c.clocks.CPUTime(cgroups1.MountPoint, "/"+c.cfg.Namespace+"/"+string(id))
	}
	return used, err
}

// PID returns the ID of a container's first process.
//
// Errors: errs.NotFound unless the container's command has begun, and still runs.
func (c *Containerizer) PID(ctx context.Context, id ids.ContainerID) (uint32, error) {
	rec, err := c.engine.find(ctx, id)
	if err == nil && rec.state != running {
		err = fmt.Errorf("container %s does not run: %w", id, errs.NotFound)
	}
	return rec.pid, err
}

// LayerDir returns the directory that has a container's changes to the files of its image, or "" if it has no image.
// The caller measures that directory, because containerd's own measurement fails for a path of more than 4,096 bytes.
//
// Errors: errs.NotFound if there is no such container.
func (c *Containerizer) LayerDir(ctx context.Context, id ids.ContainerID) (string, error) {
	dir, err := c.engine.layerDir(ctx, id)
	if err != nil {
		return "", fmt.Errorf("find the layer of container %s: %w", id, err)
	}
	return dir, nil
}

// Directories in Config.StateDir that have an entry for each container, whose name is the container's ID.
const (
	etcDir       = "etc"      // its own files in /etc
	volumesDir   = "volumes"  // the volumes that its image declares
	marksDir     = "started"  // see marks
	initsDir     = "init"     // see initDir
	hostRootsDir = "host"     // its root directory, if it has no image
	terminalsDir = "terminal" // the input of its terminal
	inputsDir    = "inputs"   // see package input
)

// cachesDir is the directory in StateDir with the containers' caches.
const cachesDir = "caches"

// containerDirs lists the directories with an entry for each container.
var containerDirs = []string{
	etcDir, volumesDir, marksDir, initsDir, hostRootsDir, terminalsDir, inputsDir,
	filepath.Join(bundlesDir, bundles.PinsDir), filepath.Join(cachesDir, cache.PinsDir),
}

// WritableDirs returns the directories in stateDir to which a container can write. They need not exist.
// They are not in its LayerDir.
func WritableDirs(stateDir string, id ids.ContainerID) []string {
	return []string{filepath.Join(stateDir, etcDir, string(id)), filepath.Join(stateDir, volumesDir, string(id))}
}
