package cgroups2

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"mezzo/api/ids"
	"mezzo/internal/errs"
	"mezzo/isolator"
)

// Recover rebuilds the Isolator's state after an agent restart. It registers the known containers
// whose domain (outer cgroup) still exists, and returns the IDs of all other domains as orphans. It
// resets memory.high of known containers, but does not rewrite their limits, because only this
// package changes them.
func (i *Isolator) Recover(_ context.Context, known []isolator.Container) ([]ids.ContainerID, error) {
	expected, orphans, err := i.registerAll(known)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(i.root)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.IsDir() && !expected[e.Name()] {
			orphans = append(orphans, ids.ContainerID(e.Name()))
		}
	}
	slices.Sort(orphans)
	return orphans, i.updateMemoryLow()
}

// registerAll registers the known containers that still have a domain. expected is the set of
// directories in the root that belong to them, and orphans are the unknown containers found inside
// those directories.
//
// A nested container can only be registered after its parent, and known is in no particular order,
// so registerAll makes passes until there is no more progress.
func (i *Isolator) registerAll(known []isolator.Container) (expected map[string]bool, orphans []ids.ContainerID, err error) {
	i.hierarchy.Lock()
	defer i.hierarchy.Unlock()
	expected = make(map[string]bool)
	for rest := known; len(rest) > 0; {
		var later []isolator.Container // nested in containers that are not registered yet
		for _, c := range rest {
			dir, err := i.path(c)
			if errors.Is(err, errs.NotFound) {
				later = append(later, c)
				continue
			}
			if err != nil {
				return nil, nil, err
			}
			if _, err := os.Stat(dir); err != nil {
				continue // its cgroup no longer exists
			}
			if _, err := i.register(c); err != nil {
				return nil, nil, err
			}
			// shrink lowers memory.high temporarily. If the agent crashed at that point, the
			// container is still throttled.
			if err := write(dir, "memory.high", "max"); ignoreGone(err) != nil {
				return nil, nil, err
			}
			switch {
			case c.Group != nil:
				expected[string(c.Group.ID)] = true
			case c.Parent == "":
				expected[string(c.ID)] = true
			}
		}
		if len(later) == len(rest) {
			break // their parents no longer exist, so neither do they
		}
		rest = later
	}
	orphans, err = i.recoverInner()
	return expected, orphans, err
}

// recoverInner returns the unknown containers inside registered groups and domains, and records
// their directories in i.orphanDirs. It also rewrites the groups' limits, since the agent may have
// crashed before writing them. The caller holds i.hierarchy.
func (i *Isolator) recoverInner() (orphans []ids.ContainerID, err error) {
	i.mu.Lock()
	groups := slices.Collect(maps.Values(i.groups))
	known := make(map[string]bool, len(i.domains))
	var dirs []string
	for _, d := range i.domains {
		known[d.dir] = true
		dirs = append(dirs, d.dir)
	}
	i.mu.Unlock()
	for _, g := range groups {
		dirs = append(dirs, g.dir)
	}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if ignoreMissing(err) != nil {
			return nil, err
		}
		for _, e := range entries {
			id, path := ids.ContainerID(e.Name()), filepath.Join(dir, e.Name())
			if e.IsDir() && e.Name() != leafName && !known[path] {
				i.mu.Lock()
				i.orphanDirs[id] = path
				i.mu.Unlock()
				orphans = append(orphans, id)
			}
		}
	}
	for _, g := range groups {
		if err := i.limitGroup(g, true /* shrink */); err != nil && !errors.Is(err, errs.NotFound) {
			return nil, err
		}
	}
	return orphans, nil
}
