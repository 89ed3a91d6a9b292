package cgroups2

import (
	"errors"
	"fmt"
	"os"
	"time"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/internal/kfile"
)

// parseCPUStat fills in the CPU fields of u from cpu.stat. If the cpu controller is not enabled, the
// file has no throttling counters, and those fields are zero.
func parseCPUStat(data []byte, u *isolator.Usage) error {
	u.Periods, u.ThrottledPeriods = 0, 0
	var usage, user, system, throttled uint64
	f := kfile.NewFlat(data)
	for f.Next() {
		switch string(f.Key) {
		case "usage_usec":
			usage = f.Value
		case "user_usec":
			user = f.Value
		case "system_usec":
			system = f.Value
		case "nr_periods":
			u.Periods = f.Value
		case "nr_throttled":
			u.ThrottledPeriods = f.Value
		case "throttled_usec":
			throttled = f.Value
		}
	}
	// Convert the microseconds to durations, which fails on overflow.
	for _, d := range [...]struct {
		to   *time.Duration
		from uint64
	}{{&u.CPU, usage}, {&u.CPUUser, user}, {&u.CPUSystem, system}, {&u.Throttled, throttled}} {
		var ok bool
		if *d.to, ok = kfile.Micros(d.from); !ok {
			return fmt.Errorf("%d µs: %w", d.from, errs.Corrupt)
		}
	}
	return f.Err()
}

// parseMemoryStat fills in the memory breakdown of u from memory.stat. The working set is the memory
// that the kernel can't readily reclaim, which is everything except the inactive page cache.
//
// Preconditions: the caller has just set u.MemCurrentBytes from memory.current.
func parseMemoryStat(data []byte, u *isolator.Usage) error {
	u.MemAnonBytes, u.MemFileBytes, u.MemKernelBytes = 0, 0, 0
	u.Cache = isolator.Cache{Measured: true}
	var inactive, otherCache, kernelParts, mapped, shared uint64
	f := kfile.NewFlat(data)
	for f.Next() {
		switch string(f.Key) {
		case "anon":
			u.MemAnonBytes = f.Value
		case "file":
			u.MemFileBytes = f.Value
		case "kernel":
			u.MemKernelBytes = f.Value
		case "kernel_stack", "pagetables", "percpu", "slab":
			kernelParts += f.Value
		case "inactive_file":
			inactive = f.Value
		case "active_file":
			u.Cache.ActiveBytes = min(f.Value, u.MemCurrentBytes)
			otherCache += u.Cache.ActiveBytes
		case "slab_reclaimable":
			otherCache += min(f.Value, u.MemCurrentBytes)
		case "file_mapped":
			mapped = f.Value
		case "shmem":
			shared = f.Value
		case "workingset_refault_file", "workingset_refault": // the second before Linux 5.9
			u.Cache.RefaultedBytes = f.Value * uint64(os.Getpagesize())
		}
	}
	if u.MemKernelBytes == 0 {
		u.MemKernelBytes = kernelParts // there is no "kernel" line before Linux 5.18
	}
	u.Cache.MappedBytes = mapped - min(shared, mapped)
	u.MemWorkingSetBytes = u.MemCurrentBytes - min(inactive, u.MemCurrentBytes)
	u.MemNeededBytes = u.MemWorkingSetBytes - min(otherCache, u.MemWorkingSetBytes)
	return f.Err()
}

// parseMemoryEvents returns two counters of memory.events: how often a limit was hit and nothing could be
// reclaimed, and how many processes were killed.
func parseMemoryEvents(data []byte) (oom, kills uint64, err error) {
	f := kfile.NewFlat(data)
	for f.Next() {
		switch string(f.Key) {
		case "oom":
			oom = f.Value
		case "oom_kill":
			kills = f.Value
		}
	}
	return oom, kills, f.Err()
}

// populated parses cgroup.events and reports whether the cgroup or any descendant contains a
// process.
func populated(events []byte) (bool, error) {
	f := kfile.NewFlat(events)
	for f.Next() {
		if string(f.Key) == "populated" {
			return f.Value != 0, nil
		}
	}
	return false, errors.Join(f.Err(), fmt.Errorf("cgroup.events %q: want a line with populated: %w", events, errs.Corrupt))
}
