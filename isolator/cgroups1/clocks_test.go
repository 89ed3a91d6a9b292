package cgroups1

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestClocks checks that a file is read anew each time, and stays open only while it is in use.
func TestClocks(t *testing.T) {
	root := t.TempDir()
	dir := filepath.Join(root, "cpuacct/c")
	var c Clocks
	for text, want := range map[string]time.Duration{"52000000\n": 52 * time.Millisecond, "7\n": 7} {
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/cpuacct.usage", []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		if got, err := c.CPUTime(root, "/c"); got != want || err != nil {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
	if _, err := c.CPUTime(root, "/gone"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing cgroup: got %v, want %v", err, fs.ErrNotExist)
	}
	for sweep, want := range []int{1, 0} {
		if c.closeUnused(); len(c.files) != want {
			t.Errorf("%d files are open after sweep %d, want %d", len(c.files), sweep+1, want)
		}
	}
}
