package ownmemory

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"

	"mezzo/internal/testenv"
)

// TestKernelsChoice computes the kernel's points, which are a process's memory plus oom_score_adj thousandths of the machine's. The
// memory that an agent offers is from docs/operation/requirements.md, and a task's score from docs/design/isolation.md#memory.
func TestKernelsChoice(t *testing.T) {
	const mib, gib, usual = 1 << 20, 1 << 30, -900
	for machine, offered := range map[int64]int64{gib: 512 * mib, 16 * gib: 15 * gib, 512 * gib: 506 * gib, 2048 * gib: 2026 * gib} {
		p := Process{Machine: machine}
		master := func(used int64) int64 { return used + int64(p.Score(used, usual))*machine/1000 }
		task := func(used, reserved int64) int64 { return used + (1000-1000*reserved/offered)*machine/1000 }
		// The machine is full: the tasks use all that they have reserved, and the master the rest.
		for _, reserved := range []int64{offered / 100, offered / 2, offered} {
			if master(machine-offered) <= task(reserved, reserved) {
				t.Errorf("on %d GiB, a task within its %d MiB dies before a leaking master", machine/gib, reserved/mib)
			}
		}
		if master(200*mib) >= 0 {
			t.Errorf("on %d GiB, a healthy master is not protected", machine/gib)
		}
	}
	if large := (Process{Machine: 64 * gib, Protected: 4 * gib}); large.Score(3*gib, usual) != usual {
		t.Error("MemoryMin does not protect a large master")
	}
}

func TestScoreFollowsTheHeap(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"proc/meminfo": "MemTotal:         262144 kB\nMemFree: 1 kB\n", "proc/self/cgroup": "1:cpu:/x\n0::/a/b\n",
		"proc/self/oom_score_adj": "-900\n", "sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/memory.max": "1000\n",
		"sys/fs/cgroup/a/b/memory.min": "4096\n",
	} {
		file := filepath.Join(root, name)
		_ = os.MkdirAll(filepath.Dir(file), 0o700)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p := Read(root)
	if p.Machine != 256<<20 || p.SoftLimit() != 900 || p.Protected != 4096 {
		t.Fatalf("got %+v", p)
	}
	hasScore := func(want string) func() bool {
		return func() bool { data, _ := os.ReadFile(p.scoreFile); return string(data) == want }
	}
	go p.KeepScore(t.Context(), slog.New(slog.DiscardHandler))
	leak := make([]byte, 100<<20)
	testenv.Until(t, "the score rises", hasScore("750"))
	runtime.KeepAlive(leak)
	debug.FreeOSMemory()
	testenv.Until(t, "the score returns", hasScore("-900"))
}
