package operation

import (
	"slices"
	"sync"
	"time"
)

// A worker must leave a fraction of the disk free, its floor, which depends on its team's use at the worker's start. The agent
// does not know yet what the team's other workers have written, and never sees their scratch files. So each worker would take
// two thirds of what the earlier ones have left. Instead, the floor of a worker also applies to the team's later workers.

// measureTime is how long a floor applies after its worker has ended, while the agent measures what the worker has written.
const measureTime = time.Minute

// floors has the floors that still apply. The zero value is empty.
type floors struct {
	mu  sync.Mutex
	all []*floor
}

type floor struct {
	principal string
	minFree   float64 // from Host.MinFree; a floor that workers passed on to each other might never expire
	ended     time.Time
}

// begin records the floor of a new worker, and returns the highest of its principal. The caller must call end after the worker.
func (f *floors) begin(principal string, minFree float64) (highest float64, end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	own := &floor{principal: principal, minFree: minFree}
	f.all = slices.DeleteFunc(f.all, func(old *floor) bool { return !old.ended.IsZero() && time.Since(old.ended) > measureTime })
	f.all = append(f.all, own)
	for _, other := range f.all {
		if other.principal == principal {
			highest = max(highest, other.minFree)
		}
	}
	return highest, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		own.ended = time.Now()
	}
}
