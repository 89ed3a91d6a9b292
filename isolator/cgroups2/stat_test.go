package cgroups2

import (
	"embed"
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"mezzo/api/errs"
	"mezzo/isolator"
)

// The files in testdata were captured on Linux 6.1, from a cgroup whose process busy-looped under a
// limit of 0.5 CPU and then read a 20 MB file.

//go:embed testdata
var testdata embed.FS // the test binary also runs on machines without the source

func readTestdata(t testing.TB, name string) []byte {
	t.Helper()
	data, err := testdata.ReadFile("testdata/linux-6.1/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// TestParse checks the values parsed from the captured cpu.stat and memory.stat, and that they
// overwrite stale values in the sample.
func TestParse(t *testing.T) {
	// MemCurrentBytes is the captured memory.current, an input of parseMemoryStat. The 99s are
	// stale values that the parsers must overwrite.
	u := isolator.Usage{MemCurrentBytes: 20815872, Periods: 99, MemKernelBytes: 99}
	if err := parseCPUStat(readTestdata(t, "cpu.stat"), &u); err != nil {
		t.Fatal(err)
	}
	if err := parseMemoryStat(readTestdata(t, "memory.stat"), &u); err != nil {
		t.Fatal(err)
	}
	want := isolator.Usage{
		CPU: 2593308 * time.Microsecond, CPUUser: 1772641 * time.Microsecond, CPUSystem: 820667 * time.Microsecond,
		Periods: 56, ThrottledPeriods: 51, Throttled: 2601409 * time.Microsecond,
		MemCurrentBytes: 20815872, MemWorkingSetBytes: 20815872 - 20021248, // minus inactive_file
		MemNeededBytes: 167504, // also minus active_file and slab_reclaimable
		MemAnonBytes:   98304, MemFileBytes: 20049920, MemKernelBytes: 667648,
		Cache: isolator.Cache{Measured: true, ActiveBytes: 28672},
	}
	if d := cmp.Diff(want, u); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestParseOldKernels checks that the parsers handle a memory.stat without the "kernel" line and a
// cpu.stat without throttling counters.
func TestParseOldKernels(t *testing.T) {
	var u isolator.Usage
	// Kernel memory is then the sum of its parts, 4+8+16+32.
	if err := parseMemoryStat([]byte("anon 1\nfile 2\nkernel_stack 4\npagetables 8\npercpu 16\nslab 32\n"), &u); err != nil ||
		u.MemKernelBytes != 60 {
		t.Errorf("memory.stat without kernel: got %d, %v, want 60", u.MemKernelBytes, err)
	}
	if err := parseCPUStat([]byte("usage_usec 3\nuser_usec 2\nsystem_usec 1\n"), &u); err != nil || u.CPU != 3*time.Microsecond {
		t.Errorf("cpu.stat without the controller: got %v, %v", u.CPU, err)
	}
}

// TestWorkingSetIsNeverNegative checks that the working set is 0 if inactive_file exceeds
// memory.current, which can happen because the two files are not read atomically.
func TestWorkingSetIsNeverNegative(t *testing.T) {
	u := isolator.Usage{MemCurrentBytes: 10}
	if err := parseMemoryStat([]byte("inactive_file 11\n"), &u); err != nil || u.MemWorkingSetBytes != 0 {
		t.Errorf("got %d, %v, want 0", u.MemWorkingSetBytes, err)
	}
}

// TestParseMemoryEvents checks that the oom and oom_kill counters are picked out of memory.events.
func TestParseMemoryEvents(t *testing.T) {
	oom, kills, err := parseMemoryEvents([]byte("low 0\nhigh 0\nmax 1084\noom 2\noom_kill 5\noom_group_kill 1\n"))
	if oom != 2 || kills != 5 || err != nil {
		t.Errorf("got %d, %d, %v, want 2, 5", oom, kills, err)
	}
}

// FuzzParse checks that all parse errors wrap errs.Corrupt, and that no input yields an inconsistent
// sample.
func FuzzParse(f *testing.F) {
	for _, name := range []string{"cpu.stat", "memory.stat", "memory.events", "cgroup.events"} {
		f.Add(readTestdata(f, name))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		u := isolator.Usage{MemCurrentBytes: 1 << 20}
		_, _, eventsErr := parseMemoryEvents(data)
		_, populatedErr := populated(data)
		for _, err := range []error{parseCPUStat(data, &u), parseMemoryStat(data, &u), eventsErr, populatedErr} {
			if err != nil && !errors.Is(err, errs.Corrupt) {
				t.Errorf("got %v, want errs.Corrupt", err)
			}
		}
		if u.CPU < 0 || u.Throttled < 0 || u.MemWorkingSetBytes > u.MemCurrentBytes {
			t.Errorf("impossible sample: %+v", u)
		}
	})
}
