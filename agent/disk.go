package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"mezzo/agent/core"
	"mezzo/agent/health"
	"mezzo/agent/httpapi"
	"mezzo/agent/launch"
	"mezzo/agent/sandbox"
	"mezzo/agent/task"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/internal/diskspace"
)

// diskMeter is the part of the loop that periodically measures the disk usage of containers, and
// evicts those that exceed their disk resource.
//
// Source: mesos isolators/posix/disk.cpp.
type diskMeter struct {
	*inbox
	log      *slog.Logger
	workDir  string
	enforce  bool             // whether limits are enforced, or usage is only measured
	daemon   Containers       // measures how much a container wrote to its image's file system
	projects Projects         // nil if the file system of the work_dir has no project quotas
	step     func(core.Event) // applies an event to the agent's core

	busy bool                                // a measurement is under way
	used map[ids.ContainerID]httpapi.DiskUse // the last measurements. The map is replaced, never changed.
	// named is the container that nameLargest logged last. Only the measuring worker uses it.
	named ids.ContainerID
}

// exceedsDiskLimit reports whether a container uses more bytes or more files than its limit allows.
func exceedsDiskLimit(d httpapi.DiskUse) bool {
	limit := sandbox.Limit(d.LimitBytes) // the allowed number of files grows with the allowed bytes
	return d.LimitBytes > 0 && (d.Used.Bytes > limit.Bytes || d.Used.Files > limit.Files)
}

// diskTarget is a container to be measured.
type diskTarget struct {
	container ids.ContainerID
	// paths are its sandbox (first), its named volumes, and the sandboxes of the containers
	// nested in it.
	paths      []string
	layers     []ids.ContainerID // this container and those nested in it; their writes to their images count
	limitBytes int64             // 0 if there is no limit
}

// measure starts a worker that measures all running containers, one after the other. Back on the
// loop, it stores the results and, if limits are enforced, evicts the containers that exceed theirs.
func (d *diskMeter) measure(v *core.View) {
	if d.busy {
		return
	}
	d.busy = true
	all := d.targets(v)
	d.workers.Go(func() {
		used := make(map[ids.ContainerID]httpapi.DiskUse, len(all))
		for _, c := range all {
			if d.ctx.Err() != nil {
				break
			}
			d.setProjectQuota(c.paths[0], c.limitBytes) // an executor's limit changes with its tasks
			n, err := d.size(d.ctx, c)
			use := httpapi.DiskUse{Used: n, LimitBytes: c.limitBytes}
			if err != nil && !exceedsDiskLimit(use) { // a partial result is enough to show that the limit is exceeded
				d.log.Warn("can't measure the disk usage of a container", "container_id", c.container, "err", err)
				continue
			}
			used[c.container] = use
		}
		d.nameLargest(all, used)
		d.postResult(func() {
			d.busy = false
			d.used = used
			for _, c := range all {
				if u, ok := used[c.container]; ok && exceedsDiskLimit(u) && d.enforce {
					d.step(core.Evict{Container: c.container, End: diskLimitEnd(u)})
				}
			}
		})
	})
}

// nameLargest logs which container uses the most of a disk that is nearly full. The agent's condition
// does not say that, because all tenants can read it.
func (d *diskMeter) nameLargest(all []diskTarget, used map[ids.ContainerID]httpapi.DiskUse) {
	space, err := diskspace.Of(d.workDir)
	if err != nil || health.Roomy(space) || len(all) == 0 {
		d.named = ""
		return
	}
	share := func(c diskTarget) float64 {
		use := used[c.container].Used
		if space.Inodes > 0 {
			return max(float64(use.Bytes)/float64(space.Bytes), float64(use.Files)/float64(space.Inodes))
		}
		return float64(use.Bytes)
	}
	c := slices.MaxFunc(all, func(a, b diskTarget) int { return cmp.Compare(share(a), share(b)) })
	if use := used[c.container].Used; c.container != d.named {
		d.named = c.container
		d.log.Warn("the disk is nearly full; this is the largest running container",
			"container_id", c.container, "sandbox", c.paths[0], "bytes", use.Bytes, "files", use.Files)
	}
}

// targets returns the containers to measure: those of running custom executors, and of running tasks
// that have no custom executor.
func (d *diskMeter) targets(v *core.View) (all []diskTarget) {
	// add completes target with the paths and layers that count towards its limit, and appends it to all.
	add := func(target diskTarget, r workdir.Run, f *v1.FrameworkInfo, c *v1.ContainerInfo, allocated []*v1.Resource) {
		target.paths, target.layers = []string{r.Path(d.workDir)}, []ids.ContainerID{target.container}
		// Named volumes count while the container runs, or it could fill the disk with them.
		for _, name := range launch.NamedVolumes(c) {
			target.paths = append(target.paths, launch.NamedPath(workdir.NamedVolumesDir(d.workDir, workdir.OwnerOf(f, allocated)), name))
		}
		for _, n := range v.Nested {
			if n.Outermost == target.container {
				target.paths = append(target.paths, filepath.Join(d.workDir, n.Dir))
				target.layers = append(target.layers, n.Container)
			}
		}
		all = append(all, target)
	}
	for _, f := range v.Frameworks {
		for _, x := range f.Executors {
			// Skip the executors of task groups, which have no process, and those that are still being
			// launched, whose PID is 0.
			if x.Exists && !x.Group && x.PID > 0 {
				add(diskTarget{container: x.Container, limitBytes: x.DiskBytes}, x.Run, f.Info, x.Info.GetContainer(), x.Info.GetResources())
			}
		}
		for _, t := range f.Tasks {
			if t.Exists && !t.Custom && t.State == task.Running {
				add(diskTarget{container: t.Container, limitBytes: t.DiskBytes}, t.Run, f.Info, t.Info.GetContainer(), t.Info.GetResources())
			}
		}
	}
	return all
}

// setProjectQuota makes the file system itself limit the sandbox at path, if it supports project
// quotas. A failure is only logged, because the periodic measurements enforce the limit too.
func (d *diskMeter) setProjectQuota(path string, limitBytes int64) {
	if d.projects == nil || limitBytes <= 0 || !d.enforce {
		return
	}
	if err := d.projects.Limit(path, limitBytes, sandbox.Limit(limitBytes).Files); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("can't set a project quota for a container", "err", err)
	}
}

// size returns the disk space that a container uses in its directories and in its changes to images.
// After an error, sum is what was measured until then.
func (d *diskMeter) size(ctx context.Context, c diskTarget) (sum sandbox.Use, err error) {
	paths := slices.Clone(c.paths)
	for _, id := range c.layers {
		paths = append(paths, containerizer.WritableDirs(workdir.ContainerizerDir(d.workDir), id)...)
	}
	for _, path := range paths {
		use, err := sandbox.Size(path)
		if err != nil {
			return sum, err
		}
		sum = sum.Plus(use)
	}
	for _, id := range c.layers {
		bytes, files, err := d.daemon.DiskUsage(ctx, id)
		if err != nil && !errors.Is(err, errs.NotFound) {
			return sum, err
		}
		sum = sum.Plus(sandbox.Use{Bytes: bytes, Files: files})
	}
	return sum, nil
}

// diskLimitEnd returns the terminal state, reason and message for a task that exceeded its disk
// limit.
func diskLimitEnd(d httpapi.DiskUse) task.End {
	end := task.End{State: v1.TaskState_TASK_FAILED, Reason: v1.TaskStatus_REASON_CONTAINER_LIMITATION_DISK.Enum()}
	if limit := sandbox.Limit(d.LimitBytes); d.Used.Bytes > limit.Bytes {
		usedMiB := (d.Used.Bytes + 1<<20 - 1) >> 20 // rounded up, so that it visibly exceeds the limit
		end.Message = fmt.Sprintf("Disk limit exceeded: %d MiB used of %d MiB, by the sandbox, named volumes and changes to the image's files",
			usedMiB, limit.Bytes>>20)
	} else {
		end.Message = fmt.Sprintf("Disk limit exceeded: %d files of the %d allowed for a disk of %d MiB, "+
			"in the sandbox, named volumes and changes to the image's files; ask for more disk to be allowed more files",
			d.Used.Files, limit.Files, limit.Bytes>>20)
	}
	return end
}
