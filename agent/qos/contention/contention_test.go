package contention

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/internal/sorted"
	"mezzo/isolator"
)

const gib = 1 << 30

// load returns a sample of a container that has reserved so many CPUs and 1 GiB. change describes its last 10 seconds.
func load(id string, reserved float64, change func(u *isolator.Usage)) Sample {
	before := &isolator.Usage{At: time.Unix(1000, 0)}
	after := &isolator.Usage{At: before.At.Add(window)}
	change(after)
	limits := isolator.Limits{CPURequestMilli: int64(reserved * 1000), MemRequestBytes: gib, MemLimitBytes: 8 * gib}
	return Sample{ID: ids.ContainerID(id), Limits: limits, Before: before, After: after}
}

func computes(cpus, waits float64, throttled uint64) func(*isolator.Usage) {
	return func(u *isolator.Usage) {
		u.CPU, u.CPUPressure = time.Duration(cpus*float64(window)), &isolator.Pressure{FullAvg10: waits}
		u.Periods, u.ThrottledPeriods = 100, throttled
	}
}

func writes(mibPerSecond uint64, waits float64, limited bool) func(*isolator.Usage) {
	return func(u *isolator.Usage) {
		u.IO.OutBytes, u.IOPressure, u.IO.Limited = 10*mibPerSecond<<20, &isolator.Pressure{SomeAvg10: waits}, limited
	}
}

func holds(bytes uint64, waits float64) func(*isolator.Usage) {
	return func(u *isolator.Usage) {
		u.MemCurrentBytes, u.MemWorkingSetBytes, u.MemPressure = bytes, bytes, &isolator.Pressure{SomeAvg10: waits}
	}
}

// TestFind checks the example of the package comment, and the cases in which no neighbour is to blame.
func TestFind(t *testing.T) {
	encoder, backup, cache := load("encoder", 0.1, computes(2, 40, 0)), load("backup", 0.1, writes(50, 90, false)),
		load("cache", 0.1, holds(6*gib, 30))
	full := load("db", 1, holds(gib, 20))
	full.Limits.MemLimitBytes = gib
	for _, tc := range []struct {
		what     string
		usedCPUs float64
		samples  []Sample
		want     string
	}{
		{"CPU", 4, []Sample{load("db", 1, computes(0.4, 30, 0)), encoder, load("indexer", 0.1, computes(1.5, 40, 0))},
			"db waits for CPU; encoder causes [CPU]"},
		{"idle CPUs", 2.4, []Sample{load("db", 1, computes(0.4, 30, 0)), encoder}, ""},
		{"its own CPU limit", 4, []Sample{load("db", 1, computes(1, 30, 50)), encoder}, ""},
		{"a neighbour within its reservation", 4, []Sample{load("db", 1, computes(0.4, 30, 0)), load("big", 3, computes(3, 0, 0))}, ""},
		{"I/O", 0, []Sample{load("db", 1, writes(1, 60, false)), backup}, "backup causes [IO]; db waits for IO"},
		{"nobody waits", 0, []Sample{load("db", 1, writes(1, 5, false)), backup}, ""},
		{"alone on the disk", 0, []Sample{backup}, ""},
		{"its own I/O limit", 0, []Sample{load("db", 1, writes(1, 60, true)), backup}, ""},
		{"memory", 0, []Sample{load("db", 1, holds(gib, 20)), cache}, "cache causes [MEMORY]; db waits for MEMORY"},
		{"its own memory limit", 0, []Sample{full, cache}, ""},
	} {
		found := new(Finder).Find(tc.samples, Machine{CPUs: 4, UsedCPUs: tc.usedCPUs, MemBytes: 16 * gib, Elapsed: window})
		var got []string
		for _, id := range sorted.Keys(found) {
			if c := found[id]; c.Stalled != nil {
				got = append(got, fmt.Sprint(id, " waits for ", c.GetStalled()))
			}
			if c := found[id]; len(c.Causes) > 0 {
				got = append(got, fmt.Sprint(id, " causes ", c.Causes))
			}
		}
		if strings.Join(got, "; ") != tc.want {
			t.Errorf("%s: got %q, want %q", tc.what, got, tc.want)
		}
	}
}

// TestLateSampleKeepsTheMachinesAverage has a machine that is busy for one second, beside a container whose last sample is old.
func TestLateSampleKeepsTheMachinesAverage(t *testing.T) {
	samples := []Sample{load("db", 1, computes(0.4, 30, 0)), load("encoder", 0.1, computes(2, 40, 0))}
	var f Finder
	f.Find(samples, Machine{CPUs: 4, UsedCPUs: 2.4, Elapsed: window})
	if found := f.Find(samples, Machine{CPUs: 4, UsedCPUs: 4, Elapsed: time.Second}); len(found) > 0 {
		t.Errorf("got %v, want no contention", found)
	}
}
