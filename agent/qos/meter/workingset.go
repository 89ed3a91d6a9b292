package meter

import (
	"time"

	"mezzo/isolator"
)

const (
	// parts is the number of parts of a window. A read counts for up to one part longer than the window.
	parts = 6
	// Pages that a container had to read again count while it reads as much in rereadWindows windows. So a large database that
	// has lost pages gets them all back, although it needs each of them only now and then.
	rereadWindows = 48
)

// WorkingSet defines the memory that one container uses, for the estimator, the eviction policy and all reports:
//
//	working set = what the kernel can't reclaim + the page cache that is not cold
//
// Page cache is not cold if the container had to read it again after an eviction, or if it is on the kernel's active list. That
// list ages only when memory is short, so it counts only with as much as the container has mapped, or has read in the last window.
//
// The zero value is ready for use.
type WorkingSet struct {
	// Borrows says that the container is a borrower. Its reads don't vouch for the active list, because that would protect its cache
	// before it has missed a page, and every later job of its name would borrow that much.
	Borrows bool

	before      isolator.Cache    // of the previous sample
	began       time.Time         // of the current part
	read        [parts + 1]uint64 // bytes in each part, newest first
	rereadBytes uint64
	peakBytes   uint64 // the largest working set
	coldBytes   uint64 // the most cold page cache
}

// Add takes the container's next sample, and returns its working set in bytes. window must be positive.
func (w *WorkingSet) Add(window time.Duration, u isolator.Usage) uint64 {
	bytes := u.MemWorkingSetBytes
	if u.Cache.Measured {
		w.advance(u.At, max(window/parts, 1))
		bytes = u.MemNeededBytes + w.usedCache(u.Cache, above(u.MemCurrentBytes, u.MemNeededBytes))
	}
	w.peakBytes, w.coldBytes = max(w.peakBytes, bytes), max(w.coldBytes, above(u.MemCurrentBytes, bytes))
	return bytes
}

// advance begins the parts that are due.
func (w *WorkingSet) advance(now time.Time, width time.Duration) {
	if w.began.IsZero() || now.Before(w.began) {
		w.began = now
	}
	due := now.Sub(w.began) / width
	w.began = w.began.Add(due * width)
	for range min(due, parts+1) {
		copy(w.read[1:], w.read[:])
		w.read[0] = 0
	}
}

// usedCache records c, and returns the part of cacheBytes that is not cold.
func (w *WorkingSet) usedCache(c isolator.Cache, cacheBytes uint64) uint64 {
	var refaulted, read uint64
	if w.before.Measured {
		refaulted = above(c.RefaultedBytes, w.before.RefaultedBytes)
	}
	if c.ReadsKnown && w.before.ReadsKnown {
		w.read[0] += max(above(c.ReadBytes, w.before.ReadBytes), refaulted)
	} else { // It may have read the whole list.
		w.read[0] = max(w.read[0]+refaulted, c.ActiveBytes)
	}
	w.before = c
	for _, bytes := range w.read {
		read += min(bytes, cacheBytes)
	}
	w.rereadBytes = min(w.rereadBytes+refaulted, cacheBytes, c.MappedBytes+rereadWindows*read)
	if w.Borrows {
		read = 0
	}
	return min(cacheBytes, w.rereadBytes+min(c.ActiveBytes, c.MappedBytes+read))
}

// Peak returns the largest working set in the container's life, given its sample after the exit. The kernel's own peak misses no
// spike between two samples, but it includes the cold page cache.
func (w *WorkingSet) Peak(last isolator.Usage) uint64 {
	cold := max(w.coldBytes, above(last.MemCurrentBytes, last.MemWorkingSetBytes))
	return max(w.peakBytes, above(last.MemPeakBytes, cold))
}

// above returns by how much a exceeds b, or 0.
func above(a, b uint64) uint64 { return a - min(a, b) }
