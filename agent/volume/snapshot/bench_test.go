package snapshot

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"
	"time"

	"mezzo/agent/volume/snapshot/kopiarepo"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
)

const (
	pageBytes  = 8192
	tablePages = 1 << 30 / pageBytes
)

// page returns a page of a table that compresses to about a quarter.
func page() []byte { return append(noise(rand.Uint64(), pageBytes/4), make([]byte, pageBytes*3/4)...) }

// BenchmarkDatabase measures a table of 1 GiB. Each step has 1% of its pages changed, at random places. During a
// snapshot, a writer changes 2,000 pages per second.
func BenchmarkDatabase(b *testing.B) {
	useRealKeys(b)
	defer func(before time.Duration) { quietTime = before }(quietTime)
	quietTime = time.Second
	for _, kind := range []string{"ext4", "xfs", "btrfs"} {
		b.Run(kind, func(b *testing.B) {
			f := newFixtureIn(b, mount(b, kind, 5000))
			f.useDisk(b.TempDir())
			table, err := os.Create(f.path("table"))
			f.check(err)
			defer table.Close()
			for range tablePages {
				_, err := table.Write(page())
				f.check(err)
			}
			update := func(pages int) {
				for range pages {
					_, _ = table.WriteAt(page(), rand.Int64N(tablePages)*pageBytes)
				}
			}
			f.check(table.Sync(), f.tryFetch(f.take(whileStopped).ID))
			var pause, move time.Duration
			var sent int64
			for b.Loop() {
				update(tablePages / 100)
				start := time.Now()
				s := f.take(whileStopped)
				f.check(f.tryFetch(s.ID))
				move += time.Since(start)
				sent += s.SentBytes

				var freezer sync.Mutex
				stop := every(10*time.Millisecond, func() {
					freezer.Lock()
					defer freezer.Unlock()
					update(20)
				})
				s = f.take(f.frozen(freezer.Lock, freezer.Unlock))
				stop()
				pause += s.Pause
				f.check(f.tryFetch(f.take(whileStopped).ID)) // the writer has gone on after the thaw
			}
			b.ReportMetric(pause.Seconds()/float64(b.N), "s/pause")
			b.ReportMetric(move.Seconds()/float64(b.N), "s/last-pass")
			b.ReportMetric(float64(sent>>20)/float64(b.N), "MiB/sent")
		})
	}
}

// every calls do again and again, until stop.
func every(period time.Duration, do func()) (stop func()) {
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		for tick := time.Tick(period); ; {
			select {
			case <-tick:
				do()
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
	}
}

// TestMillionFiles checks that each call stays within the memory of a worker. Half of the files are in one directory.
func TestMillionFiles(t *testing.T) {
	testenv.Long(t)
	const files, limit = 1_000_000, 256 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	f := newFixtureIn(t, mount(t, "xfs", 16_000))
	f.useDisk(t.TempDir())
	for i := range files {
		f.write(fmt.Sprintf("dir-%d/file-%d", max(0, i-files/2)/100, i), fmt.Append(nil, i))
	}
	measure := func(what string, call func()) {
		var peak uint64
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		debug.FreeOSMemory()
		stop := every(20*time.Millisecond, func() {
			metrics.Read(live)
			peak = max(peak, live[0].Value.Uint64())
		})
		start := time.Now()
		call()
		stop()
		t.Logf("%s: %d MiB, %v", what, peak>>20, time.Since(start).Round(time.Second))
		if peak > limit {
			t.Errorf("%s needs too much memory", what)
		}
	}
	var first, second volumes.Snapshot
	measure("the first Take", func() { first = f.take(whileStopped) })
	f.check(os.RemoveAll(f.path("dir-1")))
	measure("the second Take", func() { second = f.take(f.frozen(nil, nil)) })
	measure("the first Fetch", func() { f.check(f.tryFetch(first.ID)) })
	measure("the second Fetch", func() { f.check(f.tryFetch(second.ID)) })
	measure("Prune", func() { f.check(kopiarepo.Prune(t.Context(), f.repo, []string{first.ID})) })
	measure("Verify", func() { f.check(f.verify(second.ID)) })
	t.Logf("the pause took %v, and %d bytes were sent", second.Pause, second.SentBytes)
	if last, err := os.ReadFile(f.copy + "/dir-4999/file-999999"); first.Files != files || string(last) != "999999" {
		t.Errorf("the snapshot has %d files, and the last one has %q: %v", first.Files, last, err)
	}
}
