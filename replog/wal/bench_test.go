package wal_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"mezzo/replog/wal"
)

// BenchmarkAppend measures synced appends. It first warms up the log until segments are recycled, so
// that, like BenchmarkBareFdatasync, it overwrites blocks that were written before.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{100, 4 << 10, 1 << 20} {
		for _, appenders := range []int{1, 4, 16, 64, 256} {
			if size == 1<<20 && appenders > 16 {
				continue
			}
			b.Run(fmt.Sprintf("size=%d/appenders=%d", size, appenders), func(b *testing.B) {
				cfg := wal.Config{Dir: filepath.Join(b.TempDir(), "log"), Ensemble: ensemble}
				w, _ := open(b, wal.OS(cfg.Dir), cfg)
				p := payload(1, 1, size)
				// Warm up: write 4 MiB at one position and truncate it, until two segments were recycled.
				// Throughout, the ballot is 1, and true asks appendWait to sync.
				next := uint64(0) // the first unused position
				for w.Stats().Recycled < 2 {
					must(b, appendWait(w, true, slices.Repeat([]wal.Record{entry(next, 1, make([]byte, 1<<20))}, 4)...))
					next++
					must(b, truncate(w, next))
				}
				before := w.Stats()
				latencies := make([]time.Duration, b.N)
				// Truncation keeps this many entries: 1000, or fewer if they would exceed 16 MiB.
				keep := min(16<<20/size, 1000)
				var mu sync.Mutex
				var wg sync.WaitGroup
				started := 0 // appends begun by all appenders; guarded by mu
				b.ResetTimer()
				for range appenders {
					wg.Go(func() {
						for {
							mu.Lock()
							n := started
							started++
							mu.Unlock()
							if n >= b.N {
								return
							}
							start := time.Now()
							if err := appendWait(w, true, entry(next+uint64(n), 1, p)); err != nil {
								b.Error(err)
							}
							latencies[n] = time.Since(start)
							// Truncate regularly, as log cleaning does.
							if n%keep == keep-1 {
								if err := w.Truncate(next+uint64(n-keep+1), func(error) {}); err != nil {
									b.Error(err)
								}
							}
						}
					})
				}
				wg.Wait()
				b.StopTimer()
				s := w.Stats()
				report(b, latencies)
				// written/stored is the write amplification: bytes written to files per byte of payload.
				b.ReportMetric(float64(s.WrittenBytes-before.WrittenBytes)/float64(s.StoredBytes-before.StoredBytes), "written/stored")
				b.ReportMetric(float64(s.Syncs-before.Syncs)/float64(b.N), "syncs/op")
			})
		}
	}
}

// BenchmarkBareFdatasync is the baseline for one appender: a write and an fdatasync on a plain file.
func BenchmarkBareFdatasync(b *testing.B) {
	for _, size := range []int{100, 4 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("size=%d", size), func(b *testing.B) {
			const fileBytes = 96 << 20
			f, err := wal.OS(b.TempDir()).Create("bare", fileBytes)
			must(b, err)
			defer f.Close()
			chunk := payload(1, 1, 1<<20)
			for offset := int64(0); offset < fileBytes; offset += 1 << 20 {
				_, err := f.WriteAt(chunk, offset)
				must(b, err)
			}
			must(b, f.Datasync())
			latencies := make([]time.Duration, b.N)
			offset := int64(0)
			b.ResetTimer()
			for i := range latencies {
				start := time.Now()
				if _, err := f.WriteAt(chunk[:size], offset); err != nil {
					b.Fatal(err)
				}
				if err := f.Datasync(); err != nil {
					b.Fatal(err)
				}
				latencies[i] = time.Since(start)
				offset += int64(size)
				if offset+int64(size) > fileBytes {
					offset = 0
				}
			}
			b.StopTimer()
			report(b, latencies)
		})
	}
}

// report adds the throughput and the median and 99th percentile latency to b's results.
func report(b *testing.B, latencies []time.Duration) {
	slices.Sort(latencies)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "appends/s")
	b.ReportMetric(float64(latencies[len(latencies)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(latencies[len(latencies)*99/100].Microseconds()), "p99-µs")
}

// BenchmarkCreate measures creating a new log.
func BenchmarkCreate(b *testing.B) {
	for b.Loop() {
		w, _ := open(b, wal.OS(filepath.Join(b.TempDir(), "log")), wal.Config{Ensemble: ensemble})
		must(b, w.Close())
	}
}

// BenchmarkOpen measures opening a log with 50,000 entries of 200 bytes.
func BenchmarkOpen(b *testing.B) {
	cfg := wal.Config{Dir: b.TempDir(), Ensemble: ensemble}
	w, _ := open(b, wal.OS(cfg.Dir), cfg)
	for p := range uint64(500) {
		var batch []wal.Record
		for i := range uint64(100) {
			batch = append(batch, entry(p*100+i, 1, payload(p, i, 200)))
		}
		must(b, appendWait(w, false, batch...))
	}
	must(b, w.Close())
	for b.Loop() {
		w, r := open(b, wal.OS(cfg.Dir), cfg)
		if r.Positions != 50_000 {
			b.Fatal(r.Positions)
		}
		must(b, w.Close())
	}
}
