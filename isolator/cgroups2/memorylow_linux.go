package cgroups2

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"mezzo/api/errs"
	"mezzo/isolator"
)

// updateMemoryLow sets memory.low of the containers' common ancestors, each to the sum of the memory
// requests below it. This is needed because a container's own memory.low protects it from reclaim
// only to the extent that its ancestors are protected too.
//
// These ancestors reach from i.root, which holds this agent's containers, up to the highest cgroup
// that belongs to mezzo. Those above i.root may be shared with other agents, so their sums are read
// from their children instead of being computed from this agent's containers.
func (i *Isolator) updateMemoryLow() error {
	i.hierarchy.Lock() // so that a stale sum can't overwrite a newer one
	defer i.hierarchy.Unlock()
	for _, dir := range i.levels { // bottom up, so each sum includes the value just written
		var sum int64
		var err error
		if dir == i.root {
			sum = i.memRequests()
		} else {
			sum, err = memLowBelow(dir)
		}
		if err == nil {
			err = apply(dir, []Setting{{File: "memory.low", Value: strconv.FormatInt(sum, 10)}}, i.host.PageBytes)
		}
		if dir != i.root && errors.Is(err, errs.Conflict) {
			continue // apply read back a different value, because another agent has just written its sum
		}
		if err != nil && !errors.Is(err, errs.NotFound) { // systemd removes the empty root of a stopped unit
			return err
		}
	}
	return nil
}

// memLowBelow returns the sum of memory.low of the cgroups in dir, in bytes.
func memLowBelow(dir string) (sum int64, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0, classifyMissing(dir, err)
	}
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		low, err := readUint(filepath.Join(dir, e.Name()), "memory.low")
		if ignoreGone(err) != nil {
			return 0, err
		}
		sum += int64(min(low, uint64(math.MaxInt64-sum))) // saturating addition
	}
	return sum, nil
}

// memRequests returns the total memory request of all containers and groups, in bytes. Nested
// containers are left out because they share their parent's memory.
func (i *Isolator) memRequests() int64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	var sum isolator.Limits
	for _, d := range i.domains {
		if !d.nested && !d.limits.Revocable {
			sum = sum.Add(d.limits)
		}
	}
	for _, g := range i.groups {
		sum = sum.Add(g.baseLimits) // what a task group has on top of its members, which were counted above
	}
	return sum.MemRequestBytes
}
