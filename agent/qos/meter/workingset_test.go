package meter

import (
	"testing"
	"time"

	"mezzo/isolator"
)

func TestWorkingSet(t *testing.T) {
	const window = time.Minute
	// phase lasts for some seconds. The container needs 100 bytes, and has 1000 of page cache. reads and refaults are per second.
	type phase struct{ seconds, active, mapped, reads, refaults, want uint64 }
	for name, phases := range map[string][]phase{
		"a backup reads once":           {{seconds: 10, reads: 100, want: 100}},
		"read twice, and then cold":     {{seconds: 20, active: 1000, reads: 100, want: 1100}, {seconds: 71, active: 1000, want: 100}},
		"a database reads all the time": {{seconds: 3600, active: 900, reads: 50, want: 1000}},
		"it reads little":               {{seconds: 3600, active: 900, reads: 1, want: 100 + 61}},
		"mapped files":                  {{seconds: 3600, active: 900, mapped: 300, want: 400}},
		"evicted pages are read again": {
			{seconds: 1, want: 100}, {seconds: 600, reads: 1, refaults: 1, want: 700},
			{seconds: 3600, reads: 1, want: 700}, {seconds: 71, want: 100},
		},
	} {
		var w WorkingSet
		u := isolator.Usage{At: time.Unix(0, 0), MemNeededBytes: 100, MemCurrentBytes: 1100}
		u.Cache.Measured, u.Cache.ReadsKnown = true, true
		w.Add(window, u)
		for i, p := range phases {
			var got uint64
			for range p.seconds {
				u.At, u.Cache.ActiveBytes, u.Cache.MappedBytes = u.At.Add(time.Second), p.active, p.mapped
				u.Cache.ReadBytes, u.Cache.RefaultedBytes = u.Cache.ReadBytes+p.reads, u.Cache.RefaultedBytes+p.refaults
				got = w.Add(window, u)
			}
			if got != p.want {
				t.Errorf("%s, phase %d: the working set is %d, want %d", name, i, got, p.want)
			}
		}
	}
}

// A new agent, and one that can't count the reads, must not take the active list for cold.
func TestUnknownReads(t *testing.T) {
	for _, known := range []bool{true, false} {
		var w WorkingSet
		cache := isolator.Cache{Measured: true, ActiveBytes: 600, RefaultedBytes: 5000, ReadsKnown: known}
		for seconds, want := range []uint64{700, 700, map[bool]uint64{true: 100, false: 700}[known]} {
			u := isolator.Usage{At: time.Unix(int64(seconds)*50, 0), MemNeededBytes: 100, MemCurrentBytes: 1100, Cache: cache}
			if got := w.Add(time.Minute, u); got != want {
				t.Errorf("reads known: %v; sample %d has the working set %d, want %d", known, seconds, got, want)
			}
		}
	}
}

func TestPeak(t *testing.T) {
	var w WorkingSet
	if got := w.Peak(isolator.Usage{MemPeakBytes: 900, MemCurrentBytes: 810, MemWorkingSetBytes: 10}); got != 100 {
		t.Errorf("a short job that has read a file: the peak is %d, want 100", got)
	}
	w.Add(time.Minute, isolator.Usage{MemCurrentBytes: 900, MemWorkingSetBytes: 200})
	for kernels, want := range map[uint64]uint64{0: 200, 900: 200, 1200: 500} {
		if got := w.Peak(isolator.Usage{MemPeakBytes: kernels}); got != want {
			t.Errorf("a job that has deleted its file, with the kernel's peak at %d: the peak is %d, want %d", kernels, got, want)
		}
	}
}

// A borrower's page cache counts only if it is mapped, or if the borrower has had to read it again.
func TestBorrowersCache(t *testing.T) {
	w := WorkingSet{Borrows: true}
	u := isolator.Usage{At: time.Unix(0, 0), MemNeededBytes: 100, MemCurrentBytes: 1100}
	u.Cache = isolator.Cache{Measured: true, ReadsKnown: true, ActiveBytes: 900, MappedBytes: 50}
	for i, step := range []struct{ refaults, want uint64 }{{0, 150}, {0, 150}, {300, 450}, {0, 450}, {0, 450}} {
		u.At = u.At.Add(time.Minute)
		u.Cache.ReadBytes, u.Cache.RefaultedBytes = u.Cache.ReadBytes+1000, u.Cache.RefaultedBytes+step.refaults
		if got := w.Add(time.Minute, u); got != step.want {
			t.Errorf("sample %d has the working set %d, want %d", i, got, step.want)
		}
	}
}
