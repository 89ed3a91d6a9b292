package cgroups2

import (
	"fmt"
	"os"
	"path/filepath"

	"mezzo/isolator"
)

// A cgroup does not count the reads that its page cache answers, so they cost one file for each process. These bound that cost.
const (
	leastCacheBytes = 16 << 20 // of active page cache that is not mapped
	mostReaders     = 256
)

// addReads sets c.ReadBytes for the processes in the domain dir, if that is worth its cost.
func addReads(dir string, c *isolator.Cache) {
	if c.ActiveBytes < c.MappedBytes+leastCacheBytes {
		return
	}
	pids, err := leafProcesses(dir)
	if err != nil || len(pids) > mostReaders {
		return
	}
	for _, pid := range pids {
		var bytes uint64
		data, _ := os.ReadFile(filepath.Join("/proc", pid, "io")) // The process may have exited, or the kernel may lack the file.
		if _, err := fmt.Sscanf(string(data), "rchar: %d", &bytes); err == nil {
			c.ReadBytes, c.ReadsKnown = c.ReadBytes+bytes, true
		}
	}
}
