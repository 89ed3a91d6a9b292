package main

import (
	"time"

	"mezzo/agent/qos/revocable"
	"mezzo/isolator"
)

// This file models the page cache. Traces record how much a job reads and writes, but not how often it uses each page. So the
// model assumes two kinds of files:
//
//   - Hot files, such as an index, which a job reads again and again. conditions.hot sets their size.
//   - The rest of its I/O, which passes through the cache evenly while the job runs, and is then cold. Half of it is reads.
//
// The agent is not told which is which. It gets the statistics of a cgroup, which don't tell the two apart exactly.

const (
	// rereadSeconds is the time in which a job reads all its hot files once.
	rereadSeconds = 60
	// diskBytesPerSecond is the speed at which a job reads hot pages again that the kernel has evicted. The job waits meanwhile.
	diskBytesPerSecond = 200 * mib
	// staleActive is the fraction of the cold pages that the kernel lists as active, because the job has used them twice.
	staleActive = 0.25
)

// cache is the page cache of one task, in bytes.
type cache struct {
	hot, cold float64 // in memory now
	evicted   float64 // hot pages that the kernel has taken, and that the job has not read again yet

	read, refaulted float64 // totals: all reads, and the reads of evicted hot pages
}

func (c *cache) bytes() int64       { return int64(c.hot + c.cold) }
func (c *cache) activeBytes() int64 { return int64(c.hot + staleActive*c.cold) }

// stalls returns the fraction of the time in which the job waits for evicted pages.
func (c *cache) stalls() float64 {
	waiting := c.evicted / diskBytesPerSecond
	return waiting / (rereadSeconds + waiting)
}

// use lets a job use its files for some seconds. Its hot files have grown to hotBytes, and it has read or written ioBytes more.
func (c *cache) use(seconds, hotBytes, ioBytes float64) {
	again := c.evicted * min(1, seconds/rereadSeconds)
	c.evicted, c.refaulted = c.evicted-again, c.refaulted+again
	c.hot = max(hotBytes-c.evicted, 0)
	c.cold += ioBytes
	c.read += ioBytes/2 + hotBytes*seconds/rereadSeconds
}

// reclaim evicts up to that many bytes, cold pages first.
func (c *cache) reclaim(bytes float64) {
	cold := min(max(bytes, 0), c.cold)
	hot := min(max(bytes-cold, 0), c.hot)
	c.cold, c.hot, c.evicted = c.cold-cold, c.hot-hot, c.evicted+hot
}

// usedBytes returns the memory of a task with its page cache.
func (t *task) usedBytes() int64 { return t.memBytes + t.cache.bytes() }

// measure passes the statistics of a task's cgroup to the agent's meter, and returns them.
func (t *task) measure(now time.Time) isolator.Usage {
	c := &t.cache
	u := isolator.Usage{
		At: now, MemCurrentBytes: uint64(t.usedBytes()), MemPeakBytes: uint64(t.peakBytes),
		MemNeededBytes: uint64(t.memBytes), MemWorkingSetBytes: uint64(t.memBytes + c.activeBytes()),
		Cache: isolator.Cache{
			Measured: true, ActiveBytes: uint64(c.activeBytes()), RefaultedBytes: uint64(c.refaulted),
			ReadBytes: uint64(c.read), ReadsKnown: true,
		},
	}
	t.meter.Borrows = t.limits.Revocable
	t.workingSet = int64(t.meter.Add(revocable.DefaultConfig().Window, u))
	return u
}

// useFiles follows a step in which a job has done a fraction of its work. Its page cache stays within its memory limit. The hot files
// always fit into its stated size, because the recorded run time already includes the cost of that limit.
func (m *machine) useFiles(t *task, seconds, step float64) {
	j := t.job
	hot := min(m.hot*j.usage.mem, j.ioMiB, j.request.mem-j.usage.mem)
	t.cache.use(seconds, hot*mib*t.growth(), (j.ioMiB-hot)*mib*step)
	if t.hasMemLimit() {
		t.cache.reclaim(float64(t.usedBytes() - t.limits.MemLimitBytes))
	}
}

// reclaimAtCap does what the kernel does when all tasks together reach their cap. It protects each reservation as memory.low does, so
// it takes even a borrower's hot pages before an owner's cold ones.
func (m *machine) reclaimAtCap() {
	unprotected := func(t *task) float64 {
		if t.limits.Revocable {
			return float64(t.cache.bytes())
		}
		return float64(min(t.cache.bytes(), max(t.usedBytes()-t.limits.MemRequestBytes, 0)))
	}
	for _, reclaimable := range []func(*task) float64{
		func(t *task) float64 { return min(t.cache.cold, unprotected(t)) },
		unprotected,
		func(t *task) float64 { return t.cache.cold },
		func(t *task) float64 { return t.cache.hot },
	} {
		excess, total := float64(-m.caps.MemBytes), 1.0
		for _, t := range m.tasks {
			excess, total = excess+float64(t.usedBytes()), total+reclaimable(t)
		}
		if excess <= 0 {
			return
		}
		for _, t := range m.tasks {
			t.cache.reclaim(reclaimable(t) * min(1, excess/total))
		}
	}
}
