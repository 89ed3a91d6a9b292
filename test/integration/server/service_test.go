package server

import (
	"strings"
	"testing"
)

// TestServiceWithLimits runs a service with a memory limit and a volume. Swap must not stretch the limit, and the volume must
// outlast the task.
func TestServiceWithLimits(t *testing.T) {
	s := setUp(t)
	s.up(t, "limits", `services:
  web:
    image: `+busybox+`
    command: sh -c 'echo started >>/data/index.html; exec httpd -f -h /data'
    init: true
    ports: ["8090:80"]
    volumes: [data:/data]
    mem_limit: 64m
    cpus: 1
volumes:
  data:
`)
	page := "curl -fsS -m 20 http://" + s.n1.Address + ":8090"
	s.await(t, s.n1, page+" | grep started")
	limit := s.Sh(t, s.n1, "mezzo exec limits/web -- cat /sys/fs/cgroup/cpu.max")
	if quota, period, _ := strings.Cut(limit, " "); quota != period {
		t.Errorf("the task sees the CPU limit %q, want one CPU", limit)
	}

	// dd holds one block in memory.
	hog := "mezzo run --mem 32 --mem-limit 32 " + busybox + " dd if=/dev/zero of=/dev/null bs=100M count=1"
	if out, code, err := s.Try(t.Context(), s.n1, hog); err != nil || code != 137 || !strings.Contains(out, "memory") {
		t.Errorf("a task beyond its memory limit: exit code %d, error %v, and:\n%s", code, err, out)
	}

	s.Sh(t, s.n1, "mezzo restart limits/web")
	s.await(t, s.n1, "test $("+page+" | grep -c started) = 2")
}

// TestDiskQuota checks that XFS refuses a write beyond a task's size, in its own files and in a volume.
func TestDiskQuota(t *testing.T) {
	s := setUp(t)
	s.undo(t, s.n1, "mezzo volumes rm --purge quota")
	// Each file gets a task of its own. If the agent looked while one file was large, the other would have no room until its next look.
	for _, file := range []string{"/junk", "/data/junk"} {
		out := s.Sh(t, s.n1, "mezzo run --disk 20MiB -v quota:/data "+busybox+
			" sh -c 'fallocate -l 15M $0 && echo fits; fallocate -l 200M $0 2>/dev/null || echo refused; : >$0' "+file)
		if want := "fits\nrefused"; !strings.HasPrefix(out, want) {
			t.Errorf("%s: the task printed %q, want %q", file, out, want)
		}
	}
}
