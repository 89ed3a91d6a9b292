package cgroups1

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"mezzo/isolator"
)

// TestUsage reads files in the kernel's formats. The cgroup lacks memory.kmem.usage_in_bytes, as on some kernels.
func TestUsage(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"cpuacct/c/cpuacct.usage":            "52000000\n",
		"cpuacct/c/cpuacct.stat":             "user 3\nsystem 2\n",
		"cpu/c/cpu.stat":                     "nr_periods 9\nnr_throttled 4\nthrottled_time 7000\n",
		"memory/c/memory.usage_in_bytes":     "1000\n",
		"memory/c/memory.max_usage_in_bytes": "2000\n",
		"memory/c/memory.stat":               "rss 1\ntotal_cache 400\ntotal_rss 500\ntotal_inactive_file 300\n",
		"pids/c/pids.current":                "6\n",
		"pids/c/pids.max":                    "max\n",
	} {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := Usage(root, "/c")
	want := isolator.Usage{
		At: got.At, CPU: 52 * time.Millisecond, CPUUser: 30 * time.Millisecond, CPUSystem: 20 * time.Millisecond,
		Periods: 9, ThrottledPeriods: 4, Throttled: 7 * time.Microsecond,
		MemCurrentBytes: 1000, MemPeakBytes: 2000, MemWorkingSetBytes: 700, MemAnonBytes: 500, MemFileBytes: 400, Pids: 6,
	}
	if d := cmp.Diff(want, got); err != nil || d != "" {
		t.Errorf("%v (-want +got):\n%s", err, d)
	}
	if _, err := Usage(root, "/gone"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing cgroup: got %v, want %v", err, fs.ErrNotExist)
	}
	if err := os.RemoveAll(filepath.Join(root, "memory")); err != nil {
		t.Fatal(err)
	}
	if _, err := Usage(root, "/c"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing memory cgroup: got %v, want %v", err, fs.ErrNotExist)
	}
}
