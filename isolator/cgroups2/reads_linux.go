package cgroups2

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"mezzo/isolator"
)

// A cgroup does not count the reads that its page cache answers, so they cost one file for each process. These bound that cost.
const (
	leastCacheBytes = 16 << 20 // of active page cache that is not mapped
	mostReaders     = 256
	countPatience   = 50 * time.Millisecond
)

// readCounter counts what the processes of a domain have read. The zero value is ready for use.
//
// The kernel blocks a reader of /proc/PID/io while that process is in execve, and a throttled or starved process can stay there for
// long. No container may delay the samples of the others, so a slow count goes on in the background.
type readCounter struct {
	busy   atomic.Bool
	newest atomic.Pointer[uint64] // the result of the last count; nil if it is unknown
}

// addReads sets c.ReadBytes, if that is worth its cost.
func (d *domain) addReads(c *isolator.Cache) {
	if c.ActiveBytes >= c.MappedBytes+leastCacheBytes {
		d.reads.add(c, d.countReads)
	}
}

// add sets c.ReadBytes to the result of count. If count is slow, add uses its previous result.
func (r *readCounter) add(c *isolator.Cache, count func() *uint64) {
	if r.busy.CompareAndSwap(false, true) {
		done := make(chan struct{})
		go func() {
			r.newest.Store(count())
			r.busy.Store(false)
			close(done)
		}()
		select {
		case <-done:
		case <-time.After(countPatience):
		}
	}
	if bytes := r.newest.Load(); bytes != nil {
		c.ReadBytes, c.ReadsKnown = *bytes, true
	}
}

// countReads returns the bytes that the processes of d have read, or nil if that is unknown.
func (d *domain) countReads() (known *uint64) {
	pids, err := leafProcesses(d.dir)
	if err != nil || len(pids) > mostReaders {
		return nil
	}
	var sum uint64
	for _, pid := range pids {
		var bytes uint64
		data, _ := os.ReadFile(filepath.Join("/proc", pid, "io")) // The process may have exited, or the kernel may lack the file.
		if _, err := fmt.Sscanf(string(data), "rchar: %d", &bytes); err == nil {
			sum, known = sum+bytes, &sum
		}
	}
	return known
}
