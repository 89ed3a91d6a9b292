package cgroups2

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/internal/kfile"
)

// domain is the outer of a container's two cgroups. It holds the limits and the usage counters, and
// outlives the container's processes (see the package comment).
type domain struct {
	// These never change.
	dir        string
	diskLimits []isolator.DiskLimits // the container's own; a task group has none

	limitMu sync.Mutex // held while a running container's memory.max is written

	reads readCounter // has the latest count of the bytes that its processes have read

	ioMu     sync.Mutex // held while CapIO writes
	ioLifted bool       // the container is ending, and gets no more caps; guarded by ioMu

	// Guarded by Isolator.mu.
	limits    isolator.Limits // the container's limits, with defaults filled in
	group     *group          // the task group that the container belongs to; nil if it is in none
	uncounted bool            // it shares the resources of the group's other members, and adds nothing to the group's limits
	nested    bool            // the cgroup is inside the domain of another container, whose limits bound both together

	mu     sync.Mutex // guards the fields below
	reader *reader    // opened by the first sample; nil before
	closed bool       // the cgroup was removed: open returns an error
	scored scored     // only in a cgroup directly below the root
}

// usage reads the cgroup's counters into u.
func (d *domain) usage(u *isolator.Usage) error {
	r, err := d.open()
	if err != nil {
		return err
	}
	u.IO.Limited = slices.ContainsFunc(d.diskLimits, hasRate)
	return r.read(u)
}

// open returns the reader of the cgroup's counters. The first call opens its files.
func (d *domain) open() (*reader, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, fmt.Errorf("cgroup %s was removed: %w", d.dir, errs.NotFound)
	}
	if d.reader == nil {
		r, err := openReader(d.dir)
		if err != nil {
			return nil, err
		}
		d.reader = r
	}
	return d.reader, nil
}

// largestSample returns the sample with the highest memory use so far, or the zero sample if there
// was none.
func (d *domain) largestSample() memorySample {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reader == nil {
		return memorySample{}
	}
	return d.reader.largestSample()
}

// close closes the reader's files. Later calls of open fail.
func (d *domain) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	if d.reader != nil {
		d.reader.close()
	}
}

// readOOMEvidence reads the counters that show whether the container was OOM-killed.
func (d *domain) readOOMEvidence() (oomEvidence, error) {
	e := oomEvidence{largest: d.largestSample()}
	events, err := os.ReadFile(filepath.Join(d.dir, "memory.events"))
	if err != nil {
		return e, classifyMissing(d.dir, err)
	}
	if e.oom, e.kills, err = parseMemoryEvents(events); err != nil {
		return e, fmt.Errorf("%s/memory.events: %w", d.dir, err)
	}
	limit, err := os.ReadFile(filepath.Join(d.dir, memoryMaxFile))
	if err != nil {
		return e, classifyMissing(d.dir, err)
	}
	if e.limit, e.hasLimit, err = kfile.Limit(limit); err != nil {
		return e, fmt.Errorf("%s/%s: %w", d.dir, memoryMaxFile, err)
	}
	e.peak, err = readUint(d.dir, "memory.peak")
	return e, ignoreMissing(err) // memory.peak exists only since Linux 5.19
}
