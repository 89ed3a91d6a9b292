package main

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"mezzo/internal/testenv"
)

func TestGCPercent(t *testing.T) {
	for liveMB, want := range map[uint64]int{0: 100, 20: 100, 350: 100, 700: 50, 875: 40, 100_000: 40} {
		if got := gcPercent(liveMB << 20); got != want {
			t.Errorf("with %d MB in use, GOGC is %d, want %d", liveMB, got, want)
		}
	}
}

// TestLimitHeapGrowth checks that GOGC follows the size of the heap, down and up again.
func TestLimitHeapGrowth(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { limitHeapGrowth(ctx); close(ended) }()
	defer func() { cancel(); <-ended }()
	gogc := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	ballast := make([]byte, 3*heapHeadroom) // takes no memory, because nothing writes to it
	runtime.GC()
	testenv.Until(t, "GOGC is at its minimum", func() bool { return gogc() == minGCPercent })
	runtime.KeepAlive(ballast)
	runtime.GC()
	testenv.Until(t, "GOGC is 100 again", func() bool { return gogc() == 100 })
}
