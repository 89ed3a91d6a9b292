package agent

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"mezzo/agent/qos/disk"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer/cache"
	"mezzo/internal/cadence"
	"mezzo/internal/pause"
)

// sweepCaches enforces the limits and the expiry of the jobs' caches, until ctx ends.
func sweepCaches(ctx context.Context, caches *cache.Store, log *slog.Logger) {
	for pause.For(ctx, cadence.Next(time.Minute)) == nil {
		if err := caches.Sweep(ctx, time.Now()); err != nil {
			log.Warn("can't remove a cache of packages", "err", err)
		}
	}
}

// addCaches adds a target for each cache that one of the targets mounts. The disk's manager treats a cache like the shared files of a
// task group: it counts once towards its tenant's share, and towards the limit of no task. If it fills the disk, all its tasks are frozen.
func (w *diskWatch) addCaches(targets []disk.Target) []disk.Target {
	clear(w.cacheUsers)
	if w.caches == nil {
		return targets
	}
	for i := range len(targets) {
		dir := w.caches.Of(string(targets[i].Container))
		if dir == "" {
			continue
		}
		id := ids.ContainerID("cache/" + filepath.Base(dir)) // no container's ID has a slash
		if len(w.cacheUsers[id]) == 0 {
			// Adopted keeps the files of earlier tasks from counting as growth.
			targets = append(targets, disk.Target{
				Container: id, Principal: targets[i].Principal, Dirs: []string{dir}, IsGroup: true, IsCache: true, Adopted: true,
			})
		}
		targets[i].Group, w.cacheUsers[id] = id, append(w.cacheUsers[id], targets[i].Container)
	}
	return targets
}
