package node_test

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// These tests use /proc files captured on a machine with Linux 6.1 and 2 CPUs.

// fakeProc returns an in-memory copy of the captured files, which the test may modify.
func fakeProc(t testing.TB) fstest.MapFS {
	t.Helper()
	m := make(fstest.MapFS)
	dir := os.DirFS("testdata/linux-6.1")
	for _, name := range []string{"stat", "meminfo", "vmstat", "loadavg", "pressure/cpu", "pressure/memory", "pressure/io"} {
		data, err := fs.ReadFile(dir, name)
		if err != nil {
			t.Fatal(err)
		}
		m[name] = &fstest.MapFile{Data: data}
	}
	return m
}

// TestWhatTasksCannotGet has the settings of a database server with 2 GiB.
func TestWhatTasksCannotGet(t *testing.T) {
	proc := fakeProc(t)
	proc["meminfo"].Data = append(proc["meminfo"].Data, "Hugetlb:  1228800 kB\n"...)
	if s, err := node.Read(proc); err != nil || s.HugePageBytes != 1200<<20 {
		t.Errorf("%d bytes of huge pages, %v", s.HugePageBytes, err)
	}
	proc["sys/vm/min_free_kbytes"] = &fstest.MapFile{Data: []byte("65536\n")}
	for factor, wantMiB := range map[string]uint64{"10\n": 96, "500\n": 268} {
		proc["sys/vm/watermark_scale_factor"] = &fstest.MapFile{Data: []byte(factor)}
		if got := node.Watermark(proc, 2<<30) >> 20; got != wantMiB {
			t.Errorf("with the factor %q the kernel keeps %d MiB free, want %d", factor, got, wantMiB)
		}
	}
}

// TestRead checks every field of a sample against the numbers in the captured files.
func TestRead(t *testing.T) {
	got, err := node.Read(fakeProc(t))
	if err != nil {
		t.Fatal(err)
	}
	const kib = 1 << 10
	want := node.Sample{
		CPUs:          2,
		MemTotalBytes: 2027024 * kib,
		Used: isolator.Usage{
			// In ticks of 10 ms, the captured stat has 929 user, and 1244 system plus 84 softirq.
			CPU: 22570 * time.Millisecond, CPUUser: 9290 * time.Millisecond, CPUSystem: 13280 * time.Millisecond,
			CPUPressure:        &isolator.Pressure{SomeAvg10: 12.5, SomeAvg60: 5.27, SomeTotal: 5313839 * time.Microsecond},
			MemCurrentBytes:    (2027024 - 1812340) * kib,        // MemTotal - MemFree
			MemWorkingSetBytes: (2027024 - 1817844) * kib,        // MemTotal - MemAvailable
			MemAnonBytes:       24444 * kib,                      // AnonPages
			MemFileBytes:       (132468 + 3736) * kib,            // Cached + Buffers
			MemKernelBytes:     (21276 + 1200 + 732 + 560) * kib, // Slab + KernelStack + PageTables + Percpu
			MemPressure:        &isolator.Pressure{},
			Pids:               74, // from loadavg
			IOPressure: &isolator.Pressure{
				SomeAvg10: 0.02, SomeAvg60: 0.3, SomeTotal: 540338 * time.Microsecond,
				FullAvg10: 0.01, FullAvg60: 0.14, FullTotal: 313276 * time.Microsecond,
			},
		},
	}
	if d := cmp.Diff(want, got, cmpopts.IgnoreFields(isolator.Usage{}, "At")); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if got.Used.At.IsZero() {
		t.Error("the sample has no time")
	}
}

// TestReadWithoutPressure checks that a missing PSI file is not an error and leaves its field nil.
func TestReadWithoutPressure(t *testing.T) {
	m := fakeProc(t)
	delete(m, "pressure/memory")
	s, err := node.Read(m)
	if err != nil || s.Used.MemPressure != nil || s.Used.CPUPressure == nil {
		t.Errorf("got %+v, %v, want CPU pressure but no memory pressure", s.Used, err)
	}
}

// TestReadRefuses checks that Read fails if a file is malformed or a required file is missing.
func TestReadRefuses(t *testing.T) {
	for _, tt := range []struct{ file, data string }{
		{"stat", ""},
		{"stat", "cpu  1 2 3\ncpu0 1 2 3\n"},                          // too few columns
		{"stat", "cpu  1 2 3 4 5 6 -7 8\ncpu0 1\n"},                   // negative
		{"stat", "cpu  1 2 3 4 5 6 18446744073709551615 8\ncpu0 1\n"}, // overflow
		{"meminfo", "MemTotal: 1 kB\n"},                               // no MemFree
		{"meminfo", "MemTotal: 9999999999999999999 kB\n"},             // overflow
		{"vmstat", "oom_kill x\n"},
		{"loadavg", "0.0\n"},
		{"loadavg", "0 0 0 1 1\n"}, // the fourth field must be "running/total"
		{"pressure/io", "none\n"},
	} {
		m := fakeProc(t)
		m[tt.file] = &fstest.MapFile{Data: []byte(tt.data)}
		if _, err := node.Read(m); !errors.Is(err, errs.Corrupt) {
			t.Errorf("%s = %q: got %v, want %v", tt.file, tt.data, err, errs.Corrupt)
		}
	}
	m := fakeProc(t)
	delete(m, "meminfo")
	if _, err := node.Read(m); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without meminfo: got %v, want %v", err, fs.ErrNotExist)
	}
}

// TestReadThisMachine checks that Read returns plausible values for the real /proc.
func TestReadThisMachine(t *testing.T) {
	proc := os.DirFS("/proc")
	if _, err := fs.Stat(proc, "vmstat"); err != nil {
		t.Skipf("no Linux: %v", err)
	}
	a, err := node.Read(proc)
	if err != nil {
		t.Fatal(err)
	}
	b, err := node.Read(proc)
	if err != nil {
		t.Fatal(err)
	}
	if a.CPUs == 0 || a.MemTotalBytes == 0 || a.Used.MemWorkingSetBytes == 0 || b.Used.CPU < a.Used.CPU {
		t.Errorf("got %+v, then %+v; want non-zero CPUs and memory, and CPU time that does not decrease", a, b)
	}
}

// FuzzRead checks that Read either fails or returns a consistent sample, whatever the files contain.
func FuzzRead(f *testing.F) {
	m := fakeProc(f)
	f.Add(m["stat"].Data, m["meminfo"].Data, m["loadavg"].Data)
	f.Fuzz(func(t *testing.T, stat, meminfo, loadavg []byte) {
		m := fakeProc(t)
		m["stat"], m["meminfo"], m["loadavg"] = &fstest.MapFile{Data: stat}, &fstest.MapFile{Data: meminfo}, &fstest.MapFile{Data: loadavg}
		s, err := node.Read(m)
		if err != nil {
			return
		}
		if s.CPUs < 1 || s.Used.CPU < 0 || s.Used.CPUUser < 0 || s.Used.CPUSystem < 0 || s.Used.MemCurrentBytes > s.MemTotalBytes {
			t.Errorf("impossible sample: %+v", s)
		}
	})
}
