package node

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestRaise(t *testing.T) {
	path := filepath.Join(t.TempDir(), "max")
	if err := raise(path, 5000); err != nil {
		t.Errorf("a kernel without the table: %v", err)
	}
	for before, want := range map[string]string{"4096\n": "5000\n", "9000\n": "9000\n", "10\t20\t9000\n": "5000\t5000\t9000\n"} {
		err := errors.Join(os.WriteFile(path, []byte(before), 0o600), raise(path, 5000))
		if got, _ := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%q became %q (%v), want %q", before, got, err, want)
		}
	}
}

// TestEachTaskCanWatchFiles checks that the tasks of one team, which count as one user, have an inotify instance each on a full agent.
func TestEachTaskCanWatchFiles(t *testing.T) {
	proc := t.TempDir()
	path := filepath.Join(proc, "sys/fs/inotify/max_user_instances")
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("128\n"), 0o600))
	for _, name := range []string{"stat", "meminfo", "vmstat", "loadavg"} {
		err = errors.Join(err, os.Symlink("/proc/"+name, filepath.Join(proc, name)))
	}
	if err := errors.Join(err, WidenTables(proc)); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(path)
	if got, _ := strconv.Atoi(strings.TrimSpace(string(text))); got < 2*2048 {
		t.Errorf("a user may have %d instances, want one for each of 2,048 tasks and as many borrowers", got)
	}
}
