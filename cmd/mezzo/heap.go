package main

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"mezzo/internal/cadence"
)

// By default, Go lets a heap double between two garbage collections. A master with a large heap collects after
// heapHeadroom bytes instead. It lets the heap grow by at least minGCPercent, so that the collector's share of the CPUs is
// bounded.
const (
	heapHeadroom = 350 << 20
	minGCPercent = 40
)

// gcPercent returns the value of GOGC for a heap with that many bytes in use.
func gcPercent(live uint64) int {
	return int(min(max(100*heapHeadroom/max(live, 1), minGCPercent), 100))
}

// limitHeapGrowth keeps GOGC at gcPercent until ctx ends.
func limitHeapGrowth(ctx context.Context) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for current := 100; cadence.Wait(ctx, time.Second) == nil; {
		metrics.Read(live)
		if percent := gcPercent(live[0].Value.Uint64()); percent != current { // SetGCPercent stops all goroutines for a moment
			debug.SetGCPercent(percent)
			current = percent
		}
	}
}
