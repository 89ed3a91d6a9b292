package containerizer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"mezzo/api/mesos/ids"
	"mezzo/containerizer/cache"
)

// This file gives a container its cache.

// CachePath is where a container sees its cache.
const CachePath = "/mnt/mesos/cache"

// bootID returns the ID of this run of the kernel. Linux always has one.
var bootID = sync.OnceValue(func() string {
	text, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(text))
})

// withCache returns a copy of s that mounts its cache, and whose variables lead package managers there. It returns s if that has no cache.
func (c *Containerizer) withCache(ctx context.Context, s *Spec, base *launchBase) (*Spec, error) {
	if s.CacheKey == "" {
		return s, nil
	}
	// Another image may have another Python at the same path, and another user could not change the files.
	key := fmt.Sprintf("%s %d %s", base.img.Digest, base.acct.UID, s.CacheKey)
	dir, err := c.caches.Pin(string(s.ID), s.Principal, key)
	if err == nil && s.AdmitCache != nil {
		err = s.AdmitCache(ctx, dir)
	}
	if err == nil {
		err = cache.Prepare(dir, string(s.ID), base.acct.UID, base.acct.GID)
	}
	if err != nil {
		return nil, fmt.Errorf("prepare the cache for packages: %w", err)
	}
	own := CachePath + "/" + cache.TaskDir(string(s.ID))
	env := []string{
		"MEZZO_CACHE=" + CachePath, "PIP_CACHE_DIR=" + CachePath + "/pip", "UV_CACHE_DIR=" + CachePath + "/uv",
		"UV_PYTHON_INSTALL_DIR=" + CachePath + "/python", "UV_PROJECT_ENVIRONMENT=" + own + "/venv",
	}
	if slices.Contains([]string{"", "/", "/nonexistent"}, base.acct.home) { // pip installs there if the user is not root
		env = append(env, "HOME="+own)
	}
	with := *s
	with.BaseEnv = append(env, s.BaseEnv...)
	with.Mounts = append([]Mount{{Source: cache.FilesOf(dir), Target: CachePath, isCache: true}}, s.Mounts...)
	return &with, nil
}

// releaseCache ends a container's use of its cache. Other containers can make that fail, which must not keep this one from being removed.
func (c *Containerizer) releaseCache(id ids.ContainerID) {
	if err := c.caches.Release(string(id)); err != nil {
		c.log.Warn("a cache keeps files of a container that has ended", "container_id", id, "err", err)
	}
}

// Caches returns the caches of the containers. The caller must call its Sweep.
func (c *Containerizer) Caches() *cache.Store { return c.caches }

// FreeCaches removes the caches and then the unpacked bundles that no container uses, until enough returns true.
func (c *Containerizer) FreeCaches(ctx context.Context, enough func() bool) error {
	return errors.Join(c.caches.Trim(ctx, enough), c.bundles.Trim(ctx, enough))
}
